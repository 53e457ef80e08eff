/* Tests that the offline verifier detects each kind of tampering and reports the first bad record. The records come
 * from a real store. */
#include <openssl/pem.h>
#include <stdlib.h>
#include <unistd.h>

#include "client/audit/auditor/audit_event.h"
#include "client/audit/auditor/audit_verify.h"
#include "tests/unit/client/audit/export_fixture.h"
#include "tests/unit/unit.h"

static struct export_fixture fixture;
static struct fixture_signer node1, node2;
static struct fixture_lines lines;
static struct audit_keys *keys;
static struct audit_verdict verdict;
static struct lapse_error error;

#define GRANTS 3

static void setup(void)
{
    export_fixture_init(&fixture);
    for (uint64_t number = 1; number <= GRANTS; number++)
        export_fixture_grant(&fixture, number);
    export_fixture_do(&fixture, fixture_about(COMMAND_REVOKE, 1, "user:ops"));
    fixture_signer_init(&node1, 1);
    fixture_signer_init(&node2, 2);
    keys = audit_keys_new();
    struct lapse_node_key key = fixture_signer_key(&node1);
    audit_keys_add(keys, &key);
    lines = fixture_export(&fixture, &node1, 1, fixture.n);
}

static void teardown(void)
{
    fixture_lines_free(&lines);
    audit_keys_free(keys);
    export_fixture_free(&fixture);
}

TestSuite(audit_verify, .init = setup, .fini = teardown);

/* Verifies the lines against `head`, an optional head from another source. Returns true if verification succeeds. */
static bool verify_with(const struct lapse_signed_head *head)
{
    struct audit_verify *verify = audit_verify_new(keys, NULL, NULL);
    lapse_result result = lapse_ok();
    error = (struct lapse_error){.code = LAPSE_OK};
    if (head != NULL)
        result = audit_verify_expect(verify, head, "a point", &error);
    for (size_t i = 0; i < lines.n && lapse_is_ok(result); i++)
        result = audit_verify_line(verify, lines.lines[i], strlen(lines.lines[i]), &error);
    if (lapse_is_ok(result))
        result = audit_verify_end(verify, &verdict, &error);
    audit_verify_free(verify);
    return lapse_is_ok(result);
}

static void must_be_bad(const struct lapse_signed_head *head, const char *what)
{
    expect(!verify_with(head), "it was not found");
    expect_eq(error.code, LAPSE_DATA_LOSS, "%s", error.message);
    expect_not_null(strstr(error.message, what), "\"%s\" does not say \"%s\"", error.message, what);
}

/* Line 0 is the header, so line N is record N. */
static json_t *line_json(size_t line)
{
    return json_loads(lines.lines[line], 0, NULL);
}

static void line_put(size_t line, json_t *json)
{
    free(lines.lines[line]);
    lines.lines[line] = json_dumps(json, JSON_COMPACT);
    json_decref(json);
}

static void text_flip(size_t line, const char *member, size_t at, char to)
{
    json_t *json = line_json(line), *body = json_object_iter_value(json_object_iter(json));
    char *text = strdup(json_string_value(json_object_get(body, member)));
    expect_neq(text[at], to);
    text[at] = to;
    json_object_set_new(body, member, json_string(text));
    free(text);
    line_put(line, json);
}

static char other(size_t line, const char *member, size_t at)
{
    json_t *json = line_json(line), *body = json_object_iter_value(json_object_iter(json));
    char now = json_string_value(json_object_get(body, member))[at];
    json_decref(json);
    return now == 'a' ? 'b' : 'a';
}

static void line_drop(size_t line)
{
    free(lines.lines[line]);
    memmove(&lines.lines[line], &lines.lines[line + 1], (lines.n - line - 1) * sizeof *lines.lines);
    lines.n--;
}

static void number_put(size_t line, const char *member, json_int_t number)
{
    json_t *json = line_json(line), *body = json_object_iter_value(json_object_iter(json));
    json_object_set_new(body, member, json_integer(number));
    line_put(line, json);
}

#define HEAD_LINE (lines.n - 2)
#define TRAILER_LINE (lines.n - 1)

