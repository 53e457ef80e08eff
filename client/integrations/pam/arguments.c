#include "client/integrations/pam/arguments.h"

#include <string.h>

#include "base/settings.h"
#include "proto/grant/grant.h"

#define SOCKET_DEFAULT "/run/lapse/local.sock"
#define RESOURCE_DEFAULT "host/%h"
/* Exceeds the agent's timeout for the cluster (LIMIT_AGENT_WAIT_MS), so that the agent's reason arrives. */
#define TIMEOUT_MS_DEFAULT 6000u

/* --- Arguments ---------------------------------------------------------------------------------------------------- */

static lapse_result set_pointer(const struct setting *setting, const char *value, void *config,
                                struct lapse_error *error)
{
    (void)error;
    *(const char **)setting_member(setting, config) = value;
    return lapse_ok();
}

static const struct setting settings[] = {
#define MEMBER(name) SETTING_MEMBER(struct pam_arguments, name)
    {NULL, "socket", set_pointer, MEMBER(socket)},
    {NULL, "subject", set_pointer, MEMBER(subject)},
    {NULL, "resource", set_pointer, MEMBER(resource)},
    {NULL, "action", set_pointer, MEMBER(action)},
    {NULL, "terminate_sessions", setting_switch, MEMBER(terminate_sessions)},
    {NULL, "timeout_ms", setting_number, MEMBER(timeout_ms), .min = 100, .max = 60000},
    {.key = NULL},
#undef MEMBER
};

static lapse_result parse_argument(const char *argument, struct pam_arguments *out, struct lapse_error *error)
{
    char key[32] = "";
    struct lapse_error inner;
    const char *equals = strchr(argument, '=');
    bool debug = strcmp(argument, "debug") == 0, silent = strcmp(argument, "silent") == 0;
    out->debug |= debug;
    out->silent |= silent;
    if (debug || silent)
        return lapse_ok();
    if (equals == NULL || !slice_to_cstr(slice_of(argument, (size_t)(equals - argument)), key, sizeof key) ||
        settings_find(settings, NULL, key) == NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "unknown argument \"%s\"; accepted: socket=, subject=, resource=, action=, "
                          "terminate_sessions=, timeout_ms=, "
                          "silent, debug",
                          argument);
    if (!lapse_is_ok(settings_set(settings, NULL, key, equals + 1, out, &inner)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s: %s", key, inner.message);
    return lapse_ok();
}

/* Rejects the argument at position `i` if an earlier one has set the same key, because it would replace that value. */
static lapse_result reject_repetition(const char **argv, int i, struct lapse_error *error)
{
    const size_t len = strcspn(argv[i], "=");
    for (int earlier = 0; earlier < i && argv[i][len] == '='; earlier++)
        if (strncmp(argv[earlier], argv[i], len + 1) == 0)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%.*s= is given twice; remove one of them", (int)len,
                              argv[i]);
    return lapse_ok();
}

lapse_result pam_arguments_parse(int argc, const char **argv, struct pam_arguments *out, struct lapse_error *error)
{
    struct pam_arguments parsed = {.socket = SOCKET_DEFAULT,
                                   .resource = RESOURCE_DEFAULT,
                                   .terminate_sessions = true,
                                   .timeout_ms = TIMEOUT_MS_DEFAULT};
    for (int i = 0; i < argc; i++) {
        lapse_result result = reject_repetition(argv, i, error);
        if (lapse_is_ok(result))
            result = parse_argument(argv[i], &parsed, error);
        if (!lapse_is_ok(result))
            return result;
    }
    if (parsed.subject == NULL || parsed.action == NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "subject= and action= are required");
    if (parsed.socket[0] != '/')
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "socket=%s must be an absolute path", parsed.socket);
    *out = parsed;
    return lapse_ok();
}

/* --- Templates ---------------------------------------------------------------------------------------------------- */

static const char *placeholder_value(char letter, const struct pam_attributes *attributes, const char **name)
{
    const struct {
        char letter;
        const char *name, *value;
    } all[] = {{'u', "the user", attributes->user},
               {'i', "the invoking user", attributes->invoker},
               {'r', "the remote host", attributes->remote_host},
               {'h', "the host name", attributes->host},
               {'s', "the service", attributes->service},
               {'t', "the terminal", attributes->terminal}};
    *name = NULL;
    for (size_t i = 0; i < sizeof all / sizeof all[0]; i++)
        if (all[i].letter == letter) {
            *name = all[i].name;
            return all[i].value;
        }
    return NULL;
}

