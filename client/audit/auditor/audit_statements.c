#include "client/audit/auditor/audit_statements.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include <openssl/evp.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/rotated_file.h"
#include "client/audit/auditor/audit_event.h"

#define SESSION_HEX (AUDIT_STATEMENT_SESSION_SIZE - 1)

struct statement_session {
    char id[SESSION_HEX + 1];
    /* The running digest of the session's lines; NULL once it has been compared with the audit log. */
    EVP_MD_CTX *digest;
    uint64_t lines;
};

struct audit_statements {
    json_t *index;   /* Maps a session's ID to its index in `sessions`. */
    json_t *unended; /* The keys are the IDs of the sessions whose start is recorded, but not their end. */
    json_t *files;   /* The keys identify the files that have been read. */
    struct statement_session *sessions;
    uint32_t n, capacity;
    struct audit_statements_verdict verdict;
    char bad[SESSION_HEX + 1]; /* ID of the first session whose statements differ from the audit log. */
    uint64_t bad_lines, bad_expected;
};

struct audit_statements *audit_statements_new(void)
{
    struct audit_statements *statements = mem_calloc(1, sizeof *statements);
    statements->index = json_object();
    statements->unended = json_object();
    statements->files = json_object();
    return statements;
}

void audit_statements_free(struct audit_statements *statements)
{
    if (statements == NULL)
        return;
    for (uint32_t i = 0; i < statements->n; i++)
        EVP_MD_CTX_free(statements->sessions[i].digest);
    free(statements->sessions);
    json_decref(statements->index);
    json_decref(statements->unended);
    json_decref(statements->files);
    free(statements);
}

/* --- The statement files ------------------------------------------------------------------------------------------ */

static struct statement_session *find_session(const struct audit_statements *statements, const char *id)
{
    const json_t *position = json_object_get(statements->index, id);
    return position == NULL ? NULL : &statements->sessions[json_integer_value(position)];
}

static struct statement_session *add_session(struct audit_statements *statements, const char *id)
{
    ARRAY_GROW(statements->sessions, statements->n, statements->capacity);
    struct statement_session *session = &statements->sessions[statements->n];
    *session = (struct statement_session){.digest = EVP_MD_CTX_new()};
    (void)snprintf(session->id, sizeof session->id, "%s", id);
    CHECK(session->digest != NULL && EVP_DigestInit_ex(session->digest, EVP_sha256(), NULL) == 1);
    CHECK(json_object_set_new(statements->index, id, json_integer(statements->n++)) == 0);
    return session;
}

/* Adds a line to its session's digest. A line without a session, for example one truncated by a full disk, is
 * ignored. */
static void add_line(struct audit_statements *statements, const char *line, size_t len)
{
    json_t *object = json_loadb(line, len, JSON_REJECT_DUPLICATES, NULL);
    const char *id = json_string_value(json_object_get(object, "session"));
    if (id != NULL && strlen(id) == SESSION_HEX) {
        struct statement_session *session = find_session(statements, id);
        session = session != NULL ? session : add_session(statements, id);
        CHECK(EVP_DigestUpdate(session->digest, line, len) == 1);
        session->lines++;
    }
    json_decref(object);
}

struct reading {
    struct audit_statements *statements;
    lapse_result result;
    struct lapse_error *error;
};

static void fail_reading(struct reading *reading, const char *what, const char *path)
{
    if (lapse_is_ok(reading->result))
        reading->result =
            lapse_fail(reading->error, LAPSE_NOT_FOUND, "cannot read %s%s: %s", what, path, strerror(errno));
}

/* Reads the lines of a file, unless the file has been read under any name. Closes `input`, which may be NULL. */
static void read_lines(struct reading *reading, FILE *input, const char *path)
{
    char identity[48], *line = NULL;
    size_t size = 0;
    struct stat status;
    if (input == NULL) {
        fail_reading(reading, "", path);
        return;
    }
    CHECK(fstat(fileno(input), &status) == 0);
    (void)snprintf(identity, sizeof identity, "%jx:%jx", (uintmax_t)status.st_dev, (uintmax_t)status.st_ino);
    if (json_object_get(reading->statements->files, identity) == NULL) {
        CHECK(json_object_set_new(reading->statements->files, identity, json_true()) == 0);
        for (ssize_t len; (len = getline(&line, &size, input)) > 0;)
            add_line(reading->statements, line, (size_t)len);
        if (ferror(input))
            fail_reading(reading, "", path);
    }
    free(line);
    (void)fclose(input);
}

static void read_rotated(void *reading, const char *path)
{
    read_lines(reading, fopen(path, "re"), path);
}

