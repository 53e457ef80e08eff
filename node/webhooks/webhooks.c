#include "node/webhooks/webhooks.h"

#include <curl/curl.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/sha256.h"
#include "base/wire.h"
#include "node/audit/audit.h"
#include "node/shared/metrics.h"
#include "node/webhooks/hook_body.h"
#include "node/webhooks/hook_chat.h"
#include "node/webhooks/hook_deliver.h"
#include "node/webhooks/hook_selection.h"
#include "proto/lapse/v1/audit.pb.h"
#include "proto/model.h"

/* Number of records per query. The cursor is committed after each batch. */
#define BATCH 32u
/* If there is nothing to deliver, the cursor is committed only after this many revisions. A restart rescans the
 * revisions since the last commit. */
#define IDLE_REVISIONS 10000u
/* It is also committed after this time, so that the audit log's retention does not pass the cursor of a quiet
 * webhook. */
#define IDLE_COMMIT_MS (3600 * 1000LL)
/* Number of attempts that the receiver must reject before an event is skipped. */
#define REJECTIONS_MAX 3u
/* A webhook counts as failing after this many attempts, or after any attempt for an event of this age. */
#define FAILING_ATTEMPTS 3u
#define FAILING_AGE_MS 60000
/* Time for which a skipped event is reported. */
#define SKIP_REPORTED_MS (24 * 3600 * 1000LL)
#define COMMIT_TIMEOUT_MS 5000
#define QUERY_TIMEOUT_US (60 * 1000 * 1000ll)
#define BACKOFF_MS_MIN 500
#define BACKOFF_MS_MAX 60000
/* Upper limit on the delay that a receiver may request with Retry-After. */
#define RETRY_AFTER_MS_MAX (3600 * 1000)
/* Pause between two messages to a chat. Slack accepts one message per second. The pause is longer while events are so
 * frequent that a message gives only their number. */
#define CHAT_PAUSE_MS 1000
#define CHAT_PAUSE_BUSY_MS 10000
/* A failing delivery is logged on the first attempt, and then once per this many attempts. */
#define LOG_EVERY 16u
#define STALLS_PER_LOG_LINE 120u /* At one retry per BACKOFF_MS_MIN, this is one log line per minute. */

enum hook_stage { HOOK_IDLE, HOOK_QUERYING, HOOK_DELIVERING, HOOK_COMMITTING };

struct hook {
    struct webhooks *webhooks;
    const struct core_context *context;
    const struct hook_options *options;
    struct hook_thread *thread; /* NULL until the first delivery. */
    enum hook_stage stage;
    uint64_t start; /* Start revision for a webhook without a committed cursor, or 0 if not set yet. */
    /* Revision of the newest signed head that the audit query has returned. Signed heads are not delivered. */
    uint64_t head;
    uint64_t taken;          /* This leader has delivered or skipped all revisions up to this one. */
    uint64_t batch_revision; /* Last revision that the batch covers. */
    struct buf batch;  /* The audit records to deliver: a list of TailResponse messages, each encoded as field 1. */
    size_t at;         /* Read offset in `batch`. */
    bool has_advanced; /* An event was delivered or dropped since the last commit. */
    uint32_t failures;
    uint32_t rejections; /* The failures in which the receiver has rejected the event itself. */
    /* Boot times of the last commit, and until which the last skipped event is reported. */
    int64_t committed_ms, skip_reported_until_ms;
    uint64_t skipped_revision;
    char failure[HOOK_MESSAGE_SIZE], skip_reason[HOOK_MESSAGE_SIZE]; /* Why the last attempt and that event failed. */
    uint32_t stalls;                                                 /* Consecutive failed queries and commits. */
    int64_t not_before_ms;
    /* Revision of the event being delivered, whose time is `current_ms`. For a chat message with several events, the
     * revision of the last one. */
    uint64_t current;
    int64_t current_ms;
    struct hook_digest digest;      /* Chat only: the events being collected or delivered. */
    uint64_t gather_until_revision; /* Chat only: last revision to collect, or 0 if not fixed yet. */
    int64_t quiet_until_ms;         /* Chat only: earliest time of the next message. */
    struct audit_job job;
    struct hook_delivery delivery;
    struct replica_write write;
    /* Resumes the webhook after a commit. It is a mail so that the commit's callback returns first. */
    struct mail again;
    bool comes_again;
};

