/* Processes a client's messages before admission: TLS, its identity, and the database and settings that it requests. */
#include <stdio.h>
#include <strings.h>

#include "base/check.h"
#include "base/shell.h"
#include "client/limits.h"
#include "client/integrations/proxy/session_internal.h"

#define TLS_RECORD_HANDSHAKE 0x16
/* Characters that separate words in PostgreSQL's `options`. */
#define PG_BLANKS " \t\n\v\f\r"

/* --- Startup parameters ------------------------------------------------------------------------------------------- */

/* The server checks startup settings against the role's privileges, as it does for SET. The settings refused here
 * either cannot be changed by SET at all, or would change the session's identity. */
static bool is_setting_allowed(const char *name)
{
    static const char *const refused[] = {"role", "session_authorization", "ignore_system_indexes", "post_auth_delay",
                                          "local_preload_libraries"};
    for (size_t i = 0; i < ARRAY_LEN(refused); i++)
        if (strcasecmp(refused[i], name) == 0)
            return false;
    return proxy_setting_is_name(name);
}

static void copy_value(char *out, size_t size, const char *value)
{
    (void)snprintf(out, size, "%s", value);
}

/* The database that a client requests. */
struct requested_database {
    char database[LIMIT_RESOURCE + 1];
    char resource[LIMIT_RESOURCE + 1]; /* Restricts the connection to this resource; "" allows any. */
};

/* Stores a startup setting. Returns false if the session was refused. */
static bool add_startup_setting(struct proxy_session *session, const char *name, const char *value)
{
    char message[300];
    size_t len = strlen(name) + strlen(value) + 2;
    if (is_setting_allowed(name) && session->n_startup_settings + len < sizeof session->startup_settings) {
        (void)snprintf(session->startup_settings + session->n_startup_settings, len, "%s=%s", name, value);
        session->n_startup_settings += len;
        return true;
    }
    (void)snprintf(message, sizeof message, "cannot set %.100s as a startup parameter%s", name,
                   is_setting_allowed(name) ? ": the startup parameters are too long" : "");
    session_refuse(session, "0A000", message, "SET it after connecting.");
    return false;
}

/* Reads the next word of PostgreSQL's `options`, in which a backslash escapes the next character. Returns false at the
 * end. */
static bool next_option(const char **options, char *out, size_t size)
{
    size_t len = 0;
    const char *at = *options + strspn(*options, PG_BLANKS);
    bool is_there = *at != '\0';
    for (; *at != '\0' && strchr(PG_BLANKS, *at) == NULL; at++) {
        at += *at == '\\' && at[1] != '\0';
        if (len < size - 1)
            out[len++] = *at;
    }
    out[len] = '\0';
    *options = at;
    return is_there;
}

/* Parses a sequence of "-c NAME=VALUE", "-cNAME=VALUE" or "--NAME=VALUE". Returns false if the session was refused. */
static bool parse_options(struct proxy_session *session, const char *options)
{
    char word[SESSION_STARTUP_SETTINGS_MAX];
    while (next_option(&options, word, sizeof word)) {
        bool apart = strcmp(word, "-c") == 0,
             sets = apart || strncmp(word, "-c", 2) == 0 || strncmp(word, "--", 2) == 0;
        char *name = apart ? word : word + 2;
        char *value = sets && (!apart || next_option(&options, word, sizeof word)) ? strchr(name, '=') : NULL;
        if (value == NULL) {
            session_refuse(session, "0A000", "the \"options\" connection parameter may contain only settings",
                           "Write each setting as: -c NAME=VALUE");
            return false;
        }
        *value = '\0';
        for (char *dash = name; (dash = strchr(dash, '-')) != NULL;)
            *dash = '_';
        if (!add_startup_setting(session, name, value + 1))
            return false;
    }
    return true;
}

/* Returns false if the session was refused. */
static bool parse_parameter(struct proxy_session *session, const struct pg_parameter *parameter,
                            struct requested_database *target)
{
    const char *name = parameter->name, *value = parameter->value;
    if (strcmp(name, "user") == 0) {
        copy_value(session->user, sizeof session->user, value);
    } else if (strcmp(name, "database") == 0) {
        copy_value(target->database, sizeof target->database, value);
    } else if (strcmp(name, PG_ONLY_RESOURCE) == 0) {
        copy_value(target->resource, sizeof target->resource, value);
    } else if (strcmp(name, "application_name") == 0) {
        copy_value(session->application, sizeof session->application, value);
    } else if (strcmp(name, "options") == 0) {
        return parse_options(session, value);
    } else if (strcmp(name, "replication") != 0) {
        return add_startup_setting(session, name, value);
    } else if (*value != '\0') {
        session_refuse(session, "0A000", "the proxy does not support replication connections",
                       "A grant does not include replication. Use pg_dump, or contact the database's operator.");
        return false;
    }
    return true;
}

