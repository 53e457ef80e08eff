#include "node/webhooks/hook_config.h"

#include <curl/curl.h>
#include <openssl/crypto.h>
#include <openssl/pem.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/base64.h"
#include "base/check.h"
#include "net/tls/pem_file.h"
#include "node/config/auxiliary_config.h"
#include "node/webhooks/hook_note.h"
#include "proto/grant/identifiers.h"
#include "store/store.h"

#define SECRET_MIN 24
/* Standard Webhooks writes a secret as this prefix, followed by the base64 of the key. */
#define SECRET_PREFIX "whsec_"
#define TIMEOUT_MS_DEFAULT 10000
#define TIMEOUT_MS_MAX 60000
#define GIVE_UP_MS_MAX (7LL * 24 * 3600 * 1000)

_Static_assert(STORE_EVENT_LAST < EVENT_TYPES_MAX - 1, "an event type set can hold every type");

static lapse_result fail_with_hint(const char *what, struct lapse_error *error)
{
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s; see lapsed.conf(5)", what);
}

/* --- Values ------------------------------------------------------------------------------------------------------- */

/* Uses libcurl's own parser, so that the URL that is checked is the one that will be called. */
static lapse_result check_parts(CURLU *parts, const char *value, struct lapse_error *error)
{
    char *scheme = NULL, *host = NULL, *user = NULL;
    bool whole = curl_url_set(parts, CURLUPART_URL, value, CURLU_NON_SUPPORT_SCHEME) == CURLUE_OK &&
                 curl_url_get(parts, CURLUPART_SCHEME, &scheme, 0) == CURLUE_OK &&
                 curl_url_get(parts, CURLUPART_HOST, &host, 0) == CURLUE_OK;
    bool named = whole && curl_url_get(parts, CURLUPART_USER, &user, 0) == CURLUE_OK;
    bool loopback = whole && (strcmp(host, "127.0.0.1") == 0 || strcmp(host, "[::1]") == 0);
    /* Unencrypted HTTP is allowed only to this machine. */
    bool allowed = whole && (strcmp(scheme, "https") == 0 || (strcmp(scheme, "http") == 0 && loopback));
    curl_free(scheme);
    curl_free(host);
    curl_free(user);
    if (!allowed)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the URL must use https://, or http:// with 127.0.0.1 or [::1]; see lapsed.conf(5)");
    return named ? fail_with_hint("the URL must not contain a user name or password (use authorization-file)", error)
                 : lapse_ok();
}

static lapse_result parse_url(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    CURLU *parts = curl_url();
    CHECK(parts != NULL);
    lapse_result result = check_parts(parts, value, error);
    curl_url_cleanup(parts);
    return lapse_is_ok(result) ? setting_text(setting, value, config, error) : result;
}

/* Parses the console's address. A page's path is appended to it and the result is embedded in links, so the address
 * must contain no character that could end a link. */
static lapse_result parse_console(const struct setting *setting, const char *value, void *config,
                                  struct lapse_error *error)
{
    char *console = setting_member(setting, config);
    lapse_result result = parse_url(setting, value, config, error);
    if (lapse_is_ok(result) && strpbrk(value, "?#&<>|()[]\\\"' ") != NULL)
        return fail_with_hint("expected the base URL of the console, without ?, # or brackets", error);
    size_t len = strlen(console);
    while (lapse_is_ok(result) && console[len - 1] == '/')
        console[--len] = '\0';
    return result;
}

static int type_of_name(const char *name)
{
    for (int type = 1; type <= STORE_EVENT_LAST; type++)
        if (type != STORE_EVENT_RESERVED && strcmp(name, store_event_name((enum store_event_type)type)) == 0)
            return type;
    return 0;
}

static lapse_result parse_events(const struct setting *setting, const char *value, void *config,
                                 struct lapse_error *error)
{
    struct hook_options *hook = config;
    char names[LIMIT_CONFIG_LINE], *rest = NULL;
    (void)setting;
    (void)snprintf(names, sizeof names, "%s", value);
    for (char *name = strtok_r(names, ", ", &rest); name != NULL; name = strtok_r(NULL, ", ", &rest)) {
        int type = type_of_name(name);
        if (type == 0)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "unknown event type %s; use the names that `lapse watch` prints", name);
        event_types_add(&hook->types, (unsigned)type);
    }
    return event_types_count(hook->types) > 0
               ? lapse_ok()
               : fail_with_hint("specify at least one event type, or omit the setting", error);
}