struct webhooks {
    const struct core_context *context;
    struct audit *audit;
    struct hooks_config config;
    struct hook *hooks;
    struct hooks_config next; /* Replaces `config` when all webhooks are idle. */
    bool replaced;            /* `next` is set. */
    bool closing;
};

static void step_hook(struct hook *hook);

/* --- Cursor ------------------------------------------------------------------------------------------------------- */

static uint64_t get_committed_cursor(const struct hook *hook, bool *known)
{
    const struct object *object =
        store_object(context_store(hook->context), OBJECT_HOOK, slice_str(hook->options->name));
    *known = object != NULL;
    return *known ? object_hook_revision(object) : 0;
}

/* Backs off after a failure that the receiver did not cause. Logs the first failure, and then one in
 * STALLS_PER_LOG_LINE. */
static void report_stall(struct hook *hook, const char *what, const struct lapse_error *error)
{
    int64_t again_ms = clock_boot_ms() + BACKOFF_MS_MIN;
    hook->not_before_ms = again_ms > hook->not_before_ms ? again_ms : hook->not_before_ms;
    if (hook->stalls++ % STALLS_PER_LOG_LINE == 0)
        log_warn(what, LOG_STR("webhook", hook->options->name), LOG_U64("revision", hook->taken),
                 LOG_STR("error", error->message));
}

static void on_again(struct mail *mail)
{
    struct hook *hook = CONTAINER_OF(mail, struct hook, again);
    hook->comes_again = false;
    step_hook(hook);
}

static void on_committed(struct replica_write *write, const struct store_outcome *outcome)
{
    struct hook *hook = write->owner;
    hook->stage = HOOK_IDLE;
    if (outcome->error.code == LAPSE_OK) {
        hook->stalls = 0;
        /* The write may have completed synchronously. Continue by mail, so that consecutive writes do not recurse. */
        if (!hook->comes_again && !hook->context->is_closing) {
            hook->comes_again = true;
            hook->again.run = on_again;
            mailbox_post_response(hook->context->mailbox, &hook->again);
        }
        return;
    }
    hook->has_advanced = true;
    if (context_is_leader(hook->context))
        report_stall(hook, "webhook: cannot commit the delivery position", &outcome->error);
}

static bool is_configured(const struct hooks_config *config, struct slice name)
{
    for (uint32_t i = 0; i < config->n; i++)
        if (slice_equal(slice_str(config->hooks[i].name), name))
            return true;
    return false;
}

/* Returns the removed webhook with the oldest cursor if the store has no slot for another cursor, or an empty slice.
 * Until then the store keeps such cursors, so that a webhook that is added again resumes where it stopped. */
static struct slice find_replaceable_cursor(const struct webhooks *webhooks)
{
    const struct store *store = context_store(webhooks->context);
    const struct object *cursor, *oldest = NULL;
    if (store_object_at(store, OBJECT_HOOK, LIMIT_HOOKS - 1) == NULL)
        return (struct slice){0};
    for (uint32_t i = 0; (cursor = store_object_at(store, OBJECT_HOOK, i)) != NULL; i++)
        if (!is_configured(&webhooks->config, cursor->name) &&
            (oldest == NULL || object_hook_revision(cursor) < object_hook_revision(oldest)))
            oldest = cursor;
    return oldest == NULL ? (struct slice){0} : oldest->name;
}

static void commit_cursor(struct hook *hook, uint64_t revision)
{
    const struct command command = {.type = COMMAND_SET_WEBHOOK_CURSOR,
                                    .set_webhook_cursor = {.name = slice_str(hook->options->name),
                                                           .revision = revision,
                                                           .replaces = find_replaceable_cursor(hook->webhooks)}};
    hook->stage = HOOK_COMMITTING;
    hook->committed_ms = clock_boot_ms();
    hook->has_advanced = false;
    hook->write = (struct replica_write){.done = on_committed, .owner = hook, .leader_only = true};
    replica_write(hook->context->replica, &hook->write, &command, COMMIT_TIMEOUT_MS);
}