Test(audit_verify, accepts_a_genuine_export)
{
    expect(verify_with(NULL), "%s", error.message);
    expect_eq(verdict.records, fixture.n);
    expect_eq(verdict.signed_to, fixture.n);
    expect_eq(verdict.signed_by, 1u);
    expect_eq(verdict.first, 1u);
    expect_eq(verdict.last, fixture.n);
    expect_str_eq(verdict.cluster, "test");
    expect_eq(verdict.newer, 0u);
}

Test(audit_verify, accepts_a_range_and_reports_its_start)
{
    fixture_lines_free(&lines);
    lines = fixture_export(&fixture, &node1, 4, 8);
    expect(verify_with(NULL), "%s", error.message);
    expect_eq(verdict.first, 4u);
    expect_eq(verdict.last, 8u);
}

Test(audit_verify, finds_a_flipped_byte_in_the_bytes_of_every_record)
{
    for (size_t line = 1; line <= fixture.n; line++) {
        char what[32], *whole = strdup(lines.lines[line]);
        snprintf(what, sizeof what, "record %zu:", line);
        text_flip(line, "event", 8, other(line, "event", 8));
        must_be_bad(NULL, what);
        free(lines.lines[line]);
        lines.lines[line] = whole;
    }
}

Test(audit_verify, finds_a_flipped_digit_in_a_hash)
{
    text_flip(5, "hash", 17, other(5, "hash", 17));
    must_be_bad(NULL, "record 5: its hash does not match its content");
}

Test(audit_verify, finds_a_changed_word_in_the_readable_form)
{
    json_t *json = line_json(6), *readable = json_object_get(json_object_get(json, "record"), "readable");
    json_object_set_new(readable, "actor", json_string("user:someone"));
    line_put(6, json);
    must_be_bad(NULL, "record 6: its readable form does not match its encoded event");
}

Test(audit_verify, finds_a_readable_form_with_something_left_out)
{
    json_t *json = line_json(6), *readable = json_object_get(json_object_get(json, "record"), "readable");
    json_object_del(readable, "time_ms");
    line_put(6, json);
    must_be_bad(NULL, "record 6: its readable form");
}

Test(audit_verify, finds_a_dropped_record)
{
    line_drop(4);
    number_put(TRAILER_LINE, "records", (json_int_t)fixture.n - 1);
    must_be_bad(NULL, "record 4 is missing");
}

/* An attacker can renumber records, but the hashes then no longer match. */
Test(audit_verify, finds_a_dropped_record_whose_successors_were_renumbered)
{
    line_drop(4);
    for (size_t line = 4; line < fixture.n; line++)
        number_put(line, "revision", (json_int_t)line);
    number_put(0, "to_revision", (json_int_t)fixture.n - 1);
    number_put(HEAD_LINE, "revision", (json_int_t)fixture.n - 1);
    number_put(TRAILER_LINE, "records", (json_int_t)fixture.n - 1);
    must_be_bad(NULL, "record 4: its hash does not match its content");
}

Test(audit_verify, finds_two_swapped_records)
{
    char *first = lines.lines[5];
    lines.lines[5] = lines.lines[6];
    lines.lines[6] = first;
    must_be_bad(NULL, "record 5 is missing: found record 6 instead");
}

Test(audit_verify, finds_an_inserted_record)
{
    lines.lines = realloc(lines.lines, (lines.n + 1) * sizeof *lines.lines);
    memmove(&lines.lines[6], &lines.lines[5], (lines.n - 5) * sizeof *lines.lines);
    lines.lines[6] = strdup(lines.lines[5]);
    lines.n++;
    must_be_bad(NULL, "record 5 is out of order: expected record 6");
}

/* An attacker can compute a new hash chain, but cannot sign its head. */
Test(audit_verify, finds_a_rehashed_history)
{
    struct chain_head head = {{0}};
    for (size_t i = 0; i < fixture.n; i++) {
        if (i == 4)
            fixture.records[i].event.data[fixture.records[i].event.len - 1] ^= 1;
        chain_extend(&head, 7, buf_slice(&fixture.records[i].event));
        fixture.records[i].hash = head;
    }
    char *signed_head = strdup(lines.lines[HEAD_LINE]);
    fixture_lines_free(&lines);
    lines = fixture_export(&fixture, &node1, 1, fixture.n);
    free(lines.lines[HEAD_LINE]);
    lines.lines[HEAD_LINE] = signed_head;
    must_be_bad(NULL, "its hash differs from the head signed by node 1 (the export)");
}

