#include "node/calls/denials.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "node/calls/steps.h"
#include "node/context/context.h"
#include "node/limits.h"
#include "node/shared/metrics.h"
#include "node/shared/side_file.h"
#include "proto/command/levels.h"
#include "proto/model.h"

#define FILE_NAME "refusals"
#define FILE_BYTES_MAX                                                                                                 \
    ((size_t)LIMIT_REFUSALS * DENIAL_ROW_BYTES_MAX + (size_t)LIMIT_DENIAL_COVERAGES * DENIAL_COVERAGE_BYTES_MAX)
#define PROGRESS_REQUEST_MS 2000 /* How long one call makes the pongs request DenialProgress. */
#define SAVE_PAUSE_MS 10000
#define DAY_MS (24LL * 3600 * 1000)

struct denials {
    const struct core_context *context;
    struct denial_table *table; /* NULL once closed. */
    struct denial_coverage *coverage;
    _Atomic(int64_t) progress_requested_ms; /* The local time until which pongs request DenialProgress. */
    bool has_progress;                      /* The coverage has advanced since it was last saved. */
    bool changed;                           /* The table has changed since it was last saved. */
    uint32_t level; /* The cluster's feature level, or that of the loaded file if it is higher. */
    int64_t save_ms;
    struct side_file file;
};

/* --- File --------------------------------------------------------------------------------------------------------- */

static void save_refusals(struct denials *denials)
{
    buf_clear(&denials->file.image);
    /* Below level 7, the node can still be rolled back to a release that reads only plain refusals. */
    const bool is_plain = denials->level < LEVEL_SEVENTH;
    struct wire_writer writer = wire_writer(&denials->file.image);
    denial_table_save(denials->table, is_plain, &writer);
    if (!is_plain)
        (void)denial_coverage_list(denials->coverage, 0, UINT32_MAX, &writer);
    CHECK(!writer.failed); /* FILE_BYTES_MAX fits full tables. */
    denials->changed = denials->has_progress = false;
    side_file_write(&denials->file);
}

/* Returns false if the file is truncated or malformed. The items that precede the defect are still loaded. */
static bool load_file(struct denials *denials)
{
    struct wire_reader reader = wire_reader(buf_slice(&denials->file.image));
    struct wire_field field;
    while (wire_next(&reader, &field)) {
        struct denial_progress progress = {0};
        if (field.number != API_FIELD_EXPLAIN_RESPONSE_REFUSALS)
            denials->level = LEVEL_SEVENTH;
        if (field.number == API_FIELD_LIST_DENIALS_RESPONSE_PROGRESS && field.type == WIRE_BYTES &&
            denial_progress_read(field.bytes, &progress))
            (void)denial_coverage_add(denials->coverage, &progress);
        else if (!denial_table_load(denials->table, &field))
            return false;
    }
    return !reader.failed;
}

static void update_level(struct denials *denials)
{
    denials->level = max_u32(denials->level, store_level(context_store(denials->context)));
}

struct denials *denials_open(const struct core_context *context)
{
    struct denials *denials = mem_calloc(1, sizeof *denials);
    struct lapse_error error;
    denials->context = context;
    denials->table = denial_table_new(LIMIT_REFUSALS);
    denials->coverage = denial_coverage_new(LIMIT_DENIAL_COVERAGES);
    side_file_open(&denials->file, context->disk, FILE_NAME, FILE_BYTES_MAX);
    lapse_result result = side_file_read(&denials->file, &error);
    if (result.code != LAPSE_NOT_FOUND && result.code != LAPSE_DATA_LOSS &&
        (!lapse_is_ok(result) || !load_file(denials)))
        log_warn("skipping stored refusals that cannot be read", LOG_STR("file", FILE_NAME));
    return denials;
}

void denials_close(struct denials *denials)
{
    if (denials == NULL)
        return;
    side_file_wait(&denials->file);
    if (denials->changed || denials->has_progress)
        save_refusals(denials);
    side_file_close(&denials->file);
    denial_table_free(denials->table);
    denials->table = NULL;
    denial_coverage_free(denials->coverage);
    denials->coverage = NULL;
}

void denials_free(struct denials *denials)
{
    free(denials);
}

const struct denial_table *denials_get_table(const struct denials *denials)
{
    return denials->table;
}