/* --- Expansion ---------------------------------------------------------------------------------------------------- */

struct writing {
    enum pam_text kind;
    const struct pam_attributes *attributes;
    char *out;
    size_t size, len;
    struct lapse_error *error;
};

static lapse_result fail_too_long(const struct writing *to)
{
    return lapse_fail(to->error, LAPSE_INVALID_ARGUMENT, "the expanded value is longer than %zu bytes", to->size - 1);
}

static lapse_result append_text(struct writing *to, struct slice text)
{
    if (text.len >= to->size - to->len)
        return fail_too_long(to);
    memcpy(to->out + to->len, text.data, text.len);
    to->len += text.len;
    return lapse_ok();
}

static lapse_result append_placeholder(struct writing *to, char letter)
{
    const char *name, *value = placeholder_value(letter, to->attributes, &name);
    if (letter == '%')
        return append_text(to, slice_str("%"));
    if (name == NULL)
        return lapse_fail(to->error, LAPSE_INVALID_ARGUMENT,
                          "unknown placeholder %%%c: use one of %%u %%i %%r %%h %%s %%t %%%%",
                          letter == '\0' ? ' ' : letter);
    if (value == NULL || *value == '\0')
        return lapse_fail(to->error, LAPSE_INVALID_ARGUMENT, "%s (%%%c) is not available", name, letter);
    /* Reject values that would allow path traversal. */
    struct slice text = slice_str(value);
    if (strchr(value, '/') != NULL || strcmp(value, ".") == 0 || strcmp(value, "..") == 0)
        return lapse_fail(to->error, LAPSE_INVALID_ARGUMENT, "%s (%%%c) contains a slash, or is \".\" or \"..\"", name,
                          letter);
    if (to->kind == PAM_TEXT_RESOURCE)
        return resource_spell(text, to->out, to->size, &to->len) ? lapse_ok() : fail_too_long(to);
    if (to->kind == PAM_TEXT_SUBJECT && !lapse_is_ok(principal_validate(text, "", NULL)))
        return lapse_fail(
            to->error, LAPSE_INVALID_ARGUMENT,
            "%s (%%%c) contains a space, quote, backslash, asterisk or unprintable character. Use user names of the "
            "form NAME or NAME@DOMAIN, for example with \"winbind use default domain = yes\" in smb.conf",
            name, letter);
    return append_text(to, text);
}

static lapse_result validate_text(enum pam_text kind, struct slice text, struct lapse_error *error)
{
    switch (kind) {
    case PAM_TEXT_SUBJECT: {
        /* Reject a subject with two "@". On a machine whose user names are NAME@DOMAIN, the PAM line must not add a
         * domain. */
        const uint8_t *at = text.len == 0 ? NULL : memchr(text.data, '@', text.len);
        if (at != NULL && memchr(at + 1, '@', (size_t)(text.data + text.len - at - 1)) != NULL)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "\"%.*s\" has two domains. User names on this machine already have the form NAME@DOMAIN, "
                              "so omit the domain, as in subject=user:%%u",
                              text.len > 100 ? 100 : (int)text.len, (const char *)text.data);
        return principal_validate(text, "the value", error);
    }
    case PAM_TEXT_RESOURCE:
        return resource_validate(text, false, error);
    default:
        return action_validate(text, error);
    }
}

lapse_result pam_template_expand(enum pam_text kind, const char *text, const struct pam_attributes *attributes,
                                 char *out, size_t size, struct lapse_error *error)
{
    struct writing to = {kind, attributes, out, size, 0, error};
    lapse_result result = lapse_ok();
    while (*text != '\0' && lapse_is_ok(result)) {
        size_t plain = strcspn(text, "%");
        result = plain > 0 ? append_text(&to, slice_of(text, plain)) : append_placeholder(&to, text[1]);
        text += plain > 0 ? plain : text[1] == '\0' ? 1 : 2;
    }
    if (lapse_is_ok(result))
        result = validate_text(kind, slice_of(out, to.len), error);
    out[lapse_is_ok(result) ? to.len : 0] = '\0';
    return result;
}
