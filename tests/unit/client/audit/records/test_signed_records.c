/* Tests the verification of individual records that a node signs one by one. The test acts as the node. */
#include <string.h>

#include "base/check.h"
#include "client/audit/records/record_source.h"
#include "client/audit/records/signed_records.h"
#include "client/lib/api.h"
#include "tests/unit/client/audit/export_fixture.h"
#include "tests/unit/unit.h"

/* The revisions that the tests request. They also serve as the records of the caller's own grant. */
static const uint64_t wanted[] = {3, 4, 7};

static struct export_fixture fixture;
static struct fixture_signer node;
static struct audit_keys *keys;
static struct audit_proof proof;
static struct lapse_error error;
static bool signs_newest_only;
static uint64_t forged; /* Revision whose record is replaced by another one. */
static uint64_t signatures, got[8], n_got;

static void setup(void)
{
    export_fixture_init(&fixture);
    for (uint64_t number = 1; number <= 3; number++)
        export_fixture_grant(&fixture, number);
    fixture_signer_init(&node, 1);
    keys = audit_keys_new();
    struct lapse_node_key key = fixture_signer_key(&node);
    audit_keys_add(keys, &key);
    signs_newest_only = false;
    forged = signatures = n_got = 0;
}

static void teardown(void)
{
    audit_keys_free(keys);
    export_fixture_free(&fixture);
}

TestSuite(signed_records, .init = setup, .fini = teardown);

/* --- The node ----------------------------------------------------------------------------------------------------- */

static void send_record(const struct lapse_audit_callbacks *callbacks, void *arg, uint64_t revision)
{
    struct lapse_audit_record record = export_fixture_record(&fixture, revision);
    if (revision == forged)
        record.event = export_fixture_record(&fixture, revision + 1).event;
    callbacks->on_record(arg, &record);
}

static void send_head(const struct lapse_audit_callbacks *callbacks, void *arg, uint64_t revision)
{
    signatures++;
    callbacks->on_head(arg, fixture_sign(&node, &fixture, signs_newest_only ? fixture.n : revision));
}

lapse_result lapse_audit_tail(struct lapse_client *client, const struct lapse_audit_tail_args *args,
                              uint32_t timeout_ms, const struct lapse_audit_callbacks *callbacks, void *arg,
                              struct lapse_error *why)
{
    (void)client, (void)timeout_ms, (void)why;
    for (uint64_t revision = args->from_revision; revision <= args->to_revision; revision++)
        send_record(callbacks, arg, revision);
    send_head(callbacks, arg, args->to_revision);
    return lapse_ok();
}

lapse_result lapse_audit_evidence(struct lapse_client *client, const struct lapse_evidence_args *args,
                                  uint32_t timeout_ms, const struct lapse_audit_callbacks *callbacks, void *arg,
                                  struct lapse_error *why)
{
    (void)client, (void)args, (void)timeout_ms, (void)why;
    for (size_t i = 0; i < ARRAY_LEN(wanted); i++) {
        if (!signs_newest_only)
            send_head(callbacks, arg, wanted[i] - 1);
        send_record(callbacks, arg, wanted[i]);
        if (!signs_newest_only)
            send_head(callbacks, arg, wanted[i]);
    }
    send_head(callbacks, arg, fixture.n);
    return lapse_ok();
}

lapse_result record_source_previous(struct lapse_client *client, uint32_t timeout_ms, uint64_t from,
                                    uint8_t hash[LAPSE_AUDIT_HASH_BYTES], struct lapse_error *why)
{
    (void)client, (void)timeout_ms, (void)why;
    memcpy(hash, export_fixture_record(&fixture, from - 1).hash.data, LAPSE_AUDIT_HASH_BYTES);
    return lapse_ok();
}

/* --- The client --------------------------------------------------------------------------------------------------- */

static void on_record(void *arg, const struct lapse_audit_record *record, const json_t *event)
{
    (void)arg;
    expect_not_null(event);
    got[n_got++] = record->revision;
}

static enum lapse_code read_records(bool own)
{
    const struct lapse_audit_head newest = {.head = {.cluster = "test", .epoch = fixture.records[0].epoch}};
    const struct signed_records asked = {.newest = &newest,
                                         .keys = keys,
                                         .grant_id = own ? "01JD8Z5M3N0V6Q2R4T8W9X1Y7Z" : NULL,
                                         .revisions = wanted,
                                         .n = ARRAY_LEN(wanted)};
    n_got = 0;
    return signed_records_read(&asked, on_record, NULL, &proof, &error).code;
}

Test(signed_records, each_record_is_delivered_once_and_verified)
{
    for (int own = 0; own <= 1; own++) {
        expect_eq(read_records(own), LAPSE_OK, "%s", error.message);
        expect_eq(n_got, ARRAY_LEN(wanted));
        expect_eq(memcmp(got, wanted, sizeof wanted), 0);
        expect_eq(proof.verdict.first, 3);
        expect_eq(proof.verdict.last, 7);
        expect_eq(proof.verdict.signed_by, 1);
        expect_not_null(strstr(proof.text, "each of these 3 records"), "%s", proof.text);
        if (!own)
            expect_eq(signatures, 2, "those that follow one another need only one");
    }
}

Test(signed_records, a_record_that_differs_from_the_signed_one_is_detected)
{
    for (size_t i = 0; i < 2 * ARRAY_LEN(wanted); i++) {
        forged = wanted[i / 2];
        expect_eq(read_records(i % 2), LAPSE_DATA_LOSS);
    }
}

Test(signed_records, a_node_that_signs_for_its_newest_record_only_proves_none)
{
    signs_newest_only = true;
    expect_eq(read_records(false), LAPSE_UNIMPLEMENTED, "%s", error.message);
    expect_eq(read_records(true), LAPSE_UNIMPLEMENTED, "%s", error.message);
}
