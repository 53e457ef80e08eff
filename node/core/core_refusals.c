#include "node/core/core_refusals.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "node/core/core_internal.h"
#include "node/limits.h"
#include "node/shared/metrics.h"
#include "node/shared/side_file.h"

#define FILE_NAME "refusals"
#define FILE_BYTES_MAX ((size_t)LIMIT_REFUSALS * (LIMIT_REFUSAL_BYTES + 64))
#define SAVE_PAUSE_MS 10000
#define DAY_MS (24LL * 3600 * 1000)

struct core_refusals {
    struct refusals *table;
    bool changed; /* The table has changed since it was last saved. */
    int64_t save_ms;
    struct side_file file;
};

/* --- File --------------------------------------------------------------------------------------------------------- */

static void save_refusals(struct core_refusals *refusals)
{
    buf_clear(&refusals->file.image);
    CHECK(lapse_is_ok(refusals_save(refusals->table, &refusals->file.image))); /* FILE_BYTES_MAX fits a full table. */
    refusals->changed = false;
    side_file_write(&refusals->file);
}

void core_refusals_open(struct core *core)
{
    struct core_refusals *refusals = mem_calloc(1, sizeof *refusals);
    struct lapse_error error;
    refusals->table = refusals_new(LIMIT_REFUSALS);
    side_file_open(&refusals->file, core->disk, FILE_NAME, FILE_BYTES_MAX);
    lapse_result result = side_file_read(&refusals->file, &error);
    if (result.code != LAPSE_NOT_FOUND && result.code != LAPSE_DATA_LOSS &&
        (!lapse_is_ok(result) || !refusals_load(refusals->table, buf_slice(&refusals->file.image))))
        log_warn("skipping stored refusals that cannot be read", LOG_STR("file", FILE_NAME));
    core->refusals = refusals;
}

void core_refusals_close(struct core *core)
{
    struct core_refusals *refusals = core->refusals;
    if (refusals == NULL)
        return;
    side_file_wait(&refusals->file);
    if (refusals->changed)
        save_refusals(refusals);
    side_file_close(&refusals->file);
    refusals_free(refusals->table);
    free(refusals);
    core->refusals = NULL;
}

void core_refusals_housekeep(struct core *core)
{
    struct core_refusals *refusals = core->refusals;
    int64_t now_ms = clock_boot_ms(), time_ms = core_time_ms(core);
    metric_set(METRIC_REFUSALS_KEPT, refusals_rows(refusals->table));
    if (now_ms < refusals->save_ms || !side_file_is_free(&refusals->file))
        return;
    refusals->save_ms = now_ms + SAVE_PAUSE_MS;
    if (time_ms > 0)
        refusals_forget(refusals->table, time_ms - (int64_t)core->config.refusals_keep_days * DAY_MS);
    if (refusals->changed && !log_is_low_on_space(core->log))
        save_refusals(refusals);
}

/* --- Counting ----------------------------------------------------------------------------------------------------- */

static void count_refusal(struct core *core, const struct refusal *refusal)
{
    refusals_count(core->refusals->table, refusal);
    core->refusals->changed = true;
}

/* Returns the method's short name, such as "Request" for "/lapse.v1.Grants/Request". */
static struct slice name_of(const struct core_call *call)
{
    const char *last = call->method == NULL ? NULL : strrchr(call->method, '/');
    return slice_str(last == NULL ? "" : last + 1);
}

static struct refusal refusal_to(const struct core_call *call)
{
    int64_t now_ms = core_time_ms(call->core);
    return (struct refusal){
        .caller = slice_str(call->principal), .call = name_of(call), .first_ms = now_ms, .last_ms = now_ms, .count = 1};
}

/* Returns whether the code is a refusal of an access request. Besides a missing permission, the cause may be a lock, a
 * limit or a requirement of the policy. */
static bool refuses_requests(enum lapse_code code)
{
    return code == LAPSE_PERMISSION_DENIED || code == LAPSE_FAILED_PRECONDITION || code == LAPSE_RESOURCE_EXHAUSTED ||
           code == LAPSE_OUT_OF_RANGE;
}

static void count_request(struct core *core, struct refusal *refusal, const struct grant *terms)
{
    metric_add(METRIC_REFUSED_REQUESTS, 1);
    refusal->subject = terms->subject;
    refusal->resource = terms->resource;
    for (uint32_t i = 0; i < terms->n_actions; i++) {
        refusal->action = terms->actions[i];
        count_refusal(core, refusal);
    }
    if (terms->n_actions == 0) /* An extension uses the actions of its grant. */
        count_refusal(core, refusal);
}

void core_refusals_call(struct core_call *call)
{
    struct command command = {0};
    enum lapse_code code = call->error.code;
    if (call->core->refusals == NULL || !refuses_requests(code))
        return;
    if (call->write.command.len > 0)
        CHECK(lapse_is_ok(command_decode(buf_slice(&call->write.command), &command)));
    if (command.type != COMMAND_REQUEST && code != LAPSE_PERMISSION_DENIED)
        return;
    struct refusal refusal = refusal_to(call);
    refusal.caller_has_no_role = store_roles_bound(core_call_store(call), slice_str(call->principal)) == 0;
    refusal.reason = slice_str(lapse_code_name(code));
    refusal.message = slice_str(call->error.message);
    if (command.type == COMMAND_REQUEST) {
        count_request(call->core, &refusal, &command.request.terms);
    } else {
        metric_add(METRIC_REFUSED_CALLS, 1);
        count_refusal(call->core, &refusal);
    }
}