/* --- Records ------------------------------------------------------------------------------------------------------ */

/* Reads the record at `at` and advances `at`. Skips heads. */
static bool next_record(struct hook *hook, struct hook_record *record)
{
    struct wire_field message, kind;
    *record = (struct hook_record){.cluster = hook->context->cluster};
    while (hook->at < hook->batch.len && record->revision == 0) {
        struct wire_reader reader = wire_reader(slice_of(hook->batch.data + hook->at, hook->batch.len - hook->at));
        CHECK(wire_next(&reader, &message));
        hook->at = (size_t)(reader.at - hook->batch.data);
        struct wire_reader inner = wire_reader(message.bytes);
        if (!wire_next(&inner, &kind) || kind.number != lapse_v1_TailResponse_record_tag)
            continue;
        record->epoch = wire_find(kind.bytes, lapse_v1_AuditRecord_epoch_tag).value;
        record->revision = wire_find(kind.bytes, lapse_v1_AuditRecord_revision_tag).value;
        record->event = wire_find(kind.bytes, lapse_v1_AuditRecord_event_tag).bytes;
    }
    return record->revision != 0;
}

static void advance_cursor(struct hook *hook)
{
    hook->has_advanced = true;
    hook->taken = hook->taken > hook->current ? hook->taken : hook->current;
    hook->failures = hook->rejections = 0;
    hook->not_before_ms = 0;
    if (hook_is_chat(hook->options)) {
        bool busy = hook->digest.n > hook->digest.n_notes;
        hook->quiet_until_ms = clock_boot_ms() + (busy ? CHAT_PAUSE_BUSY_MS : CHAT_PAUSE_MS);
        hook_digest_clear(&hook->digest);
        hook->gather_until_revision = 0;
    }
}

/* Returns the number of events in the current delivery. */
static uint32_t count_in_flight(const struct hook *hook)
{
    return hook_is_chat(hook->options) ? hook->digest.n : 1;
}

/* Records that `n` events up to this revision will not be delivered. */
static void record_skip(struct hook *hook, uint32_t n, uint64_t revision, const char *reason)
{
    metric_add(METRIC_WEBHOOK_DROPPED, n);
    hook->skip_reported_until_ms = clock_boot_ms() + SKIP_REPORTED_MS;
    hook->skipped_revision = revision;
    (void)snprintf(hook->skip_reason, sizeof hook->skip_reason, "%s", reason);
}

static void report_dropped(struct hook *hook, uint32_t n)
{
    record_skip(hook, n, hook->current, hook->delivery.message);
    log_error("webhook: dropped an event; it is still in the audit log", LOG_STR("webhook", hook->options->name),
              LOG_U64("revision", hook->current), LOG_STR("error", hook->delivery.message));
}

static void drop_delivery(struct hook *hook)
{
    report_dropped(hook, count_in_flight(hook));
    advance_cursor(hook);
}

static void schedule_retry(struct hook *hook)
{
    int64_t wait_ms = BACKOFF_MS_MIN;
    for (uint32_t i = 0; i < hook->failures && wait_ms < BACKOFF_MS_MAX; i++)
        wait_ms *= 2;
    wait_ms = wait_ms > BACKOFF_MS_MAX ? BACKOFF_MS_MAX : wait_ms;
    /* Add jitter, so that the webhooks of a recovered receiver do not all retry at once. */
    wait_ms -= (int64_t)(hook->current * 7919 % (uint64_t)(wait_ms / 4));
    int64_t requested_ms = hook->delivery.retry_after_ms;
    requested_ms = requested_ms > RETRY_AFTER_MS_MAX ? RETRY_AFTER_MS_MAX : requested_ms;
    hook->not_before_ms = clock_boot_ms() + (requested_ms > wait_ms ? requested_ms : wait_ms);
    /* Events that arrive meanwhile are added to a chat message, unless they might be skipped with it. */
    if (hook->rejections == 0)
        hook->gather_until_revision = 0;
    memcpy(hook->failure, hook->delivery.message, sizeof hook->failure);
    metric_add(METRIC_WEBHOOK_FAILED, 1);
    if (hook->failures++ % LOG_EVERY == 0)
        log_warn("webhook: delivery failed; will retry", LOG_STR("webhook", hook->options->name),
                 LOG_U64("revision", hook->current), LOG_STR("error", hook->delivery.message));
}