const struct denial_coverage *denials_get_coverage(const struct denials *denials)
{
    return denials->coverage;
}

int64_t denials_retained_since_ms(const struct denials *denials)
{
    return max_i64(context_time_ms(denials->context) - (int64_t)denials->context->config.refusals_keep_days * DAY_MS,
                   0);
}

void denials_housekeep(struct denials *denials)
{
    int64_t now_ms = clock_boot_ms();
    update_level(denials);
    metric_set(METRIC_REFUSALS_KEPT, denial_table_rows(denials->table));
    if (now_ms < denials->save_ms || !side_file_is_free(&denials->file))
        return;
    denials->save_ms = now_ms + SAVE_PAUSE_MS;
    denial_table_forget(denials->table, denials_retained_since_ms(denials));
    denial_coverage_forget(denials->coverage, denials_retained_since_ms(denials));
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
    refusal->subject = terms->subject;
    refusal->resource = terms->resource;
    for (uint32_t i = 0; i < terms->n_actions; i++) {
        refusal->action = terms->actions[i];
        count_refusal(denials, refusal);
    }
    if (terms->n_actions == 0) /* An extension uses the actions of its grant. */
        count_refusal(denials, refusal);
}

/* Counts a refused request for each of its resources, because none of them was granted. */
static void count_members(struct denials *denials, struct refusal *refusal, struct command_request *request)
{
    struct request_items more = {0};
    count_request(denials, refusal, &request->terms);
    if (!grant_id_is_zero(request->terms.extends) || !request_items_read(request->more, &more))
        return;
    for (uint32_t i = 0; i < more.n_items; i++) {
        request_item_apply(&more.items[i], &request->terms);
        count_request(denials, refusal, &request->terms);
    }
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
        metric_add(METRIC_REFUSED_REQUESTS, 1);
        count_members(denials, &refusal, &command.request);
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
        if (!refusal.observed && !refusal.terminated)
            metric_add(refusal.point.len > 0 ? METRIC_REFUSED_AT_POINTS : METRIC_REFUSED_CALLS, (int64_t)refusal.count);
        count_refusal(reported_refusal->denials, &refusal);
    }
    free(reported_refusal);
}

bool denials_report(struct denials *denials, const struct refusal *refusal)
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
    const bool is_posted = mailbox_post(denials->context->mailbox, &reported_refusal->mail);
    if (!is_posted)
        free(reported_refusal);
    return is_posted;
}

void denials_report_call(struct denials *denials, const struct core_call *rejected, const char *message)
{
    struct refusal refusal = refusal_to(rejected);
    refusal.reason = slice_str(lapse_code_name(LAPSE_PERMISSION_DENIED));
    refusal.message = slice_str(message);
    (void)denials_report(denials, &refusal);
}

/* --- Progress ----------------------------------------------------------------------------------------------------- */

struct reported_progress {
    struct mail mail;
    struct denials *denials;
    struct denial_progress progress;
    char point[LIMIT_POINT_ID + 1];
};

/* An idle point's progress causes no save, because its next report restores what a crash has lost. */
static void run_reported_progress(struct mail *mail)
{
    struct reported_progress *reported = CONTAINER_OF(mail, struct reported_progress, mail);
    struct denials *denials = reported->denials;
    if (denials->coverage != NULL) {
        update_level(denials);
        reported->progress.through_ms = min_i64(reported->progress.through_ms, context_time_ms(denials->context));
        denials->changed |= denial_coverage_add(denials->coverage, &reported->progress);
        denials->has_progress = true;
    }
    free(reported);
}

void denials_report_progress(struct denials *denials, const struct denial_progress *progress)
{
    struct reported_progress *reported = mem_alloc(sizeof *reported);
    *reported =
        (struct reported_progress){.mail.run = run_reported_progress, .denials = denials, .progress = *progress};
    CHECK(slice_to_cstr(progress->point, reported->point, sizeof reported->point));
    reported->progress.point = slice_str(reported->point);
    if (!mailbox_post(denials->context->mailbox, &reported->mail))
        free(reported);
}

void denials_request_progress(struct denials *denials)
{
    denials->progress_requested_ms = clock_boot_ms() + PROGRESS_REQUEST_MS;
}

bool denials_is_progress_requested(const struct denials *denials)
{
    return clock_boot_ms() < denials->progress_requested_ms;
}