static lapse_result parse_resources(const struct setting *setting, const char *value, void *config,
                                    struct lapse_error *error)
{
    struct hook_options *hook = config;
    char patterns[LIMIT_CONFIG_LINE], *rest = NULL;
    (void)setting;
    (void)snprintf(patterns, sizeof patterns, "%s", value);
    for (char *pattern = strtok_r(patterns, ", ", &rest); pattern != NULL; pattern = strtok_r(NULL, ", ", &rest)) {
        lapse_result result = resource_validate(slice_str(pattern), true, error);
        if (!lapse_is_ok(result))
            return result;
        cstr_append(hook->resources, sizeof hook->resources, "%s%s", hook->resources[0] == '\0' ? "" : " ", pattern);
    }
    return hook->resources[0] != '\0' ? lapse_ok()
                                      : fail_with_hint("specify at least one resource, or omit the setting", error);
}

/* --- Secret files ------------------------------------------------------------------------------------------------- */

/* Replaces a secret that starts with SECRET_PREFIX with its key. Like the libraries of Standard Webhooks, it accepts
 * base64 without padding. */
static lapse_result decode_secret(struct hook_options *hook, struct lapse_error *error)
{
    uint8_t text[sizeof hook->secret];
    size_t len = hook->secret_len - strlen(SECRET_PREFIX);
    memcpy(text, hook->secret + strlen(SECRET_PREFIX), len);
    while (len % 4 != 0)
        text[len++] = '=';
    const bool is_valid = base64_decode(slice_of(text, len), hook->secret, &hook->secret_len);
    OPENSSL_cleanse(text, sizeof text);
    if (is_valid && hook->secret_len >= SECRET_MIN)
        return lapse_ok();
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                      "the secret starts with " SECRET_PREFIX ", but the rest is not the base64 of at least %d bytes; "
                      "copy it again from the receiver",
                      SECRET_MIN);
}

static lapse_result read_secret(const struct setting *setting, const char *value, void *config,
                                struct lapse_error *error)
{
    struct hook_options *hook = config;
    (void)setting;
    lapse_result result = private_file_read(value, hook->secret, sizeof hook->secret, &hook->secret_len, error);
    if (lapse_is_ok(result) && slice_starts_with(slice_of(hook->secret, hook->secret_len), slice_str(SECRET_PREFIX)))
        return decode_secret(hook, error);
    if (lapse_is_ok(result) && hook->secret_len < SECRET_MIN)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the secret must be at least %d bytes long", SECRET_MIN);
    return result;
}

static lapse_result read_signing_key(const struct setting *setting, const char *value, void *config,
                                     struct lapse_error *error)
{
    struct hook_options *hook = config;
    (void)setting;
    FILE *stream = NULL;
    lapse_result result = private_file_open(value, &stream, error);
    if (!lapse_is_ok(result))
        return result;
    hook->signing_key = PEM_read_PrivateKey(stream, NULL, pem_no_passphrase, NULL);
    (void)fclose(stream);
    return hook->signing_key != NULL && EVP_PKEY_is_a(hook->signing_key, "ED25519")
               ? lapse_ok()
               : fail_with_hint(
                     "expected an Ed25519 key in PEM format without a passphrase (openssl genpkey -algorithm ed25519)",
                     error);
}

/* --- Configuration file ------------------------------------------------------------------------------------------- */

static const char *const kinds[] = {"json", "caep", "slack", "teams", NULL}; /* enum hook_kind */

static const struct setting settings[] = {
#define MEMBER(name) SETTING_MEMBER(struct hook_options, name)
    {NULL, "url", parse_url, MEMBER(url)},
    {NULL, "kind", setting_word, MEMBER(kind), .words = kinds},
    {NULL, "events", parse_events, MEMBER(types)},
    {NULL, "resources", parse_resources, MEMBER(resources)},
    {NULL, "secret-file", read_secret, MEMBER(secret)},
    {NULL, "authorization-file", setting_secret_file, MEMBER(authorization)},
    {NULL, "ca-file", setting_ca_file, MEMBER(ca_file)},
    {NULL, "timeout", setting_duration, MEMBER(timeout_ms), .max = TIMEOUT_MS_MAX},
    {NULL, "issuer", setting_text, MEMBER(issuer), .fallback = ""},
    {NULL, "audience", setting_text, MEMBER(audience), .fallback = ""},
    {NULL, "signing-key-file", read_signing_key, MEMBER(signing_key)},
    {NULL, "give-up-after", setting_duration, MEMBER(give_up_ms), .max = GIVE_UP_MS_MAX},
    {NULL, "console", parse_console, MEMBER(console)},
    {.key = NULL},
#undef MEMBER
};

static lapse_result get_hook(void *arg, const char *name, uint32_t line, void **item, struct lapse_error *error)
{
    struct hooks_config *config = arg;
    (void)line;
    for (uint32_t i = 0; i < config->n; i++)
        if (strcmp(config->hooks[i].name, name) == 0) {
            *item = &config->hooks[i];
            return lapse_ok();
        }
    if (config->n == LIMIT_HOOKS)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "more than %u webhooks", LIMIT_HOOKS);
    lapse_result result = object_name_validate(slice_str(name), "webhook", error);
    if (!lapse_is_ok(result))
        return result;
    /* The array is never reallocated, because that would leave copies of the secrets behind. */
    if (config->hooks == NULL)
        config->hooks = mem_calloc(LIMIT_HOOKS, sizeof config->hooks[0]);
    struct hook_options *hook = *item = &config->hooks[config->n++];
    *hook = (struct hook_options){.timeout_ms = TIMEOUT_MS_DEFAULT};
    (void)snprintf(hook->name, sizeof hook->name, "%s", name);
    return lapse_ok();
}