/* Returns true if the status concerns the event itself. After any other failure, the next event would fail too. */
static bool is_rejection(long status)
{
    return status == 400 || status == 413 || status == 422;
}

static bool must_give_up(const struct hook *hook)
{
    const int64_t give_up_ms = hook->options->give_up_ms;
    return hook->rejections >= REJECTIONS_MAX ||
           (give_up_ms != 0 && context_time_ms(hook->context) - hook->current_ms > give_up_ms);
}

static void on_delivered(struct mail *mail)
{
    struct hook *hook = CONTAINER_OF(mail, struct hook, delivery.mail);
    hook->stage = HOOK_IDLE;
    hook->rejections += is_rejection(hook->delivery.status);
    if (hook->delivery.taken) {
        metric_add(METRIC_WEBHOOK_DELIVERED, count_in_flight(hook));
        advance_cursor(hook);
    } else if (must_give_up(hook)) {
        drop_delivery(hook);
    } else {
        schedule_retry(hook);
    }
    step_hook(hook);
}

static void start_delivery(struct hook *hook)
{
    if (hook->thread == NULL)
        hook->thread = hook_thread_start(hook->options, hook->context->mailbox);
    hook->delivery.mail.run = on_delivered;
    hook->stage = HOOK_DELIVERING;
    if (hook->thread != NULL) {
        hook_deliver(hook->thread, &hook->delivery);
        return;
    }
    hook->delivery.taken = false;
    hook->delivery.status = hook->delivery.retry_after_ms = 0;
    (void)snprintf(hook->delivery.message, sizeof hook->delivery.message, "cannot start a thread for the delivery");
    mailbox_post_response(hook->context->mailbox, &hook->delivery.mail);
}

static const char unreadable[] = "cannot format the audit record: it is damaged or was written by another version";

/* Returns whether the webhook still has to receive the record. */
static bool is_wanted(const struct hook *hook, const struct hook_record *record)
{
    return record->revision > hook->taken && hook_selects(hook->options, context_store(hook->context), record->event);
}

/* Starts the delivery of a record. Returns false if the record is skipped. */
static bool deliver_record(struct hook *hook, const struct hook_record *record)
{
    hook->current = record->revision;
    hook->current_ms = (int64_t)wire_find(record->event, FIELD_EVENT_TIME_MS).value;
    switch (
        hook_body_make(hook->options, record, clock_wall_ms() / 1000, &hook->delivery.headers, &hook->delivery.body)) {
    case HOOK_BODY_READY:
        start_delivery(hook);
        return true;
    case HOOK_BODY_NOTHING:
        return false;
    case HOOK_BODY_IMPOSSIBLE:
        break;
    }
    (void)snprintf(hook->delivery.message, sizeof hook->delivery.message, "%s", unreadable);
    drop_delivery(hook);
    return false;
}

/* Starts the next delivery of the batch, and returns whether there was one. A retry builds the message again, with the
 * time of the new attempt. */
static bool deliver_next(struct hook *hook)
{
    struct hook_record record;
    size_t before = hook->at;
    while (next_record(hook, &record)) {
        if (is_wanted(hook, &record) && deliver_record(hook, &record)) {
            hook->at = before;
            return true;
        }
        hook->taken = record.revision > hook->taken ? record.revision : hook->taken;
        before = hook->at;
    }
    return false;
}

static void add_to_digest(struct hook *hook, const struct hook_record *record)
{
    hook->current = record->revision;
    hook->current_ms = (int64_t)wire_find(record->event, FIELD_EVENT_TIME_MS).value;
    if (hook_digest_add(&hook->digest, hook->options, record->event))
        return;
    (void)snprintf(hook->delivery.message, sizeof hook->delivery.message, "%s", unreadable);
    report_dropped(hook, 1);
}

