/* Applies commands: the steps that all commands share.
 *
 *   store_apply: clock -> syntax and limits -> retry? -> permission -> handler -> remember outcome
 *
 * command_table.c names each command's validation, permitted callers and handler.
 *
 * Only commands that took effect are remembered under their idempotency key. A rejected command has changed nothing, so
 * a retry may succeed once the cause is gone. The only change that a rejected command can make is that a task records
 * the refusal of one of its requests (tasks.h).
 *
 * store_would_change() follows the same path, and stops after the last check (apply_acts). */
#include "store/operations/apply.h"

#include "base/check.h"
#include "proto/command/command_internal.h"
#include "store/changes/barrier_storage.h"
#include "store/cluster/cluster_time.h"
#include "store/cluster/epochs.h"
#include "store/grants/retention.h"
#include "store/identity/certificate_names.h"
#include "store/lookup/login_lookup.h"
#include "store/lookup/permissions.h"
#include "store/operations/command_validate.h"
#include "store/operations/waiting.h"

/* The amount of deferred cleanup (of memory kept for snapshots, and of expired data) that each command performs. Each
 * amount is small, but greater than the garbage that one command creates. */
#define STRINGS_PER_APPLY 32u
#define SLABS_PER_APPLY 16u
#define KEYS_PER_APPLY 8u
#define BARRIERS_PER_APPLY 8u
#define BLOCKS_PER_APPLY 4u
#define SESSIONS_PER_APPLY 64u

/* Returns true if the command's names were canonicalized with a different list of local domains than the store has
 * now. */
static bool has_stale_domains(const struct apply *apply)
{
    return apply->command->principal.len > 0 &&
           apply->command->domains_revision != apply->store->local_domain_set.revision;
}

lapse_result command_dispatch(struct apply *apply)
{
    const struct command_spec *spec = apply->spec = command_spec_of(apply->command->type);
    if (apply->store->epoch == 0 && (spec->flags & CMD_BEFORE_INIT) == 0)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION, "this cluster is not initialised yet");
    if (has_stale_domains(apply))
        return lapse_fail(apply_error(apply), LAPSE_UNAVAILABLE, LOCAL_DOMAINS_CHANGED);
    lapse_result result = epochs_permit(apply);
    if (lapse_is_ok(result))
        result = logins_permit(apply);
    if (lapse_is_ok(result) && !spec->callers.is_checked_by_handler)
        result = apply_permit(apply, 0);
    if (lapse_is_ok(result))
        result = spec->apply(apply);
    if (apply->arrived != 0)
        waiting_resume(apply);
    return result;
}

/* Returns the revision that a handler has set, or otherwise that of the last event. */
static uint64_t outcome_revision(const struct apply *apply)
{
    return apply->outcome->revision != 0 ? apply->outcome->revision : apply->store->revision;
}

/* Runs the command, unless it is a retry of a command whose outcome is remembered under the same request key. */
static lapse_result apply_once(struct apply *apply, struct command_paths *paths)
{
    struct store *store = apply->store;
    const struct command *command = apply->command;
    struct store_outcome *outcome = apply->outcome;
    if (request_key_is_zero(&command->key))
        return command_dispatch(apply);

    const uint32_t content = command_content_hash(command);
    slot_paths_step(paths);
    const struct key_entry *earlier = keys_find(&store->keys, &command->key, apply->now_ms);
    if (earlier != NULL && earlier->content != content) {
        /* The hashes may differ only because the local domains have changed, so this may still be a retry. */
        if (has_stale_domains(apply))
            return lapse_fail(apply_error(apply), LAPSE_UNAVAILABLE, LOCAL_DOMAINS_CHANGED);
        return lapse_fail(apply_error(apply), LAPSE_ALREADY_EXISTS,
                          "this request_id was already used for a different command; choose a new one");
    }
    if (earlier != NULL) {
        outcome->repeated = true;
        outcome->grant = earlier->grant;
        outcome->revision = u48_get(earlier->revision);
        outcome->time_ms = (int64_t)u48_get(earlier->time_ms);
        return lapse_ok();
    }

    lapse_result result = command_dispatch(apply);
    /* Without an event there is no revision to remember, and a retry has no further effect. */
    const bool is_silent = (apply->spec->flags & CMD_KEY_NEEDS_EVENT) != 0 && outcome->n_events == 0;
    if (!apply_acts(apply, result) || outcome->repeated || is_silent)
        return result;
    const struct key_entry entry = {
        .key = command->key,
        .grant = outcome->grant,
        .content = content,
        .time_ms = u48_of((uint64_t)apply->now_ms),
        .revision = u48_of(outcome_revision(apply)),
    };
    keys_evict(&store->keys, 1, 0, apply->now_ms, &store->digest);
    keys_append(&store->keys, &entry, &store->digest);
    return result;
}