static void request_token(struct proxy_session *session)
{
    struct buf out;
    buf_init(&out, 64);
    CHECK(lapse_is_ok(pg_write_number(&out, 'R', 3))); /* AuthenticationCleartextPassword, inside of TLS */
    session_send(session->client, &out);
    buf_free(&out);
    session->state = SESSION_PASSWORD;
}

/* Refuses a connection from `lapse connect` if the requested database does not belong to the resource that the
 * connection is limited to. If that database is unknown, the hint assumes a sibling resource. */
static void refuse_other(struct proxy_session *session, const struct requested_database *target,
                         const struct proxy_database *other)
{
    char message[2 * LIMIT_RESOURCE + 100], hint[2 * SHELL_WORD_SIZE + 100];
    const char *slash = strrchr(target->resource, '/');
    int beside = slash == NULL || strchr(target->database, '/') != NULL ? 0 : (int)(slash - target->resource) + 1;
    (void)snprintf(message, sizeof message, "this connection is for %s, not for the database \"%s\"", target->resource,
                   target->database);
    char resource[LIMIT_RESOURCE + LIMIT_DATABASE_NAME + 1] = "";
    (void)cstr_append(resource, sizeof resource, "%.*s%s", other == NULL ? beside : 0, target->resource,
                      other == NULL ? target->database : other->resource);
    (void)snprintf(hint, sizeof hint, "To connect to that database, run: lapse connect %s --action %s",
                   SHELL_WORD(resource, "RESOURCE"), SHELL_WORD(session->user, "ACTION"));
    session_refuse(session, "3D000", message, hint);
}

/* Finds the requested database. Returns false if the session was refused. */
static bool find_target(struct proxy_session *session, const struct requested_database *target)
{
    char message[LIMIT_RESOURCE + 100];
    const char *name = *target->database == '\0' ? session->user : target->database;
    const struct proxy_config *config = &session->settings->config;
    const struct proxy_database *found = NULL;
    for (uint32_t i = 0; i < config->n_databases && found == NULL; i++)
        if (strcmp(config->databases[i].name, name) == 0 || strcmp(config->databases[i].resource, name) == 0)
            found = &config->databases[i];
    if (*target->resource != '\0' && (found == NULL || strcmp(found->resource, target->resource) != 0)) {
        refuse_other(session, target, found);
    } else if (found == NULL) {
        (void)snprintf(message, sizeof message, "database \"%s\" is not configured on this proxy", name);
        session_refuse(session, "3D000", message, "Run \"lapse points\" to see the resources of each proxy.");
    } else {
        session->database = found;
        session->upstream = &session->host->upstreams[found - config->databases];
    }
    return session->database != NULL;
}

static void on_startup(struct proxy_session *session, const struct pg_opening *opening)
{
    struct requested_database target = {.database = ""};
    struct pg_parameter parameter;
    struct slice rest = opening->parameters;
    while (pg_parameter_next(&rest, &parameter))
        if (!pg_parameter_is_extension(&parameter) && !parse_parameter(session, &parameter, &target))
            return;
    if (!find_target(session, &target))
        return;
    struct buf out;
    buf_init(&out, PG_HEADER_BYTES + PG_OPENING_MAX);
    CHECK(lapse_is_ok(pg_write_negotiation(&out, opening)));
    if (out.len > 0)
        session_send(session->client, &out);
    buf_free(&out);
    if (session->peer.principal[0] != '\0')
        session_decide(session);
    else
        request_token(session);
}

/* Handles a request to cancel another connection's statement. As on the server, knowing the key proves ownership. */
static void on_cancel(struct session_host *host, const struct pg_opening *opening)
{
    struct proxy_session *other;
    TAILQ_FOREACH (other, &host->sessions, entry)
        if (other->state == SESSION_OPEN && (uint32_t)other->backend == opening->pid &&
            other->secret == opening->secret)
            session_cancel_statement(other);
}