void core_refusals_check(struct core_call *call, enum grant_verdict verdict, const struct grant *nearest)
{
    char id[GRANT_ID_TEXT_SIZE] = "";
    struct refusal refusal = refusal_to(call);
    if (call->core->refusals == NULL)
        return;
    metric_add(METRIC_REFUSED_CHECKS, 1);
    refusal.subject = call->state.check.subject;
    refusal.resource = call->state.check.resource;
    refusal.action = call->state.check.action;
    refusal.reason = slice_str(grant_verdict_name(verdict));
    if (nearest != NULL && refusal.subject.len == 0) /* A check by token takes the subject from the grant. */
        refusal.subject = nearest->subject;
    if (nearest != NULL && slice_equal(nearest->subject, refusal.subject)) {
        grant_id_format(nearest->id, id);
        refusal.grant_id = slice_str(id);
    }
    count_refusal(call->core, &refusal);
}

struct reported_refusal {
    struct mail mail;
    struct core *core;
    uint32_t len;
    uint8_t bytes[];
};

/* Counts a reported refusal. Its times are clamped, because a point's clock may be ahead of cluster time. */
static void run_reported_refusal(struct mail *mail)
{
    struct reported_refusal *reported_refusal = CONTAINER_OF(mail, struct reported_refusal, mail);
    struct refusal refusal = {0};
    int64_t now_ms = core_time_ms(reported_refusal->core);
    CHECK(refusal_read(slice_of(reported_refusal->bytes, reported_refusal->len), &refusal));
    if (refusal.last_ms == 0 || refusal.last_ms > now_ms)
        refusal.last_ms = now_ms;
    if (refusal.first_ms == 0 || refusal.first_ms > refusal.last_ms)
        refusal.first_ms = refusal.last_ms;
    if (reported_refusal->core->refusals != NULL) {
        metric_add(refusal.point.len > 0 ? METRIC_REFUSED_AT_POINTS : METRIC_REFUSED_CALLS, (int64_t)refusal.count);
        count_refusal(reported_refusal->core, &refusal);
    }
    free(reported_refusal);
}

void core_refusals_report(struct core *core, const struct refusal *refusal)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_REFUSAL_BYTES);
    struct wire_writer writer = wire_writer(&bytes);
    refusal_write(&writer, refusal);
    CHECK(!writer.failed);
    struct reported_refusal *reported_refusal = mem_alloc(sizeof *reported_refusal + bytes.len);
    *reported_refusal =
        (struct reported_refusal){.mail.run = run_reported_refusal, .core = core, .len = (uint32_t)bytes.len};
    memcpy(reported_refusal->bytes, bytes.data, bytes.len);
    buf_free(&bytes);
    if (!mailbox_post(core_mailbox(core), &reported_refusal->mail))
        free(reported_refusal);
}

void core_refusals_at_edge(const struct core_call *rejected, const char *message)
{
    struct refusal refusal = refusal_to(rejected);
    refusal.reason = slice_str(lapse_code_name(LAPSE_PERMISSION_DENIED));
    refusal.message = slice_str(message);
    core_refusals_report(rejected->core, &refusal);
}

/* --- Explain ------------------------------------------------------------------------------------------------------ */

void core_explain(struct core_call *call)
{
    const struct grant_query *explained = &call->state.explain.query;
    if (!slice_equal(explained->subject, slice_str(call->principal)) &&
        (call->roles & (ROLE_OPERATOR | ROLE_AUDITOR)) == 0) {
        core_call_refuse(call, LAPSE_PERMISSION_DENIED,
                         "only operators and auditors may view the refusals of other principals: ask one of them, or "
                         "query your own refusals");
        return;
    }
    int64_t at_ms = call->state.explain.at_ms, now_ms = call->time_ms;
    if (at_ms <= 0) /* The time is relative to now. */
        at_ms = at_ms < -now_ms ? 0 : now_ms + at_ms;
    const struct refusals_query query = {explained->subject, explained->resource, explained->action, at_ms};
    struct explain_response head = {.epoch = call->epoch,
                                    .revision = call->revision,
                                    .time_ms = call->time_ms,
                                    .node_id = call->core->config.node_id,
                                    .subject = explained->subject};
    struct refusal *found = mem_calloc(LIMIT_REFUSALS_FOUND, sizeof *found);
    struct grant nearest;
    bool is_near = false;
    if (explained->resource.len > 0) {
        enum grant_verdict verdict = store_check(core_call_store(call), explained, call->time_ms, &nearest, &is_near);
        head.verdict = slice_str(grant_verdict_name(verdict));
        head.grant = is_near && core_call_may_see(call, &nearest) ? &nearest : NULL;
        head.valid_for_ms = verdict == GRANT_ALLOWS ? nearest.deadline_ms - call->time_ms : 0;
    }
    struct wire_writer writer = wire_writer(&call->response);
    explain_response_write(&writer, &head);
    uint32_t n = refusals_find(call->core->refusals->table, &query, found);
    for (uint32_t i = 0; i < n; i++)
        refusal_put(&writer, API_FIELD_EXPLAIN_RESPONSE_REFUSALS, &found[i]);
    free(found);
    core_call_finish(call, proto_written(&writer));
}
