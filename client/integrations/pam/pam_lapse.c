/* pam_lapse.so admits only users with an active grant, and has their sessions terminated when the grant is revoked or
 * expires. See pam_lapse(8).
 *
 *   auth            the password must be the bearer token of a grant that allows the access
 *   account         queries the agent, and denies access without a permit
 *   session open    queries again, because the grant may have become inactive, and registers the session. When it
 *                   loses access, the agent terminates all descendants of this process
 *   session close   notifies the agent
 *
 * It fails closed. A missing agent, a timeout and an invalid argument all yield PAM_PERM_DENIED (PAM_AUTH_ERR for
 * auth). It never returns PAM_SESSION_ERR, after which sudo would continue without the session. Nothing stays open
 * between calls. */
#include <arpa/inet.h>
#include <errno.h>
#include <jansson.h>
#include <security/pam_ext.h>
#include <security/pam_modules.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <syslog.h>
#include <unistd.h>

#include "base/limits.h"
#include "base/text.h"
#include "client/integrations/pam/agent_client.h"
#include "client/integrations/pam/orphans.h"
#include "proto/grant/reasons.h"
#include "proto/grant/token.h"

#define DATA_NAME "lapse_session"
#define EXPORT __attribute__((visibility("default")))

/* State of one PAM transaction. */
struct pam_state {
    /* The PID that created this state, which distinguishes it from the copy that a forked process inherits. */
    pid_t pid;
    char grant[27];   /* The grant whose use the account check has counted, or "". */
    char session[33]; /* "" if no session is open. */
    bool has_cgroup;  /* The agent can find the session's processes without orphan adoption. */
};

struct names {
    char host[256], terminal[64];
    struct pam_attributes attributes;
};

struct access_request {
    char subject[LIMIT_SUBJECT + 1], resource[LIMIT_RESOURCE + 1], action[LIMIT_ACTION + 1];
    const char *address; /* NULL: none */
    char description[LIMIT_SESSION_DESCRIPTION + 1];
};

#define TO_USER (-1)
#define MESSAGE_SIZE (2 * REASON_MESSAGE_SIZE)

/* Writes an escaped message to the system log with this priority, or shows it to the user for TO_USER. */
LAPSE_PRINTF(3, 4) static void report(pam_handle_t *pamh, int priority, const char *format, ...)
{
    char text[MESSAGE_SIZE], escaped[MESSAGE_SIZE];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    if (priority == TO_USER)
        (void)pam_info(pamh, "%s", text_escape(slice_str(text), escaped, sizeof escaped));
    else
        pam_syslog(pamh, priority, "%s", text_escape(slice_str(text), escaped, sizeof escaped));
}

/* --- PAM items ---------------------------------------------------------------------------------------------------- */

static const char *get_item(const pam_handle_t *pamh, int type)
{
    const void *value = NULL;
    return pam_get_item(pamh, type, &value) == PAM_SUCCESS ? value : NULL;
}

static void collect_names(const pam_handle_t *pamh, struct names *names)
{
    if (gethostname(names->host, sizeof names->host) != 0)
        names->host[0] = '\0';
    names->host[(sizeof names->host) - 1] = '\0';
    for (char *at = names->host; *at != '\0'; at++)
        *at = *at >= 'A' && *at <= 'Z' ? (char)(*at - 'A' + 'a') : *at;
    /* "/dev/pts/3" becomes "pts-3". */
    const char *terminal = get_item(pamh, PAM_TTY);
    if (terminal != NULL && strncmp(terminal, "/dev/", 5) == 0)
        terminal += 5;
    (void)snprintf(names->terminal, sizeof names->terminal, "%s", terminal == NULL ? "" : terminal);
    for (char *at = names->terminal; *at != '\0'; at++)
        *at = *at == '/' ? '-' : *at;
    names->attributes = (struct pam_attributes){.user = get_item(pamh, PAM_USER),
                                                .invoker = get_item(pamh, PAM_RUSER),
                                                .remote_host = get_item(pamh, PAM_RHOST),
                                                .host = names->host,
                                                .service = get_item(pamh, PAM_SERVICE),
                                                .terminal = names->terminal};
}