/* The chain is recomputed with one record omitted and the others renumbered. Each encoded event still contains its
 * original revision. */
Test(audit_verify, finds_records_under_other_numbers_than_their_own)
{
    struct chain_head head = fixture.records[3].hash;
    buf_free(&fixture.records[4].event);
    fixture.n--;
    for (size_t i = 4; i < fixture.n; i++) {
        fixture.records[i].event = fixture.records[i + 1].event;
        chain_extend(&head, 7, buf_slice(&fixture.records[i].event));
        fixture.records[i].hash = head;
    }
    fixture_lines_free(&lines);
    lines = fixture_export(&fixture, &node1, 1, fixture.n);
    must_be_bad(NULL, "record 5: its encoded event has revision 6");
}

Test(audit_verify, finds_a_truncated_end_by_the_trailer)
{
    line_drop(TRAILER_LINE);
    must_be_bad(NULL, "truncated");
    for (size_t n = lines.n; n > 1; n--) {
        lines.n = n;
        must_be_bad(NULL, "the export is truncated and has no trailer");
    }
    lines.n = 0;
    must_be_bad(NULL, "the header is missing");
    lines.n = fixture.n + 2;
}

/* The export is truncated with a consistent header, head and trailer. Only a later head reveals the truncation. */
Test(audit_verify, finds_a_truncated_tail_by_a_later_head_from_elsewhere)
{
    struct fixture_signer kept = node1;
    const struct lapse_signed_head *later = fixture_sign(&kept, &fixture, fixture.n);
    fixture_lines_free(&lines);
    lines = fixture_export(&fixture, &node1, 1, fixture.n - 3);
    expect(verify_with(NULL), "%s", error.message);
    char what[128];
    snprintf(what, sizeof what, "records %zu to %zu are missing, although node 1 signed them (a point)", fixture.n - 2,
             fixture.n);
    must_be_bad(later, what);
}

/* The cluster continued from an old backup, so its audit log has the same number of records as the original, but with
 * different contents. */
Test(audit_verify, finds_a_restored_backup_by_a_head_from_elsewhere)
{
    static struct export_fixture restored;
    struct fixture_signer kept = node1;
    const struct lapse_signed_head *before = fixture_sign(&kept, &fixture, fixture.n);
    export_fixture_init(&restored);
    for (uint64_t number = 11; restored.n < fixture.n; number++)
        export_fixture_grant(&restored, number);
    fixture_lines_free(&lines);
    lines = fixture_export(&restored, &node1, 1, restored.n);
    expect(verify_with(NULL), "%s", error.message);
    must_be_bad(before, "(a point); this record or an earlier one was modified");
    export_fixture_free(&restored);
}

Test(audit_verify, finds_a_reinitialized_cluster)
{
    fixture_sign(&node1, &fixture, 3);
    node1.head.epoch = 6;
    fixture_sign_again(&node1);
    must_be_bad(&node1.head, "record 3: its epoch is 7, but the head signed by node 1 (a point) has epoch 6");
}

Test(audit_verify, finds_the_head_of_another_cluster)
{
    fixture_sign(&node1, &fixture, 3);
    node1.head.cluster = "other";
    fixture_sign_again(&node1);
    must_be_bad(&node1.head, "belongs to cluster \"other\"");
}

Test(audit_verify, accepts_matching_external_heads)
{
    struct fixture_signer kept = node1;
    expect(verify_with(fixture_sign(&kept, &fixture, 3)), "%s", error.message);
    expect_eq(verdict.expected_met, 1u);
    fixture_lines_free(&lines);
    lines = fixture_export(&fixture, &node1, 5, fixture.n);
    expect(verify_with(&kept.head), "%s", error.message);
    expect_eq(verdict.expected_before, 1u);
}

Test(audit_verify, finds_a_head_with_an_invalid_signature)
{
    text_flip(HEAD_LINE, "signature", 3, other(HEAD_LINE, "signature", 3));
    must_be_bad(NULL, "has an invalid signature for node 1");
}

Test(audit_verify, finds_a_head_whose_time_differs_from_the_signed_time)
{
    number_put(HEAD_LINE, "time_ms", T0 - 1);
    must_be_bad(NULL, "has an invalid signature for node 1");
}