/* Returns the number of bytes consumed, or 0 if the packet is incomplete. */
static size_t parse_startup(struct proxy_session *session)
{
    struct pg_opening opening;
    struct lapse_error error;
    size_t used = 0;
    if (!lapse_is_ok(pg_opening_read(buf_slice(&session->input), &opening, &used, &error))) {
        session_refuse(session, "08P01", error.message, NULL);
    } else if (used > 0 && opening.kind == PG_STARTUP) {
        on_startup(session, &opening);
    } else if (used > 0) {
        if (opening.kind == PG_REQUEST_CANCEL)
            on_cancel(session->host, &opening);
        session->state = SESSION_FINISHED;
        stream_close(session->client, NULL);
    }
    return used;
}

static size_t parse_password(struct proxy_session *session)
{
    const struct buf *input = &session->input;
    uint32_t len = input->len < PG_HEADER_BYTES ? 0 : pg_number(input->data + 1);
    if (input->len < PG_HEADER_BYTES ||
        (input->data[0] == 'p' && len > 5 && len < PG_OPENING_MAX && input->len < len + 1))
        return 0;
    if (input->data[0] != 'p' || len <= 5 || len >= PG_OPENING_MAX || input->data[len] != '\0') {
        session_refuse(
            session, "28P01",
            "authentication failed: the client sent neither a certificate nor a grant token as the password",
            "Connect with your certificate (sslcert, sslkey), or with a grant's token: lapse token GRANT-ID.");
        return 0;
    }
    const struct slice token = slice_of(input->data + PG_HEADER_BYTES, len - 5);
    sha256_of(&token, 1, session->token_sha256);
    session->has_token = true;
    session_decide(session);
    return len + 1;
}

void session_receive_startup(struct proxy_session *session, struct slice bytes)
{
    size_t used = 1;
    if (!lapse_is_ok(buf_append(&session->input, bytes.data, bytes.len))) {
        session_refuse(session, "08P01", "the client sent too much data before authentication completed", NULL);
        return;
    }
    while (used > 0 && session->input.len > 0 &&
           (session->state == SESSION_STARTUP || session->state == SESSION_PASSWORD)) {
        used = session->state == SESSION_STARTUP ? parse_startup(session) : parse_password(session);
        buf_consume(&session->input, used <= session->input.len ? used : session->input.len);
    }
    /* A login reads for as long as the buffer has capacity, because a paused stream does not detect a disconnect. */
    if (session->state == SESSION_LOGIN && session->input.len > PG_OPENING_MAX) {
        stream_pause_reading(session->client, true);
        session->requests.is_paused = true;
    }
}

static enum tls_opening on_first_packet(struct proxy_session *session, const struct pg_opening *opening,
                                        struct buf *response)
{
    switch (opening->kind) {
    case PG_REQUEST_GSS:
        /* PostgreSQL also accepts only one request. No time budget or send limit applies before TLS. */
        if (session->has_requested_gss)
            return TLS_OPENING_REFUSED;
        session->has_requested_gss = true;
        CHECK(lapse_is_ok(buf_append(response, "N", 1)));
        return TLS_OPENING_CONTINUES;
    case PG_REQUEST_CANCEL:
        on_cancel(session->host, opening);
        return TLS_OPENING_REFUSED;
    case PG_STARTUP: {
        lapse_result written =
            pg_write_error_report(response, &(struct pg_error_report){"FATAL", "28000", "the proxy requires TLS",
                                                                      "Connect with sslmode=verify-ca."});
        (void)written; /* The connection is closed even if the error does not fit. */
        return TLS_OPENING_REFUSED;
    }
    default:
        CHECK(lapse_is_ok(buf_append(response, "S", 1)));
        return TLS_OPENING_IS_OVER;
    }
}

enum tls_opening session_open_in_clear(struct stream *client, struct slice *bytes, struct buf *response)
{
    struct proxy_session *session = client->owner;
    struct pg_opening opening;
    struct lapse_error error;
    enum tls_opening outcome = TLS_OPENING_CONTINUES;
    if (session->input.len == 0 && bytes->data[0] == TLS_RECORD_HANDSHAKE)
        return TLS_OPENING_IS_OVER; /* Newer clients may start TLS directly. */
    while (bytes->len > 0 && outcome == TLS_OPENING_CONTINUES) {
        /* Read byte by byte, because anything after the last packet belongs to TLS. */
        size_t used = 0;
        lapse_result result = buf_append(&session->input, bytes->data, 1);
        *bytes = slice_of(bytes->data + 1, bytes->len - 1);
        if (lapse_is_ok(result))
            result = pg_opening_read(buf_slice(&session->input), &opening, &used, &error);
        if (!lapse_is_ok(result))
            return TLS_OPENING_REFUSED;
        if (used > 0) {
            outcome = on_first_packet(session, &opening, response);
            buf_clear(&session->input);
        }
    }
    return outcome;
}
