#include "node/calls/denials.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "node/calls/steps.h"
#include "node/context/context.h"
#include "node/limits.h"
#include "node/shared/metrics.h"
#include "node/shared/side_file.h"

#define FILE_NAME "refusals"
#define FILE_BYTES_MAX ((size_t)LIMIT_REFUSALS * (LIMIT_REFUSAL_BYTES + 64))
#define SAVE_PAUSE_MS 10000
#define DAY_MS (24LL * 3600 * 1000)

struct denials {
    const struct core_context *context;
    struct denial_table *table; /* NULL once closed. */
    bool changed;               /* The table has changed since it was last saved. */
    int64_t save_ms;
    struct side_file file;
};

/* --- File --------------------------------------------------------------------------------------------------------- */

static void save_refusals(struct denials *denials)
{
    buf_clear(&denials->file.image);
    CHECK(lapse_is_ok(denial_table_save(denials->table, &denials->file.image))); /* FILE_BYTES_MAX fits a full table. */
    denials->changed = false;
    side_file_write(&denials->file);
}

struct denials *denials_open(const struct core_context *context)
{
    struct denials *denials = mem_calloc(1, sizeof *denials);
    struct lapse_error error;
    denials->context = context;
    denials->table = denial_table_new(LIMIT_REFUSALS);
    side_file_open(&denials->file, context->disk, FILE_NAME, FILE_BYTES_MAX);
    lapse_result result = side_file_read(&denials->file, &error);
    if (result.code != LAPSE_NOT_FOUND && result.code != LAPSE_DATA_LOSS &&
        (!lapse_is_ok(result) || !denial_table_load(denials->table, buf_slice(&denials->file.image))))
        log_warn("skipping stored refusals that cannot be read", LOG_STR("file", FILE_NAME));
    return denials;
}

void denials_close(struct denials *denials)
{
    if (denials == NULL)
        return;
    side_file_wait(&denials->file);
    if (denials->changed)
        save_refusals(denials);
    side_file_close(&denials->file);
    denial_table_free(denials->table);
    denials->table = NULL;
}

void denials_free(struct denials *denials)
{
    free(denials);
}

const struct denial_table *denials_get_table(const struct denials *denials)
{
    return denials->table;
}

void denials_housekeep(struct denials *denials)
{
    int64_t now_ms = clock_boot_ms(), time_ms = context_time_ms(denials->context);
    metric_set(METRIC_REFUSALS_KEPT, denial_table_rows(denials->table));
    if (now_ms < denials->save_ms || !side_file_is_free(&denials->file))
        return;
    denials->save_ms = now_ms + SAVE_PAUSE_MS;
    if (time_ms > 0)
        denial_table_forget(denials->table, time_ms - (int64_t)denials->context->config.refusals_keep_days * DAY_MS);
    if (denials->changed && !log_is_low_on_space(denials->context->log))
        save_refusals(denials);
}

/* --- Counting ----------------------------------------------------------------------------------------------------- */

static void count_refusal(struct denials *denials, const struct refusal *refusal)
{
    denial_table_count(denials->table, refusal);
    denials->changed = true;
}

/* Returns the method's short name, such as "Request" for "/lapse.v1.Grants/Request". */
static struct slice name_of(const struct core_call *call)
{
    const char *last = call->method == NULL ? NULL : strrchr(call->method, '/');
    return slice_str(last == NULL ? "" : last + 1);
}

static struct refusal refusal_to(const struct core_call *call)
{
    int64_t now_ms = context_time_ms(call->context);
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

static void count_request(struct denials *denials, struct refusal *refusal, const struct grant *terms)
{
    metric_add(METRIC_REFUSED_REQUESTS, 1);
    refusal->subject = terms->subject;
    refusal->resource = terms->resource;
    for (uint32_t i = 0; i < terms->n_actions; i++) {
        refusal->action = terms->actions[i];
        count_refusal(denials, refusal);
    }
    if (terms->n_actions == 0) /* An extension uses the actions of its grant. */
        count_refusal(denials, refusal);
}

void denials_count_call(struct denials *denials, struct core_call *call)
{
    struct command command = {0};
    enum lapse_code code = call->error.code;
    if (denials->table == NULL || !refuses_requests(code))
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
        count_request(denials, &refusal, &command.request.terms);
    } else {
        metric_add(METRIC_REFUSED_CALLS, 1);
        count_refusal(denials, &refusal);
    }
}

void denials_count_check(struct denials *denials, struct core_call *call, enum grant_verdict verdict,
                         const struct grant *nearest)
{
    char id[GRANT_ID_TEXT_SIZE] = "";
    struct refusal refusal = refusal_to(call);
    if (denials->table == NULL)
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
    count_refusal(denials, &refusal);
}

struct reported_refusal {
    struct mail mail;
    struct denials *denials;
    uint32_t len;
    uint8_t bytes[];
};

/* Counts a reported refusal. Its times are clamped, because a point's clock may be ahead of cluster time. */
static void run_reported_refusal(struct mail *mail)
{
    struct reported_refusal *reported_refusal = CONTAINER_OF(mail, struct reported_refusal, mail);
    struct refusal refusal = {0};
    int64_t now_ms = context_time_ms(reported_refusal->denials->context);
    CHECK(refusal_read(slice_of(reported_refusal->bytes, reported_refusal->len), &refusal));
    if (refusal.last_ms == 0 || refusal.last_ms > now_ms)
        refusal.last_ms = now_ms;
    if (refusal.first_ms == 0 || refusal.first_ms > refusal.last_ms)
        refusal.first_ms = refusal.last_ms;
    if (reported_refusal->denials->table != NULL) {
        metric_add(refusal.point.len > 0 ? METRIC_REFUSED_AT_POINTS : METRIC_REFUSED_CALLS, (int64_t)refusal.count);
        count_refusal(reported_refusal->denials, &refusal);
    }
    free(reported_refusal);
}

void denials_report(struct denials *denials, const struct refusal *refusal)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_REFUSAL_BYTES);
    struct wire_writer writer = wire_writer(&bytes);
    refusal_write(&writer, refusal);
    CHECK(!writer.failed);
    struct reported_refusal *reported_refusal = mem_alloc(sizeof *reported_refusal + bytes.len);
    *reported_refusal =
        (struct reported_refusal){.mail.run = run_reported_refusal, .denials = denials, .len = (uint32_t)bytes.len};
    memcpy(reported_refusal->bytes, bytes.data, bytes.len);
    buf_free(&bytes);
    if (!mailbox_post(denials->context->mailbox, &reported_refusal->mail))
        free(reported_refusal);
}

void denials_report_call(struct denials *denials, const struct core_call *rejected, const char *message)
{
    struct refusal refusal = refusal_to(rejected);
    refusal.reason = slice_str(lapse_code_name(LAPSE_PERMISSION_DENIED));
    refusal.message = slice_str(message);
    denials_report(denials, &refusal);
}