/* Delivers all events up to now in one chat message. Returns whether a delivery was started. */
static bool deliver_digest(struct hook *hook)
{
    struct hook_record record;
    /* A message ends with the last event of a command, so that it never shows only a part of a bundle. */
    if (hook->gather_until_revision != 0 && hook->batch_revision > hook->gather_until_revision)
        hook->batch_revision = hook->gather_until_revision;
    while (next_record(hook, &record))
        if (record.revision <= hook->batch_revision && is_wanted(hook, &record))
            add_to_digest(hook, &record);
    if (hook->digest.n == 0)
        return false;
    if (hook->gather_until_revision == 0)
        hook->gather_until_revision = store_revision(context_store(hook->context));
    if (hook->batch_revision < hook->gather_until_revision)
        return false;
    hook_digest_write(&hook->digest, hook->options, &hook->delivery.headers, &hook->delivery.body);
    start_delivery(hook);
    return true;
}

/* --- Database ----------------------------------------------------------------------------------------------------- */

static void on_core_response(struct mail *mail)
{
    struct hook *hook = CONTAINER_OF(mail, struct hook, job.mail);
    hook->stage = HOOK_IDLE;
    hook->head = hook->job.head_seen;
    buf_clear(&hook->batch);
    hook->at = 0;
    if (hook->job.error.code == LAPSE_OK) {
        CHECK(lapse_is_ok(buf_append(&hook->batch, hook->job.response.data, hook->job.response.len)));
        hook->batch_revision = hook->job.revision;
        hook->stalls = 0;
    } else if (hook->job.error.code == LAPSE_OUT_OF_RANGE || hook->job.error.code == LAPSE_DATA_LOSS) {
        log_error("webhook: skipping undelivered events that the audit database no longer retains",
                  LOG_STR("webhook", hook->options->name), LOG_U64("first", hook->job.cursor),
                  LOG_U64("last", hook->job.revision));
        record_skip(hook, 1, hook->job.revision, "the audit log no longer has the events");
        hook->batch_revision = hook->job.revision;
    } else {
        /* A timeout without new events is normal. A database that lags or lacks records is reported. */
        bool lacks = store_revision(context_store(hook->context)) >= hook->job.cursor;
        hook->not_before_ms = clock_boot_ms() + BACKOFF_MS_MIN;
        if (lacks && context_is_leader(hook->context) && hook->job.error.code != LAPSE_CANCELLED &&
            !hook->context->is_closing)
            report_stall(hook, "webhook: waiting for the audit database", &hook->job.error);
    }
    audit_job_clear(&hook->job);
    step_hook(hook);
}

static void query_database(struct hook *hook)
{
    struct lapse_error error;
    audit_job_init(&hook->job, AUDIT_TAIL);
    hook->job.mail.run = on_core_response;
    hook->job.reply_to = hook->context->mailbox;
    hook->job.filter.types = hook->options->types;
    hook->job.cursor = hook->taken + 1;
    hook->job.head_seen = hook->head;
    hook->job.page = BATCH;
    hook->job.deadline_us = clock_boot_us() + QUERY_TIMEOUT_US;
    hook->batch_revision = hook->taken;
    if (audit_submit(hook->webhooks->audit, &hook->job)) {
        hook->stage = HOOK_QUERYING;
        return;
    }
    audit_job_clear(&hook->job);
    (void)lapse_fail(&error, LAPSE_RESOURCE_EXHAUSTED, "too many audit queries are queued");
    report_stall(hook, "webhook: waiting for the audit database", &error);
}

/* --- State machine ------------------------------------------------------------------------------------------------ */

static void reset_hook(struct hook *hook)
{
    if (hook->stage == HOOK_QUERYING)
        audit_abandon(hook->webhooks->audit, &hook->job);
    buf_clear(&hook->batch);
    hook->at = 0;
    hook->taken = hook->batch_revision = hook->start = 0;
    hook_digest_clear(&hook->digest);
    hook->gather_until_revision = 0;
    hook->has_advanced = false;
    hook->failures = hook->rejections = 0;
}