/* sshd reports link-local addresses with their zone, as in fe80::1%eth0. */
static bool is_address(const char *text)
{
    struct in6_addr parsed;
    char address[INET6_ADDRSTRLEN];
    if (text == NULL || strlen(text) >= sizeof address)
        return false;
    (void)snprintf(address, sizeof address, "%.*s", (int)strcspn(text, "%"), text);
    return inet_pton(AF_INET, address, &parsed) == 1 || inet_pton(AF_INET6, address, &parsed) == 1;
}

static lapse_result build_request(const struct pam_arguments *arguments, const struct names *names,
                                  struct access_request *out, struct lapse_error *error)
{
    struct lapse_error inner;
    const struct {
        const char *name, *text;
        char *out;
        size_t size;
    } templates[] = {[PAM_TEXT_SUBJECT] = {"subject", arguments->subject, out->subject, sizeof out->subject},
                     [PAM_TEXT_RESOURCE] = {"resource", arguments->resource, out->resource, sizeof out->resource},
                     [PAM_TEXT_ACTION] = {"action", arguments->action, out->action, sizeof out->action}};
    for (size_t i = 0; i < sizeof templates / sizeof templates[0]; i++)
        if (!lapse_is_ok(pam_template_expand((enum pam_text)i, templates[i].text, &names->attributes, templates[i].out,
                                             templates[i].size, &inner)))
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s=%s: %s", templates[i].name, templates[i].text,
                              inner.message);
    out->address = is_address(names->attributes.remote_host) ? names->attributes.remote_host : NULL;
    return lapse_ok();
}

/* --- State between calls ------------------------------------------------------------------------------------------ */

static void free_state(pam_handle_t *pamh, void *data, int status)
{
    (void)pamh, (void)status;
    free(data);
}

/* Returns this process's state, or NULL. */
static struct pam_state *load_state(const pam_handle_t *pamh)
{
    const void *data = NULL;
    if (pam_get_data(pamh, DATA_NAME, &data) != PAM_SUCCESS || data == NULL)
        return NULL;
    struct pam_state *memory = (struct pam_state *)(uintptr_t)data; /* PAM returns the stored pointer as const. */
    return memory->pid == getpid() ? memory : NULL;
}

static void copy_string(char *out, size_t size, const char *text)
{
    (void)snprintf(out, size, "%s", text == NULL ? "" : text);
}

static bool save_state(pam_handle_t *pamh, const json_t *response)
{
    struct pam_state *memory = calloc(1, sizeof *memory);
    if (memory == NULL)
        return false;
    memory->pid = getpid();
    copy_string(memory->grant, sizeof memory->grant, json_string_value(json_object_get(response, "grant")));
    copy_string(memory->session, sizeof memory->session, json_string_value(json_object_get(response, "session")));
    memory->has_cgroup = json_is_true(json_object_get(response, "cgroup"));
    if (pam_set_data(pamh, DATA_NAME, memory, free_state) == PAM_SUCCESS)
        return true;
    free(memory);
    return false;
}

/* --- Requests to the agent ---------------------------------------------------------------------------------------- */

/* Explains a denial even if the program requests silence, as sudo always does here, because the user needs the next
 * step. */
static void explain_denial(pam_handle_t *pamh, const struct pam_arguments *arguments,
                           const struct access_request *request, const char *reason, const char *detail,
                           const char *grant)
{
    const struct reason_case about = {request->resource, request->action, grant, request->subject};
    char text[REASON_MESSAGE_SIZE];
    if (arguments->silent)
        return;
    if (reason == NULL) {
        report(pamh, TO_USER, "lapse: %s on %s is refused: the access check failed; see the system log",
               request->action, request->resource);
    } else if (strcmp(reason, "NO_GRANT") == 0) {
        (void)reason_advice(reason, &about, text);
        report(pamh, TO_USER, "lapse: no active grant for %s on %s. %s", request->action, request->resource, text);
    } else {
        report(pamh, TO_USER, "lapse: %s on %s is refused: %s", request->action, request->resource,
               reason_explain(reason, &about, text));
        if (detail != NULL && *detail != '\0')
            report(pamh, TO_USER, "lapse: %s", detail);
    }
}

