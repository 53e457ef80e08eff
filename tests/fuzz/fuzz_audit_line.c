/* Fuzzes an untrusted line of an audit export, of saved heads or of keys. A line must be rejected with a message, or
 * survive a round trip. The verifier must process an accepted line safely. */
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "client/audit/auditor/audit_verify.h"
#include "client/lib/api.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static json_t *format_line(const struct audit_line *line)
{
    switch (line->kind) {
    case AUDIT_LINE_HEADER:
        return audit_header_line(&line->header);
    case AUDIT_LINE_RECORD:
        return audit_record_line(&line->record, json_deep_copy(line->readable));
    case AUDIT_LINE_HEAD:
        return audit_head_line(&line->head);
    case AUDIT_LINE_TRAILER:
        return audit_trailer_line(&line->trailer);
    case AUDIT_LINE_KEY:
        return audit_key_line(&line->key);
    }
    CHECK(!"a known kind");
    return NULL;
}

/* Checks that a line that we have written is parsed and written again unchanged. */
static void check_round_trip(const struct audit_line *line)
{
    json_t *first = format_line(line);
    struct audit_line again;
    struct lapse_error error;
    char *text = json_dumps(first, JSON_COMPACT);
    CHECK(text != NULL && lapse_is_ok(audit_line_parse(text, strlen(text), &again, &error)));
    json_t *second = format_line(&again);
    CHECK(json_equal(first, second));
    json_decref(first);
    json_decref(second);
    audit_line_release(&again);
    free(text);
}

/* Passes the line to the verifier, after a matching header unless it is a header itself. */
static void check_verifier(const uint8_t *data, size_t size, const struct audit_line *line)
{
    static const uint8_t zeros[LAPSE_AUDIT_HASH_BYTES];
    struct audit_header header = {.format = AUDIT_FORMAT,
                                  .cluster = "test",
                                  .epoch = line->record.epoch,
                                  .from_revision = 1,
                                  .to_revision = 1,
                                  .previous = {(uint8_t *)zeros, sizeof zeros}};
    struct lapse_error error = {.message = ""};
    struct audit_keys *keys = audit_keys_new();
    struct audit_verify *verify = audit_verify_new(keys, NULL, NULL);
    lapse_result result = lapse_ok();
    if (line->kind != AUDIT_LINE_HEADER)
        result = audit_verify_begin(verify, &header, &error);
    if (lapse_is_ok(result))
        result = audit_verify_line(verify, (const char *)data, size, &error);
    CHECK(lapse_is_ok(result) || error.message[0] != '\0');
    audit_verify_free(verify);
    audit_keys_free(keys);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct lapse_error error = {.message = ""};
    struct audit_line line;
    if (!lapse_is_ok(audit_line_parse((const char *)data, size, &line, &error))) {
        CHECK(error.message[0] != '\0');
        return 0;
    }
    check_round_trip(&line);
    check_verifier(data, size, &line);
    audit_line_release(&line);
    return 0;
}
