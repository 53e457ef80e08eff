/* Tests how a long range of records is split into calls. The test acts as the node. */
#include "client/audit/records/record_source.h"
#include "client/lib/api.h"
#include "tests/unit/unit.h"

/* The node has a matching record at each multiple of INTERVAL. */
#define INTERVAL UINT64_C(1000000)
#define N_RECORDS 1000u
#define TIMEOUT_MS 3600000u

static uint32_t n_calls, records_per_call_max;

lapse_result lapse_audit_tail(struct lapse_client *client, const struct lapse_audit_tail_args *args,
                              uint32_t timeout_ms, const struct lapse_audit_callbacks *callbacks, void *arg,
                              struct lapse_error *error)
{
    (void)client, (void)timeout_ms;
    uint32_t n_sent = 0;
    n_calls++;
    for (uint64_t at = (args->from_revision + INTERVAL - 1) / INTERVAL * INTERVAL; at <= args->to_revision;
         at += INTERVAL) {
        if (n_sent++ == records_per_call_max)
            return lapse_fail(error, LAPSE_DEADLINE_EXCEEDED, "timed out");
        callbacks->on_record(arg, &(struct lapse_audit_record){.revision = at});
    }
    return lapse_ok();
}

static void expect_next(void *n_received, const struct lapse_audit_record *record)
{
    const uint64_t expected = ++*(uint32_t *)n_received * INTERVAL;
    expect_eq(record->revision, expected);
}

static enum lapse_code read_all(uint32_t *n_received)
{
    static const enum lapse_event_type type = LAPSE_EVENT_LOCKED;
    static const struct lapse_audit_callbacks callbacks = {expect_next, NULL};
    const struct lapse_audit_tail_args wanted = {{.types = &type, .n_types = 1}, 1, N_RECORDS * INTERVAL};
    struct lapse_error error;
    n_calls = *n_received = 0;
    return record_source_read(NULL, TIMEOUT_MS, &wanted, &callbacks, n_received, &error).code;
}

Test(record_source, a_filtered_read_of_a_billion_revisions_needs_few_calls)
{
    uint32_t n_received;
    records_per_call_max = N_RECORDS;
    expect_eq(read_all(&n_received), LAPSE_OK);
    expect_eq(n_received, N_RECORDS);
    expect_leq(n_calls, 13);
}

Test(record_source, a_large_call_that_times_out_resumes_after_its_last_record)
{
    uint32_t n_received;
    records_per_call_max = 5;
    expect_eq(read_all(&n_received), LAPSE_OK);
    expect_eq(n_received, N_RECORDS);
}

Test(record_source, a_timeout_at_the_first_size_is_an_error)
{
    uint32_t n_received;
    records_per_call_max = 0;
    expect_eq(read_all(&n_received), LAPSE_DEADLINE_EXCEEDED);
    expect_eq(n_received, 0);
}