static json_t *pack_request(const struct access_request *request, const char *op)
{
    json_t *object = json_pack("{s:s,s:s,s:s,s:s}", "op", op, "subject", request->subject, "resource",
                               request->resource, "action", request->action);
    if (object != NULL && request->address != NULL)
        (void)json_object_set_new(object, "address", json_string(request->address));
    return object;
}

/* Sends a request and takes ownership of `object`. For a permit, saves the response and returns true. */
static bool query_agent(pam_handle_t *pamh, const struct pam_arguments *arguments, const struct access_request *request,
                        json_t *object)
{
    struct lapse_error error = {.message = "out of memory"};
    json_t *response = NULL;
    bool has_response = object != NULL && lapse_is_ok(pam_send_request(arguments, object, &response, &error));
    bool permit = has_response && json_is_true(json_object_get(response, "permit"));
    const char *reason = json_string_value(json_object_get(response, "reason"));
    const char *detail = json_string_value(json_object_get(response, "detail"));
    if (!permit) {
        report(pamh, has_response ? LOG_NOTICE : LOG_ERR, "denied: subject %s, resource %s, action %s: %s %s",
               request->subject, request->resource, request->action, has_response && reason ? reason : "",
               has_response ? (detail ? detail : "") : error.message);
        explain_denial(pamh, arguments, request, has_response ? reason : NULL, detail,
                       json_string_value(json_object_get(response, "grant")));
    } else if (arguments->debug) {
        report(pamh, LOG_DEBUG, "permitted: subject %s, resource %s, action %s, grant %s", request->subject,
               request->resource, request->action, json_string_value(json_object_get(response, "grant")) ?: "none");
    }
    if (permit && !save_state(pamh, response))
        permit = false;
    json_decref(response);
    json_decref(object);
    return permit;
}

static bool prepare_request(pam_handle_t *pamh, int argc, const char **argv, struct pam_arguments *arguments,
                            struct access_request *request)
{
    struct names names;
    struct lapse_error error;
    lapse_result result = pam_arguments_parse(argc, argv, arguments, &error);
    bool parsed = lapse_is_ok(result);
    collect_names(pamh, &names);
    char description[sizeof request->description]; /* A user or host name may contain anything. */
    (void)snprintf(description, sizeof description, "%.60s user=%.60s%s%.40s%s%.60s%s%.20s pid=%d",
                   names.attributes.service ? names.attributes.service : "pam",
                   names.attributes.user ? names.attributes.user : "?", names.attributes.invoker ? " by=" : "",
                   names.attributes.invoker ? names.attributes.invoker : "",
                   names.attributes.remote_host ? " from=" : "",
                   names.attributes.remote_host ? names.attributes.remote_host : "",
                   *names.attributes.terminal ? " tty=" : "", names.attributes.terminal, (int)getpid());
    (void)text_escape(slice_str(description), request->description, sizeof request->description);
    if (parsed)
        result = build_request(arguments, &names, request, &error);
    if (lapse_is_ok(result))
        return true;
    report(pamh, LOG_ERR, "denied: %s: %s", request->description, error.message);
    if (parsed && !arguments->silent)
        report(pamh, TO_USER,
               "lapse: access refused: cannot look up a grant for this user name. If it has the form "
               "DOMAIN\\NAME, try NAME or NAME@DOMAIN; the system log has details for the administrator");
    return false;
}

/* --- PAM entry points --------------------------------------------------------------------------------------------- */

EXPORT int pam_sm_acct_mgmt(pam_handle_t *pamh, int flags, int argc, const char **argv)
{
    struct pam_arguments arguments;
    struct access_request request;
    (void)flags;
    if (!prepare_request(pamh, argc, argv, &arguments, &request))
        return PAM_PERM_DENIED;
    return query_agent(pamh, &arguments, &request, pack_request(&request, "check")) ? PAM_SUCCESS : PAM_PERM_DENIED;
}