Test(audit_verify, finds_a_head_with_an_unknown_key)
{
    struct audit_keys *others = audit_keys_new(), *mine = keys;
    struct lapse_node_key key = fixture_signer_key(&node2);
    audit_keys_add(others, &key);
    keys = others;
    must_be_bad(NULL, "is signed with a key that is not a trusted key of node 1");
    keys = mine;
    must_be_bad(fixture_sign(&node2, &fixture, 3), "of node 2");
    audit_keys_free(others);
}

/* The head is signed with one node's key but names another node. */
Test(audit_verify, finds_a_head_that_names_another_node)
{
    fixture_sign(&node1, &fixture, 3);
    node1.head.node_id = 2;
    fixture_sign_again(&node1);
    must_be_bad(&node1.head, "not a trusted key of node 2");
}

Test(audit_verify, reports_how_far_signatures_reach)
{
    char *head = lines.lines[HEAD_LINE];
    memmove(&lines.lines[5], &lines.lines[4], (HEAD_LINE - 4) * sizeof *lines.lines);
    lines.lines[4] = head;
    expect(verify_with(NULL), "a head may precede its record: %s", error.message);
    expect_eq(verdict.signed_to, fixture.n);
    free(lines.lines[4]);
    json_t *line = audit_head_line(fixture_sign(&node1, &fixture, 3));
    lines.lines[4] = json_dumps(line, JSON_COMPACT);
    json_decref(line);
    expect(verify_with(NULL), "%s", error.message);
    expect_eq(verdict.signed_to, 3u);
    line_drop(4);
    number_put(TRAILER_LINE, "heads", 0);
    expect(verify_with(NULL), "%s", error.message);
    expect_eq(verdict.signed_to, 0u);
}

Test(audit_verify, finds_removed_heads)
{
    line_drop(HEAD_LINE);
    must_be_bad(NULL, "signed heads: found 0, but the trailer declares 1");
}