/* Commits the cursor if necessary, or queries the next batch. Events that are collected for a chat message (`digest`)
 * count as neither delivered nor skipped until it is sent. */
static void finish_batch(struct hook *hook)
{
    bool known = false;
    uint64_t done = get_committed_cursor(hook, &known);
    hook->taken = hook->taken > hook->batch_revision ? hook->taken : hook->batch_revision;
    if (!known) {
        commit_cursor(hook, hook->start);
    } else if (hook->digest.n == 0 && hook->taken > done &&
               (hook->has_advanced || hook->taken - done > IDLE_REVISIONS ||
                clock_boot_ms() - hook->committed_ms > IDLE_COMMIT_MS)) {
        commit_cursor(hook, hook->taken);
    } else if (clock_boot_ms() >= hook->quiet_until_ms) {
        hook->taken = hook->taken > done ? hook->taken : done;
        query_database(hook);
    }
}

/* Commits the cursor, so that the next leader does not resend events that the receiver has accepted. */
static void commit_delivered(struct hook *hook)
{
    bool known = false;
    uint64_t done = get_committed_cursor(hook, &known);
    if (known && hook->has_advanced && hook->taken > done)
        commit_cursor(hook, hook->taken);
}

static void step_hook(struct hook *hook)
{
    if (hook->context->is_closing || hook->webhooks->closing)
        return;
    if (hook->webhooks->replaced) {
        /* A new configuration is waiting for this webhook to become idle. A delivery in progress may complete. */
        if (hook->stage == HOOK_QUERYING)
            audit_abandon(hook->webhooks->audit, &hook->job);
        else if (hook->stage == HOOK_IDLE && context_is_leader(hook->context))
            commit_delivered(hook);
        return;
    }
    /* A restored cluster must send no events until an operator opens it, because the restore may be only a
     * rehearsal. */
    if (!context_is_leader(hook->context) || store_is_closed(context_store(hook->context))) {
        reset_hook(hook);
        return;
    }
    if (hook->start == 0)
        hook->start = store_revision(context_store(hook->context));
    if (hook->stage != HOOK_IDLE)
        return;
    if (clock_boot_ms() < hook->not_before_ms) {
        if (hook->failures > 0) /* The receiver is unavailable. */
            commit_delivered(hook);
        return;
    }
    if (!(hook_is_chat(hook->options) ? deliver_digest(hook) : deliver_next(hook)))
        finish_batch(hook);
}

/* --- Lifecycle ---------------------------------------------------------------------------------------------------- */

/* Takes ownership of the configuration. */
static void create_hooks(struct webhooks *webhooks, const struct hooks_config *config)
{
    webhooks->config = *config;
    webhooks->hooks = mem_calloc(config->n + 1, sizeof webhooks->hooks[0]);
    for (uint32_t i = 0; i < config->n; i++) {
        struct hook *hook = &webhooks->hooks[i];
        hook->webhooks = webhooks;
        hook->context = webhooks->context;
        hook->options = &config->hooks[i];
        hook->committed_ms = clock_boot_ms();
        buf_init(&hook->batch, LIMIT_MESSAGE_OUT);
        buf_init(&hook->delivery.headers, LIMIT_HEADER_BYTES);
        buf_init(&hook->delivery.body, LIMIT_MESSAGE_OUT);
    }
}

static void stop_threads(struct webhooks *webhooks)
{
    for (uint32_t i = 0; i < webhooks->config.n; i++)
        hook_thread_break_off(webhooks->hooks[i].thread);
    for (uint32_t i = 0; i < webhooks->config.n; i++) {
        hook_thread_stop(webhooks->hooks[i].thread);
        webhooks->hooks[i].thread = NULL;
    }
}

static void free_hooks(struct webhooks *webhooks)
{
    stop_threads(webhooks);
    for (uint32_t i = 0; i < webhooks->config.n; i++) {
        hook_digest_clear(&webhooks->hooks[i].digest);
        buf_free(&webhooks->hooks[i].batch);
        buf_free(&webhooks->hooks[i].delivery.headers);
        buf_free(&webhooks->hooks[i].delivery.body);
    }
    hooks_config_free(&webhooks->config);
    free(webhooks->hooks);
}