/* Opens the session. The process keeps adopting orphans only if the agent has no other way to find the session's
 * processes, because a subreaper should reap its orphans, which sshd and sudo do not do. */
EXPORT int pam_sm_open_session(pam_handle_t *pamh, int flags, int argc, const char **argv)
{
    struct pam_arguments arguments;
    struct access_request request;
    bool adopted_before = orphans_are_adopted();
    (void)flags;
    if (!prepare_request(pamh, argc, argv, &arguments, &request))
        return PAM_PERM_DENIED;
    if (arguments.terminate_sessions && !orphans_adopt(true)) {
        report(pamh, LOG_ERR, "denied: cannot make this process a child subreaper: %s", strerror(errno));
        return PAM_PERM_DENIED;
    }
    const struct pam_state *memory = load_state(pamh);
    json_t *object = pack_request(&request, "session_begin");
    if (object != NULL) {
        (void)json_object_set_new(object, "description", json_string(request.description));
        (void)json_object_set_new(object, "end_processes", json_boolean(arguments.terminate_sessions));
        (void)json_object_set_new(object, "grant", json_string(memory == NULL ? "" : memory->grant));
    }
    if (!query_agent(pamh, &arguments, &request, object))
        return PAM_PERM_DENIED;
    memory = load_state(pamh); /* The state now holds the agent's response. */
    if (memory != NULL && memory->has_cgroup)
        (void)orphans_adopt(adopted_before);
    return PAM_SUCCESS;
}

/* Errors are only logged, because the agent also detects the exit of this process. */
EXPORT int pam_sm_close_session(pam_handle_t *pamh, int flags, int argc, const char **argv)
{
    struct pam_arguments arguments;
    struct lapse_error error;
    struct pam_state *memory = load_state(pamh);
    json_t *response = NULL;
    (void)flags;
    if (memory == NULL || memory->session[0] == '\0')
        return PAM_SUCCESS;
    json_t *object = json_pack("{s:s,s:s}", "op", "session_end", "session", memory->session);
    lapse_result result = pam_arguments_parse(argc, argv, &arguments, &error);
    if (lapse_is_ok(result) && arguments.terminate_sessions && !memory->has_cgroup && orphans_live())
        (void)json_object_set_new(object, "left", json_true());
    if (lapse_is_ok(result) && object != NULL)
        result = pam_send_request(&arguments, object, &response, &error);
    if (!lapse_is_ok(result))
        report(pamh, LOG_WARNING, "cannot report the closed session to the agent: %s", error.message);
    memory->session[0] = '\0';
    json_decref(response);
    json_decref(object);
    return PAM_SUCCESS;
}

/* A string that does not have the form of a token is a password for another module, and is not sent to the agent. */
static const char *get_token(pam_handle_t *pamh)
{
    const char *token = NULL;
    if (pam_get_authtok(pamh, PAM_AUTHTOK, &token, "Grant token: ") != PAM_SUCCESS || token == NULL)
        return NULL;
    return strncmp(token, TOKEN_PREFIX, sizeof TOKEN_PREFIX - 1) == 0 && strlen(token) == TOKEN_LENGTH ? token : NULL;
}

EXPORT int pam_sm_authenticate(pam_handle_t *pamh, int flags, int argc, const char **argv)
{
    struct pam_arguments arguments;
    struct access_request request;
    const char *token = get_token(pamh);
    (void)flags;
    if (token == NULL || !prepare_request(pamh, argc, argv, &arguments, &request))
        return PAM_AUTH_ERR;
    json_t *object = pack_request(&request, "check");
    if (object != NULL)
        (void)json_object_set_new(object, "token", json_string(token));
    return query_agent(pamh, &arguments, &request, object) ? PAM_SUCCESS : PAM_AUTH_ERR;
}

/* A token gives no credentials beyond the login. */
EXPORT int pam_sm_setcred(pam_handle_t *pamh, int flags, int argc, const char **argv)
{
    (void)pamh, (void)flags, (void)argc, (void)argv;
    return PAM_SUCCESS;
}