Test(audit_verify, rejects_invalid_export_lines)
{
    static const struct {
        const char *line, *what;
    } cases[] = {
        {"{}", "not a line of an audit export"},
        {"[1]", "not a line of an audit export"},
        {"no JSON", "invalid JSON"},
        {"{\"record\":{}}", "\"readable\" is missing"},
        {"{\"record\":{\"epoch\":\"7\",\"readable\":{}}}", "\"hash\" has 0 bytes, not 32"},
        {"{\"record\":{\"epoch\":-7}}", "\"epoch\" of lapse.v1.AuditRecord must be an unsigned 64-bit integer"},
        {"{\"trailer\":{\"records\":1,\"heads\":1,\"more\":1}}", "lapse.v1.ExportTrailer has no field \"more\""},
        {"{\"trailer\":{\"records\":1,\"records\":2,\"heads\":1}}", "invalid JSON: duplicate object key"},
        {"{\"trailer\":{\"records\":1,\"heads\":1},\"x\":{}}", "not a line of an audit export"},
        {"{\"key\":{\"node_id\":1,\"public_key\":\"MDA=\"}}", "\"public_key\" has 2 bytes, not 32"},
        {"{\"record\":{\"epoch\":7,\"revision\":1,\"event\":\"A===\",\"hash\":\"\",\"readable\":{}}}",
         "\"event\" of lapse.v1.AuditRecord must be a base64 string"},
        {"{\"record\":{\"epoch\":7,\"revision\":1,\"event\":\" QQ==\",\"hash\":\"\",\"readable\":{}}}",
         "\"event\" of lapse.v1.AuditRecord must be a base64 string"},
        {"{\"record\":{\"epoch\":7,\"revision\":1,\"event\":\"QR==\",\"hash\":\"\",\"readable\":{}}}",
         "\"event\" of lapse.v1.AuditRecord must be a base64 string"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        free(lines.lines[2]);
        lines.lines[2] = strdup(cases[i].line);
        must_be_bad(NULL, cases[i].what);
        must_be_bad(NULL, "record 2: ");
    }
}

Test(audit_verify, rejects_misplaced_lines)
{
    char *header = lines.lines[0];
    lines.lines[0] = lines.lines[1];
    must_be_bad(NULL, "the export does not start with a header");
    lines.lines[0] = header;
    char *record = lines.lines[1];
    lines.lines[1] = header;
    must_be_bad(NULL, "unexpected second header");
    lines.lines[1] = record;
    char *last = lines.lines[HEAD_LINE];
    lines.lines[HEAD_LINE] = lines.lines[TRAILER_LINE];
    lines.lines[TRAILER_LINE] = last;
    must_be_bad(NULL, "1");
}

Test(audit_verify, rejects_invalid_headers)
{
    number_put(0, "format", 2);
    must_be_bad(NULL, "has format 2, but this program supports format 1; upgrade lapse");
    number_put(0, "format", 1);
    number_put(0, "from_revision", 0);
    must_be_bad(NULL, "invalid revision range");
    number_put(0, "from_revision", 1);
    text_flip(0, "previous_hash", 0, '1');
    must_be_bad(NULL, "record 1: the previous hash must be zero");
}

/* An event from a newer release is hashed unchanged. The verifier does not compare the event with its JSON form in the
 * export, because this build cannot generate that form. */
Test(audit_verify, accepts_records_of_a_newer_cluster)
{
    static const uint8_t more[] = {0xF8, 0x06, 1}; /* field 111 */
    struct chain_head head = fixture.records[fixture.n - 2].hash;
    expect(lapse_is_ok(buf_append(&fixture.records[fixture.n - 1].event, more, sizeof more)));
    chain_extend(&head, 7, buf_slice(&fixture.records[fixture.n - 1].event));
    fixture.records[fixture.n - 1].hash = head;
    fixture_lines_free(&lines);
    lines = fixture_export(&fixture, &node1, 1, fixture.n);
    json_t *json = line_json(fixture.n), *readable = json_object_get(json_object_get(json, "record"), "readable");
    json_object_set_new(readable, "of_tomorrow", json_true());
    line_put(fixture.n, json);
    expect(verify_with(NULL), "%s", error.message);
    expect_eq(verdict.newer, 1u);
}

/* --- Several exports ---------------------------------------------------------------------------------------------- */

static void must_be_next(void *told, const struct lapse_audit_record *record, const json_t *event)
{
    expect_eq(record->revision, ++*(uint64_t *)told);
    expect_eq((uint64_t)audit_number(event, "revision"), record->revision);
}

/* Verifies the exports of these ranges as one history. The export at index `changed` is altered to belong to another
 * history. */
static bool verify_ranges(const uint64_t ranges[][2], size_t n, size_t changed)
{
    uint64_t told = ranges[0][0] - 1;
    struct audit_verify *verify = audit_verify_new(keys, must_be_next, &told);
    lapse_result result = lapse_ok();
    for (size_t i = 0; i < n && lapse_is_ok(result); i++) {
        fixture_lines_free(&lines);
        lines = fixture_export(&fixture, &node1, ranges[i][0], ranges[i][1]);
        if (i == changed)
            text_flip(0, "previous_hash", 3, other(0, "previous_hash", 3));
        for (size_t j = 0; j < lines.n && lapse_is_ok(result); j++)
            result = audit_verify_line(verify, lines.lines[j], strlen(lines.lines[j]), &error);
        if (lapse_is_ok(result))
            result = audit_verify_next(verify, &error);
    }
    if (lapse_is_ok(result))
        result = audit_verify_end(verify, &verdict, &error);
    audit_verify_free(verify);
    return lapse_is_ok(result);
}

#define NONE SIZE_MAX

Test(audit_verify, accepts_adjacent_exports_as_one_timeline)
{
    const uint64_t ranges[][2] = {{3, 5}, {6, 6}, {7, fixture.n}};
    expect(verify_ranges(ranges, 3, NONE), "%s", error.message);
    expect_eq(verdict.first, 3u);
    expect_eq(verdict.last, fixture.n);
    expect_eq(verdict.signed_to, fixture.n);
    expect_eq(verdict.records, fixture.n - 2);
}

Test(audit_verify, passes_each_record_on_once_when_exports_overlap)
{
    const uint64_t ranges[][2] = {{2, 5}, {1, 8}, {4, fixture.n}};
    expect(verify_ranges(ranges, 3, NONE), "%s", error.message);
    expect_eq(verdict.records, fixture.n - 1);
    const uint64_t backwards[][2] = {{6, 9}, {2, 5}};
    expect(!verify_ranges(backwards, 2, NONE));
    expect_not_null(strstr(error.message, "pass the files oldest first"), "%s", error.message);
}

Test(audit_verify, finds_gaps_between_exports)
{
    const uint64_t ranges[][2] = {{1, 4}, {7, fixture.n}};
    expect(!verify_ranges(ranges, 2, NONE));
    expect_not_null(strstr(error.message, "records 5 to 6 are missing"), "%s", error.message);
}

Test(audit_verify, finds_an_export_of_another_history)
{
    const uint64_t ranges[][2] = {{1, 4}, {5, fixture.n}};
    expect(!verify_ranges(ranges, 2, 1));
    expect_not_null(strstr(error.message, "record 4: its hash differs from the same record in the previous file"), "%s",
                    error.message);
}

/* --- Keys and files ----------------------------------------------------------------------------------------------- */

static char path[64];

static void file_write(const char *text)
{
    snprintf(path, sizeof path, "/tmp/lapse-test-keys-XXXXXX");
    int fd = mkstemp(path);
    expect(fd >= 0 && write(fd, text, strlen(text)) == (ssize_t)strlen(text) && close(fd) == 0);
}

Test(audit_verify, reads_keys_from_files)
{
    struct lapse_node_key key = fixture_signer_key(&node2);
    json_t *line = audit_key_line(&key);
    char *text = json_dumps(line, 0);
    json_decref(line);
    file_write(text);
    expect(lapse_is_ok(audit_keys_load(keys, path, &error)), "%s", error.message);
    expect_eq(audit_keys_count(keys), 2u);
    expect(lapse_is_ok(audit_keys_load(keys, path, &error)));
    expect_eq(audit_keys_count(keys), 2u, "the same key counts once");
    unlink(path);
    file_write("{\"trailer\":{\"records\":1,\"heads\":1}}\n");
    expect_eq(audit_keys_load(keys, path, &error).code, LAPSE_INVALID_ARGUMENT);
    expect_not_null(strstr(error.message, "line 1: not a public key"), "%s", error.message);
    unlink(path);
    expect_eq(audit_keys_load(keys, path, &error).code, LAPSE_NOT_FOUND);
    free(text);
}

Test(audit_verify, reads_a_nodes_own_key_file)
{
    EVP_PKEY *key = EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, NULL, node1.public_key, sizeof node1.public_key);
    struct audit_keys *mine = keys;
    file_write("");
    FILE *file = fopen(path, "w");
    expect(PEM_write_PUBKEY(file, key) == 1 && fclose(file) == 0);
    EVP_PKEY_free(key);
    keys = audit_keys_new();
    expect(lapse_is_ok(audit_keys_load(keys, path, &error)), "%s", error.message);
    expect(verify_with(NULL), "%s", error.message);
    expect_eq(verdict.signed_to, fixture.n);
    must_be_bad(fixture_sign(&node2, &fixture, 3), "not a trusted key");
    audit_keys_free(keys);
    keys = mine;
    unlink(path);
}