lapse_result audit_statements_read(struct audit_statements *statements, const char *file, struct lapse_error *error)
{
    struct reading reading = {.statements = statements, .result = lapse_ok(), .error = error};
    /* The current file is opened first, so that a rotation during the reading cannot hide it. */
    FILE *current = fopen(file, "re");
    if (current != NULL && !rotated_file_each(file, read_rotated, &reading))
        fail_reading(&reading, "the directory of ", file);
    read_lines(&reading, current, file);
    return reading.result;
}

/* --- The audit log ------------------------------------------------------------------------------------------------ */

struct statement_claim {
    char id[SESSION_HEX + 1], sha256[65];
    uint64_t lines;
};

/* client/integrations/proxy/session_login.c writes the description. */
bool audit_statements_read_id(const char *description, char id[AUDIT_STATEMENT_SESSION_SIZE])
{
    const char *at = strstr(description, ", session ");
    return slice_starts_with(slice_str(description), slice_str("postgresql ")) && at != NULL &&
           sscanf(at, ", session %16[0-9a-f]", id) == 1 && strlen(id) == SESSION_HEX;
}

/* Tracks the sessions without an end, because their lines may have been removed from the files. */
static void follow_session(struct audit_statements *statements, const json_t *event)
{
    char id[AUDIT_STATEMENT_SESSION_SIZE];
    if (!audit_statements_read_id(audit_text(event, "session.description"), id))
        return;
    if (audit_equals(event, "type", "EVENT_SESSION_STARTED"))
        CHECK(json_object_set_new(statements->unended, id, json_true()) == 0);
    else if (audit_equals(event, "type", "EVENT_SESSION_ENDED") && audit_equals(event, "session.other_grant_id", ""))
        (void)json_object_del(statements->unended, id);
}

static bool read_claim(const char *record, struct statement_claim *claim)
{
    const char *at = strstr(record, "session=");
    return at != NULL && sscanf(at, "session=%16[0-9a-f] statements=%" SCNu64 " sha256=%64[0-9a-f]", claim->id,
                                &claim->lines, claim->sha256) == 3;
}

static bool is_as_claimed(struct statement_session *session, const struct statement_claim *claim)
{
    uint8_t digest[32];
    char hex[2 * sizeof digest + 1];
    CHECK(EVP_DigestFinal_ex(session->digest, digest, NULL) == 1);
    EVP_MD_CTX_free(session->digest);
    session->digest = NULL;
    slice_to_hex(slice_of(digest, sizeof digest), hex);
    return session->lines == claim->lines && strcmp(hex, claim->sha256) == 0;
}

void audit_statements_compare(void *arg, const struct lapse_audit_record *record, const json_t *event)
{
    struct audit_statements *statements = arg;
    struct audit_statements_verdict *verdict = &statements->verdict;
    struct statement_claim claim;
    (void)record;
    follow_session(statements, event);
    if (!audit_equals(event, "type", "EVENT_SESSION_ENDED") ||
        !read_claim(audit_text(event, "session.record"), &claim) || claim.lines == 0)
        return;
    struct statement_session *session = find_session(statements, claim.id);
    if (session == NULL || session->digest == NULL) {
        verdict->elsewhere += session == NULL;
    } else if (is_as_claimed(session, &claim)) {
        verdict->sessions++;
        verdict->lines += session->lines;
    } else if (statements->bad[0] == '\0') {
        memcpy(statements->bad, claim.id, sizeof statements->bad);
        statements->bad_lines = session->lines;
        statements->bad_expected = claim.lines;
    }
}

static void add_open_session(struct audit_statements_verdict *verdict, const char *id)
{
    if (verdict->open < AUDIT_STATEMENTS_NAMED)
        (void)snprintf(verdict->open_ids[verdict->open], sizeof verdict->open_ids[0], "%s", id);
    verdict->open++;
}

lapse_result audit_statements_end(const struct audit_statements *statements, struct audit_statements_verdict *verdict,
                                  struct lapse_error *error)
{
    if (statements->bad[0] != '\0' && statements->bad_lines == statements->bad_expected)
        return lapse_fail(error, LAPSE_DATA_LOSS,
                          "the statement log of session %s does not match its audit record: its lines were modified, "
                          "or the files are not in the order oldest first",
                          statements->bad);
    if (statements->bad[0] != '\0')
        return lapse_fail(error, LAPSE_DATA_LOSS,
                          "the statement log of session %s does not match its audit record: found %" PRIu64
                          " lines, expected %" PRIu64 "; if the log was rotated, pass all of its files, oldest first",
                          statements->bad, statements->bad_lines, statements->bad_expected);
    *verdict = statements->verdict;
    for (uint32_t i = 0; i < statements->n; i++)
        if (statements->sessions[i].digest != NULL)
            add_open_session(verdict, statements->sessions[i].id);
    const char *id;
    json_t *value;
    json_object_foreach (statements->unended, id, value)
        if (find_session(statements, id) == NULL)
            add_open_session(verdict, id);
    return lapse_ok();
}