static lapse_result read_config(const struct core_context *context, struct hooks_config *config,
                                struct lapse_error *error)
{
    return context->config.webhooks[0] == '\0' ? lapse_ok()
                                               : hooks_config_read(context->config.webhooks, config, error);
}

lapse_result webhooks_open(const struct core_context *context, struct audit *audit, struct webhooks **webhooks,
                           struct lapse_error *error)
{
    struct hooks_config config = {0};
    lapse_result result = read_config(context, &config, error);
    if (!lapse_is_ok(result))
        return result;
    /* This must run once, before any delivery thread exists. */
    CHECK(curl_global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK);
    *webhooks = mem_calloc(1, sizeof **webhooks);
    **webhooks = (struct webhooks){.context = context, .audit = audit};
    create_hooks(*webhooks, &config);
    return lapse_ok();
}

void webhooks_reload(struct webhooks *webhooks)
{
    struct hooks_config next = {0};
    struct lapse_error error;
    if (!lapse_is_ok(read_config(webhooks->context, &next, &error))) {
        log_error("webhooks not reloaded; keeping the previous configuration", LOG_STR("error", error.message));
        return;
    }
    hooks_config_free(&webhooks->next);
    webhooks->next = next;
    webhooks->replaced = true;
}

static void replace_when_idle(struct webhooks *webhooks)
{
    for (uint32_t i = 0; i < webhooks->config.n; i++)
        if (webhooks->hooks[i].stage != HOOK_IDLE || webhooks->hooks[i].comes_again)
            return;
    const struct hooks_config next = webhooks->next;
    free_hooks(webhooks);
    *webhooks = (struct webhooks){.context = webhooks->context, .audit = webhooks->audit};
    create_hooks(webhooks, &next);
}

struct webhook_set webhooks_describe(const struct webhooks *webhooks)
{
    struct webhook_set set = {.is_known = true, .n = webhooks->config.n};
    CHECK(set.n <= LIMIT_HOOKS);
    for (uint32_t i = 0; i < set.n; i++) {
        const struct slice name = slice_str(webhooks->config.hooks[i].name);
        uint8_t digest[SHA256_BYTES];
        sha256_of(&name, 1, digest);
        for (size_t k = 0; k < sizeof set.name_hashes[i]; k++)
            set.name_hashes[i] = set.name_hashes[i] << 8 | digest[k];
    }
    return set;
}

void webhooks_housekeep(struct webhooks *webhooks)
{
    int64_t installed = 0;
    for (uint32_t i = 0; i < webhooks->config.n; i++) {
        bool known = false;
        step_hook(&webhooks->hooks[i]);
        (void)get_committed_cursor(&webhooks->hooks[i], &known);
        installed += known;
    }
    metric_set(METRIC_WEBHOOKS, installed);
    if (webhooks->replaced && !webhooks->context->is_closing)
        replace_when_idle(webhooks);
}

bool webhooks_get_state(const struct webhooks *webhooks, uint32_t i, struct webhook_state *state)
{
    if (i >= webhooks->config.n)
        return false;
    const struct hook *hook = &webhooks->hooks[i];
    const int64_t age_ms = context_time_ms(hook->context) - hook->current_ms;
    const bool is_failing = hook->failures >= FAILING_ATTEMPTS || (hook->failures > 0 && age_ms >= FAILING_AGE_MS);
    *state =
        (struct webhook_state){.name = hook->options->name,
                               .failure = is_failing ? hook->failure : NULL,
                               .waiting_ms = age_ms,
                               .skip_reason = clock_boot_ms() < hook->skip_reported_until_ms ? hook->skip_reason : NULL,
                               .skipped_revision = hook->skipped_revision};
    return true;
}

void webhooks_close(struct webhooks *webhooks)
{
    webhooks->closing = true;
    stop_threads(webhooks);
}

void webhooks_free(struct webhooks *webhooks)
{
    free_hooks(webhooks);
    hooks_config_free(&webhooks->next);
    free(webhooks);
}
