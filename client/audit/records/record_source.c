#include "client/audit/records/record_source.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/bytes.h"
#include "base/clock.h"
#include "base/limits.h"
#include "base/minmax.h"
#include "client/audit/auditor/audit_event.h"
#include "client/lib/api.h"

/* The number of revisions per call, without and with a type filter. These limits bound the work that is repeated after
 * a failover. */
#define REVISIONS_PER_CALL 10000u
#define FILTERED_REVISIONS_PER_CALL 200000u
/* A call is fast if it needs less than its timeout divided by this number. */
#define FAST_CALL_DIVISOR 16

static void ignore_record(void *arg, const struct lapse_audit_record *record)
{
    (void)arg, (void)record;
}

lapse_result record_source_check(struct lapse_client *client, uint32_t timeout_ms, uint64_t revision,
                                 struct lapse_error *error)
{
    static const struct lapse_audit_callbacks callbacks = {ignore_record, NULL};
    const struct lapse_audit_tail_args args = {.from_revision = revision, .to_revision = revision};
    return lapse_audit_tail(client, &args, timeout_ms, &callbacks, NULL, error);
}

static void add_to_range(void *range, const struct lapse_audit_record *record)
{
    json_t *event = audit_event_json(slice_of(record->event.data, record->event.len), NULL, NULL);
    record_range_add(range, record, event);
    json_decref(event);
}

static lapse_result read_first_after_loss(struct lapse_client *client, uint32_t timeout_ms, struct record_range *range,
                                          struct lapse_error *error)
{
    static const struct lapse_audit_callbacks callbacks = {add_to_range, NULL};
    struct lapse_audit_head newest;
    lapse_result result = lapse_audit_head(client, NULL, timeout_ms, &newest, error);
    if (!lapse_is_ok(result))
        return result;
    if (newest.n_lost > 0)
        range->lost = newest.lost[newest.n_lost - 1];
    range->first = newest.n_lost > 0 ? range->lost.last + 1 : newest.oldest_revision;
    const struct lapse_audit_tail_args args = {.from_revision = range->first, .to_revision = range->first};
    if (range->first <= newest.head.revision)
        result = lapse_audit_tail(client, &args, timeout_ms, &callbacks, range, error);
    lapse_audit_head_free(&newest);
    return result;
}

/* Reads the first three records, because the records of the initialization and the starter policy have no time. */
lapse_result record_source_first(struct lapse_client *client, uint32_t timeout_ms, struct record_range *range,
                                 struct lapse_error *error)
{
    static const struct lapse_audit_query_args args = {.page_size = 3};
    struct lapse_audit_page page;
    lapse_result result = lapse_audit_query(client, &args, timeout_ms, &page, error);
    if (result.code == LAPSE_DATA_LOSS)
        return read_first_after_loss(client, timeout_ms, range, error);
    if (!lapse_is_ok(result))
        return result;
    for (size_t i = 0; i < page.n_records; i++)
        add_to_range(range, &page.records[i]);
    if (page.n_records == 0)
        range->first = 1;
    lapse_audit_page_free(&page);
    return result;
}

lapse_result record_source_oldest(struct lapse_client *client, uint32_t timeout_ms,
                                  const struct lapse_audit_head *newest, uint64_t *revision, struct lapse_error *error)
{
    struct record_range range = {.first = newest != NULL ? newest->oldest_revision : 0};
    const lapse_result result = range.first != 0 ? lapse_ok() : record_source_first(client, timeout_ms, &range, error);
    *revision = range.first;
    return result;
}

void record_source_describe_loss(const struct lapse_audit_head *newest, uint64_t first, char *description, size_t size)
{
    size_t n = newest->n_lost;
    while (n > 0 && newest->lost[n - 1].last >= first)
        n--;
    if (n > 0)
        cstr_append(description, size,
                    "; audit records %" PRIu64 " to %" PRIu64 " are lost, so only later records are included",
                    newest->lost[n - 1].first, newest->lost[n - 1].last);
}

lapse_result record_source_open(struct lapse_client *client, uint32_t timeout_ms, struct record_source *source,
                                struct lapse_error *error)
{
    *source =
        (struct record_source){.range.proof = source->proof, .proof = "read from the cluster without verification"};
    lapse_result result = lapse_audit_head(client, NULL, timeout_ms, &source->newest, error);
    if (lapse_is_ok(result))
        result = record_source_check(client, timeout_ms, source->newest.head.revision, error);
    if (lapse_is_ok(result))
        result = record_source_first(client, timeout_ms, &source->range, error);
    record_source_describe_loss(&source->newest, source->range.first, source->proof, sizeof source->proof);
    source->range.cluster = source->newest.head.cluster;
    source->range.last = source->newest.head.revision;
    source->range.until_ms = source->newest.head.time_ms;
    if (!lapse_is_ok(result))
        record_source_close(source);
    return result;
}

void record_source_close(struct record_source *source)
{
    lapse_audit_head_free(&source->newest);
}