static int64_t advance_clock(struct store *store, int64_t time_ms)
{
    if (time_ms > CLUSTER_TIME_MS_MAX)
        time_ms = CLUSTER_TIME_MS_MAX;
    if (time_ms > store->time_ms)
        store->time_ms = time_ms;
    return store->time_ms;
}

static lapse_result run_command(struct apply *apply)
{
    struct command_paths paths;
    struct store_outcome *outcome = apply->outcome;
    outcome->error.code = LAPSE_OK;
    outcome->error.message[0] = '\0';
    outcome->repeated = false;
    outcome->revision = 0;
    outcome->n_events = 0;
    outcome->rejected_reports = 0;
    outcome->grant = command_get_grant(apply->command);
    outcome->time_ms = apply->now_ms;
    slot_paths(apply->store, apply->command, &paths);
    lapse_result result = command_validate(apply->command, apply_error(apply));
    if (lapse_is_ok(result)) {
        slot_paths_step(&paths);
        result = apply_once(apply, &paths);
    }
    CHECK(result.code == outcome->error.code);
    if (apply_acts(apply, result) && !outcome->repeated)
        certificate_names_record_caller(apply);
    if (!outcome->repeated)
        outcome->revision = outcome_revision(apply);
    return result;
}

bool store_would_change(struct store *store, const struct command *command, int64_t time_ms,
                        struct store_outcome *outcome)
{
    const int64_t was_ms = store->time_ms;
    struct apply apply = {.store = store,
                          .command = command,
                          .now_ms = advance_clock(store, time_ms),
                          .outcome = outcome,
                          .is_dry_run = true};
    lapse_result result = run_command(&apply);
    store->time_ms = was_ms;
    return (lapse_is_ok(result) && !outcome->repeated) || apply.records_refusal;
}

void store_apply(struct store *store, const struct command *command, int64_t time_ms, store_event_cb on_event,
                 void *arg, struct store_outcome *outcome)
{
    struct apply apply = {store, command, advance_clock(store, time_ms), on_event, arg, outcome};

    /* Free some of the memory that was kept for a snapshot in progress. */
    strings_drain(&store->strings, STRINGS_PER_APPLY);
    slabs_drain(&store->records, SLABS_PER_APPLY);
    slabs_drain(&store->extra_approvals.items, SLABS_PER_APPLY);
    struct slabs *slabs[] = {&store->points.items, &store->sessions.items, &store->barriers.items,
                             &store->barriers.receipt_lists};
    for (size_t i = 0; i < ARRAY_LEN(slabs); i++)
        if (slabs[i]->retired != NULL)
            slabs_drain(slabs[i], SLABS_PER_APPLY);
    if (store->barriers.retired != NULL)
        barriers_drain(&store->barriers, BLOCKS_PER_APPLY);

    /* Remove some sessions of removed points, and some expired request keys and barriers. */
    for (uint32_t n = 0; n < SESSIONS_PER_APPLY && store->sessions.n_gone > 0; n++)
        strings_unref(&store->strings, sessions_reap(&store->sessions));
    keys_evict(&store->keys, 0, KEYS_PER_APPLY, apply.now_ms, &store->digest);
    barriers_evict(store, BARRIERS_PER_APPLY, apply.now_ms);

    (void)run_command(&apply);
    (void)transition_trim(store);
}

/* --- RECORD_REPORTS ----------------------------------------------------------------------------------------------- */

lapse_result reports_validate(const struct command *command, struct lapse_error *error)
{
    struct slice reports = command->record_reports.reports;
    struct command report;
    uint32_t n = 0;
    for (; reports_next(&reports, &report); n++)
        if (report.principal.len == 0 || request_key_is_zero(&report.key))
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "report %u has no principal or no request key", n + 1);
    if (reports.len > 0 || n == 0 || n > REPORTS_PER_COMMAND)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "a batch must consist of 1 to %u well-formed reports",
                          REPORTS_PER_COMMAND);
    return lapse_ok();
}

/* Each report passes through all steps of a command, including its validation and the check of its own principal. A dry
 * run stops at the first report that would take effect, because the later reports may depend on it. */
lapse_result reports_apply(struct apply *apply)
{
    struct store_outcome *batch = apply->outcome, outcome;
    struct slice reports = apply->command->record_reports.reports;
    struct command report;
    batch->repeated = true;
    for (uint32_t i = 0; reports_next(&reports, &report); i++) {
        if (!apply->is_dry_run) {
            store_apply(apply->store, &report, apply->now_ms, apply->on_event, apply->arg, &outcome);
        } else if (store_would_change(apply->store, &report, apply->now_ms, &outcome)) {
            batch->repeated = false;
            break;
        }
        batch->n_events += outcome.n_events;
        if (outcome.error.code != LAPSE_OK)
            batch->rejected_reports |= UINT64_C(1) << i;
        else if (!outcome.repeated)
            batch->repeated = false;
    }
    batch->revision = apply->store->revision;
    return lapse_ok();
}