static bool supports_event(enum hook_kind kind, enum store_event_type type)
{
    /* These events end a subject's session, and hook_body.c builds a token for each. Locks are included because an
     * offboarding starts with a lock. */
    if (kind == HOOK_CAEP)
        return type == STORE_EVENT_REVOKED || type == STORE_EVENT_EXPIRED || type == STORE_EVENT_COMPLETED ||
               type == STORE_EVENT_EXHAUSTED || type == STORE_EVENT_LOCKED;
    return kind == HOOK_JSON || hook_note_plural(type) != NULL;
}

/* Returns whether the event is sent only if `events` lists it, because it is unimportant to people or too frequent. */
static bool is_quiet(const struct hook_options *hook, enum store_event_type type)
{
    if (hook_is_chat(hook))
        return type == STORE_EVENT_EXPIRED || type == STORE_EVENT_COMPLETED || type == STORE_EVENT_EXHAUSTED;
    return type == STORE_EVENT_RECEIPTS || type == STORE_EVENT_USED || type == STORE_EVENT_SESSION_STARTED ||
           type == STORE_EVENT_SESSION_ENDED || type == STORE_EVENT_USE_RECORDED;
}

/* Returns why the options are incomplete or invalid for their kind, or NULL. */
static const char *fault_of(const struct hook_options *hook)
{
    bool has_caep = hook->issuer[0] != '\0' || hook->audience[0] != '\0' || hook->signing_key != NULL;
    if (hook->url[0] == '\0')
        return "url is missing";
    if (hook->kind != HOOK_CAEP && has_caep)
        return "issuer, audience and signing-key-file are valid only for kind = caep";
    if (hook->kind == HOOK_CAEP && (hook->issuer[0] == '\0' || hook->audience[0] == '\0' || hook->signing_key == NULL))
        return "kind = caep needs issuer, audience and signing-key-file";
    if (hook->kind != HOOK_JSON && hook->secret_len > 0)
        return "secret-file is valid only for kind = json; kind = caep signs its tokens with signing-key-file";
    if (!hook_is_chat(hook) && hook->console[0] != '\0')
        return "console is valid only for kind = slack and teams";
    bool supports_all = true;
    for (enum store_event_type type = 1; type <= STORE_EVENT_LAST; type++)
        supports_all &= !event_types_have(hook->types, type) || supports_event(hook->kind, type);
    if (supports_all)
        return NULL;
    return hook->kind == HOOK_CAEP
               ? "kind = caep supports only the events REVOKED, EXPIRED, COMPLETED, EXHAUSTED and LOCKED"
               : "kind = slack and teams support only events about requests, grants, locks and reviews; see "
                 "docs/guides/webhooks.md";
}

static lapse_result finish_options(const char *file, struct hook_options *hook, struct lapse_error *error)
{
    const char *fault = fault_of(hook);
    if (fault != NULL)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s: [%s]: %s", file, hook->name, fault);
    bool has_chosen = event_types_count(hook->types) > 0;
    for (enum store_event_type type = 1; !has_chosen && type <= STORE_EVENT_LAST; type++)
        if (supports_event(hook->kind, type) && !is_quiet(hook, type))
            event_types_add(&hook->types, type);
    /* A chat reports a bulk revocation as one event. */
    if (hook_is_chat(hook) && event_types_have(hook->types, STORE_EVENT_REVOKED))
        event_types_add(&hook->types, STORE_EVENT_BULK_REVOCATION_COMPLETED);
    return lapse_ok();
}

lapse_result hooks_config_read(const char *file, struct hooks_config *config, struct lapse_error *error)
{
    struct hooks_config read = {0};
    const struct settings_part hooks = {settings, &read, .prefix = "", .get = get_hook};
    lapse_result result = settings_read(file, &hooks, 1, error);
    for (uint32_t i = 0; lapse_is_ok(result) && i < read.n; i++)
        result = finish_options(file, &read.hooks[i], error);
    if (lapse_is_ok(result))
        *config = read;
    else
        hooks_config_free(&read);
    return result;
}

void hooks_config_free(struct hooks_config *config)
{
    for (uint32_t i = 0; i < config->n; i++)
        EVP_PKEY_free(config->hooks[i].signing_key);
    if (config->hooks != NULL)
        OPENSSL_cleanse(config->hooks, LIMIT_HOOKS * sizeof config->hooks[0]);
    free(config->hooks);
    *config = (struct hooks_config){0};
}