/* Passes a stream to the caller's callbacks, and tracks its position. */
struct relay {
    const struct lapse_audit_callbacks *callbacks;
    void *arg;
    uint64_t next; /* The first revision that may not have been delivered yet. */
};

static void relay_record(void *arg, const struct lapse_audit_record *record)
{
    struct relay *relay = arg;
    relay->next = record->revision + 1;
    relay->callbacks->on_record(relay->arg, record);
}

static void relay_head(void *arg, const struct lapse_signed_head *head)
{
    struct relay *relay = arg;
    if (relay->callbacks->on_head != NULL)
        relay->callbacks->on_head(relay->arg, head);
}

/* A node skips the revisions that lack a filter's event types. The filtered calls therefore grow while they are fast,
 * so that their number does not depend on the length of the log. A larger call that times out resumes at the first
 * size. */
lapse_result record_source_read(struct lapse_client *client, uint32_t timeout_ms,
                                const struct lapse_audit_tail_args *wanted,
                                const struct lapse_audit_callbacks *callbacks, void *arg, struct lapse_error *error)
{
    static const struct lapse_audit_callbacks relayed = {relay_record, relay_head};
    const bool is_filtered = wanted->filter.n_types > 0;
    const uint64_t last = wanted->to_revision,
                   first_size = is_filtered ? FILTERED_REVISIONS_PER_CALL : REVISIONS_PER_CALL;
    struct relay relay = {callbacks, arg, wanted->from_revision};
    uint64_t size = first_size;
    while (relay.next <= last) {
        const struct lapse_audit_tail_args args = {wanted->filter, relay.next, min_u64(last, relay.next + size - 1)};
        const int64_t started_us = clock_boot_us();
        lapse_result result = lapse_audit_tail(client, &args, timeout_ms, &relayed, &relay, error);
        if (result.code == LAPSE_DEADLINE_EXCEEDED && size > first_size) {
            size = first_size;
            continue;
        }
        if (!lapse_is_ok(result))
            return result;
        relay.next = args.to_revision + 1;
        if (is_filtered && (clock_boot_us() - started_us) / 1000 < timeout_ms / FAST_CALL_DIVISOR)
            size *= 2;
    }
    return lapse_ok();
}

struct previous {
    uint8_t *hash;
    uint64_t revision; /* Revision of the hash; 0 until it is found. */
};

static void store_hash(struct previous *previous, uint64_t revision, struct lapse_bytes hash)
{
    if (hash.len != LAPSE_AUDIT_HASH_BYTES)
        return;
    memcpy(previous->hash, hash.data, LAPSE_AUDIT_HASH_BYTES);
    previous->revision = revision;
}

static void on_previous(void *arg, const struct lapse_audit_record *record)
{
    store_hash(arg, record->revision, record->hash);
}

static void on_previous_head(void *arg, const struct lapse_signed_head *head)
{
    store_hash(arg, head->revision, head->hash);
}

/* The signed head at the end of the response also contains the wanted hash, even if the node no longer keeps the
 * record. */
lapse_result record_source_previous(struct lapse_client *client, uint32_t timeout_ms, uint64_t from,
                                    uint8_t hash[LAPSE_AUDIT_HASH_BYTES], struct lapse_error *error)
{
    static const struct lapse_audit_callbacks callbacks = {on_previous, on_previous_head};
    const struct lapse_audit_tail_args args = {.from_revision = from - 1, .to_revision = from - 1};
    struct previous previous = {hash, 0};
    memset(hash, 0, LAPSE_AUDIT_HASH_BYTES);
    if (from <= 1)
        return lapse_ok();
    lapse_result result = lapse_audit_tail(client, &args, timeout_ms, &callbacks, &previous, error);
    if (lapse_is_ok(result) && previous.revision != from - 1)
        return lapse_fail(error, LAPSE_NOT_FOUND,
                          "the node has no hash of record %" PRIu64 ", which is required to verify record %" PRIu64,
                          from - 1, from);
    return result;
}

lapse_result record_source_grants(struct lapse_client *client, uint32_t timeout_ms, const struct lapse_filter *filter,
                                  void (*on_grant)(void *arg, const struct lapse_grant *grant), void *arg,
                                  uint64_t *revision, struct lapse_error *error)
{
    char token[1024] = "";
    const struct lapse_list_args args = {.filter = *filter, .page_size = LIMIT_PAGE, .page_token = token};
    struct lapse_grant_list page;
    do {
        bool is_first = *token == '\0';
        lapse_result result = lapse_list(client, &args, timeout_ms, &page, error);
        if (!lapse_is_ok(result))
            return result;
        if (is_first && revision != NULL)
            *revision = page.revision;
        for (size_t i = 0; i < page.n_grants; i++)
            on_grant(arg, &page.grants[i]);
        snprintf(token, sizeof token, "%s", page.next_page_token);
        lapse_grant_list_free(&page);
    } while (*token != '\0');
    return lapse_ok();
}