Test(audit_verify, rejects_an_unterminated_line)
{
    char *text = malloc((2u << 20) + 1);
    memset(text, 'x', 2u << 20);
    text[2u << 20] = '\0';
    file_write(text);
    expect_eq(audit_keys_load(keys, path, &error).code, LAPSE_INVALID_ARGUMENT);
    expect_not_null(strstr(error.message, "longer than"), "%s", error.message);
    unlink(path);
    free(text);
}

/* --- The readable form -------------------------------------------------------------------------------------------- */

Test(audit_verify, shows_all_fields_of_an_event_by_their_names)
{
    json_t *event = export_fixture_event(&fixture, fixture.n);
    expect_str_eq(audit_text(event, "type"), "EVENT_REVOKED");
    expect_str_eq(audit_text(event, "actor"), "user:ops");
    expect_str_eq(audit_text(event, "grant.state"), "REVOKED");
    expect_str_eq(audit_text(event, "grant.resource"), "db/prod/orders");
    expect_eq(audit_number(event, "revision"), (int64_t)fixture.n);
    expect(json_is_array(audit_member(event, "grant.approvals")));
    expect_null(audit_member(event, "grant.ticket"), "empty fields are omitted");
    expect_str_eq(audit_text(event, "no.such.member"), "");
    json_decref(event);
}

Test(audit_verify, resolves_event_types_by_name)
{
    expect_eq(audit_event_type("REVOKED"), STORE_EVENT_REVOKED);
    expect_eq(audit_event_type("OFFBOARDED"), STORE_EVENT_OFFBOARDED);
    expect_eq(audit_event_type("EVENT_REVOKED"), STORE_EVENT_REVOKED);
    expect_eq(audit_event_type("revoked"), 0);
    expect_eq(audit_event_type(""), 0);
}

Test(audit_verify, rejects_bytes_that_are_not_an_event)
{
    static const uint8_t bad[][3] = {{0x08}, {0x22, 0x05, 0x00}, {0x0A, 0x01, 0x00}};
    for (size_t i = 0; i < 3; i++)
        expect_null(audit_event_json(slice_of(bad[i], i == 0 ? 1 : 3), NULL, &error));
    expect_eq(error.code, LAPSE_DATA_LOSS);
}

/* --- Plausible forgeries ------------------------------------------------------------------------------------------ */

Test(audit_verify, finds_a_header_that_names_an_earlier_epoch)
{
    number_put(0, "epoch", 6);
    must_be_bad(NULL, "record 1: its epoch 7 is later than epoch 6 in the export's header");
}

Test(audit_verify, finds_appended_records_of_another_epoch)
{
    struct chain_head head = fixture.records[fixture.n - 2].hash;
    fixture.records[fixture.n - 1].epoch = 8;
    chain_extend(&head, 8, buf_slice(&fixture.records[fixture.n - 1].event));
    fixture.records[fixture.n - 1].hash = head;
    fixture_lines_free(&lines);
    lines = fixture_export(&fixture, &node1, 1, fixture.n);
    must_be_bad(NULL, "its epoch 8 is later than epoch 7 in the export's header");
}

Test(audit_verify, finds_a_changed_word_in_a_record_of_a_newer_cluster)
{
    static const uint8_t more[] = {0xF8, 0x06, 1}; /* field 111 */
    struct chain_head head = fixture.records[fixture.n - 2].hash;
    expect(lapse_is_ok(buf_append(&fixture.records[fixture.n - 1].event, more, sizeof more)));
    chain_extend(&head, 7, buf_slice(&fixture.records[fixture.n - 1].event));
    fixture.records[fixture.n - 1].hash = head;
    fixture_lines_free(&lines);
    lines = fixture_export(&fixture, &node1, 1, fixture.n);
    expect(verify_with(NULL), "%s", error.message);
    json_t *json = line_json(fixture.n), *readable = json_object_get(json_object_get(json, "record"), "readable");
    json_object_set_new(json_object_get(readable, "grant"), "ended_by", json_string("user:someone"));
    line_put(fixture.n, json);
    must_be_bad(NULL, "its readable form does not match its encoded event");
}

Test(audit_verify, rejects_altered_numbers_and_duplicate_members)
{
    static const char *const bad[] = {
        "{\"trailer\":{\"records\":18446744073709551617,\"heads\":0}}",
        "{\"trailer\":{\"records\":9223372036854775808,\"heads\":0}}",
        "{\"trailer\":{\"records\":1.0,\"heads\":0}}",
        "{\"trailer\":{\"records\":1,\"records\":2,\"heads\":0}}",
        "{\"trailer\":{\"records\":1,\"heads\":0},\"trailer\":{\"records\":1,\"heads\":0}}",
        "{\"trailer\":{\"records\":-1,\"heads\":0}}",
        "{\"trailer\":{\"records\":1,\"heads\":0}} {}",
        "{\"key\":{\"node_id\":1,\"public_key\":\"\\u0000\"}}",
    };
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        struct audit_line line;
        expect_eq(audit_line_parse(bad[i], strlen(bad[i]), &line, &error).code, LAPSE_INVALID_ARGUMENT, "%s", bad[i]);
    }
}

/* Data after a NUL byte must not be ignored, or a file could show more than was verified. */
Test(audit_verify, rejects_data_hidden_after_a_nul_byte)
{
    char text[256];
    int len = snprintf(text, sizeof text, "{\"key\":{\"node_id\":1,\"public_key\":\"%064d\"}}", 7);
    memcpy(text + len, "\0hidden\n", 8);
    file_write("");
    FILE *file = fopen(path, "w");
    expect_eq(fwrite(text, 1, (size_t)len + 8, file), (size_t)len + 8);
    fclose(file);
    expect_eq(audit_keys_load(keys, path, &error).code, LAPSE_INVALID_ARGUMENT);
    unlink(path);
}
