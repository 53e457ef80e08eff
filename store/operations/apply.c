/* Applies commands: runs their checks and performs their changes.
 *
 *   store_apply: clock -> syntax and limits -> retry? -> permission -> state -> transitions -> remember outcome
 *
 * The handlers consult the table in rules.c and change grants through transition.c. REQUEST and APPROVE have their own
 * files.
 *
 * Only commands that took effect are remembered under their idempotency key. A rejected command has changed nothing, so
 * a retry may succeed once the cause is gone. The only change that a rejected command can make is that a task records
 * the refusal of one of its requests (tasks.h).
 *
 * store_would_change() follows the same path, and stops after the last check (apply_acts). */
#include <string.h>

#include "base/check.h"
#include "proto/command/command_internal.h"
#include "proto/command/levels.h"
#include "store/changes/events.h"
#include "store/changes/objects.h"
#include "store/cluster/cluster_time.h"
#include "store/cluster/epochs.h"
#include "store/cluster/feature_level.h"
#include "store/enforcement/apply_points.h"
#include "store/enforcement/barrier_steps.h"
#include "store/enforcement/use_records.h"
#include "store/grants/bulk_revocations.h"
#include "store/grants/families.h"
#include "store/grants/retention.h"
#include "store/grants/task_end.h"
#include "store/grants/transition.h"
#include "store/identity/local_domains.h"
#include "store/lifecycle/movers.h"
#include "store/lookup/lock_lookup.h"
#include "store/lookup/login_lookup.h"
#include "store/lookup/permissions.h"
#include "store/lookup/rules.h"
#include "store/operations/apply_approve.h"
#include "store/operations/change_sets.h"
#include "store/operations/command_validate.h"
#include "store/operations/dispatch.h"
#include "store/operations/object_kinds.h"
#include "store/operations/presenters.h"
#include "store/operations/waiting.h"
#include "store/policy/role_expiry.h"
#include "store/tasks/task_requests.h"
#include "store/tasks/tasks.h"

/* The amount of deferred cleanup (of memory kept for snapshots, and of expired data) that each command performs. Each
 * amount is small, but greater than the garbage that one command creates. */
#define STRINGS_PER_APPLY 32u
#define SLABS_PER_APPLY 16u
#define KEYS_PER_APPLY 8u
#define BARRIERS_PER_APPLY 8u
#define BLOCKS_PER_APPLY 4u
#define SESSIONS_PER_APPLY 64u

/* Applies DENY, CANCEL, COMPLETE and REVOKE. */
static lapse_result apply_end(struct apply *apply)
{
    uint32_t slot;
    const struct transition *transition = NULL;
    struct task task;
    if (tasks_named(apply, &task))
        return tasks_apply_end(apply, &task);
    lapse_result result = apply_find(apply, &slot, &transition);
    if (!apply_acts(apply, result))
        return result;
    tasks_note_denial(apply, slot);
    if (apply->command->type == COMMAND_COMPLETE || apply->command->type == COMMAND_REVOKE)
        transition_end_series(apply, slot, transition, command_get_reason(apply->command));
    else
        transition_end_family(apply, slot, transition, command_get_reason(apply->command));
    return lapse_ok();
}

static lapse_result apply_use(struct apply *apply)
{
    uint32_t slot, count = apply->command->use.count;
    const struct transition *transition = NULL;
    struct grant terms;
    lapse_result result = apply_find(apply, &slot, &transition);
    if (lapse_is_ok(result))
        result = locks_permit_grant(apply, slot);
    if (!lapse_is_ok(result))
        return result;
    slot_read_shared(apply->store, slot, &terms);
    uint32_t uses = store_record(apply->store, slot)->uses, max = terms.max_uses;
    if (max > 0 && count > max - uses)
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "cannot record %u more use%s: the grant has %u of %u left", count, count == 1 ? "" : "s",
                          max - uses, max);
    if (count == 0 && (max == 0 || uses < max))
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "the grant is not used up; a use count of 0 is valid only for a grant that has no uses left");
    if (count > 0)
        result = tasks_spend(apply, &terms, count);
    if (!apply_acts(apply, result))
        return result;
    if (count > 0) {
        /* Without `max_uses`, the counter saturates and the grant stays active. */
        uses = uses + count > LIMIT_USES_MAX ? LIMIT_USES_MAX : uses + count;
        transition_edit(apply, slot)->uses = uses;
        transition_move(apply, slot, transition);
    }
    /* While a long-running use is in progress, the grant must stay active even without remaining uses, so that it can
     * be revoked. */
    if (uses == max && (count == 0 || !apply->command->use.in_progress))
        transition_end_family(apply, slot, transitions_find(TRANSITION_LAST_USE, GRANT_ACTIVE), (struct slice){0});
    return lapse_ok();
}

/* ADVANCE */

/* Returns the nearest ancestor that has ended without ending this grant yet, or 0 if all ancestors are live. */
static uint32_t ended_ancestor(const struct store *store, uint32_t slot)
{
    uint32_t ancestor = parent_index_parent(store, slot);
    while (ancestor != 0 && !grant_state_is_ended((enum grant_state)store_record(store, ancestor)->state))
        ancestor = parent_index_parent(store, ancestor);
    return ancestor;
}

/* Returns the reason for a timeout. An approved request that waited for its subject's login needs an explicit reason,
 * because it did not time out for lack of a decision. */
static struct slice timeout_reason(const struct store *store, uint32_t slot)
{
    struct grant grant;
    if (store_record(store, slot)->state != GRANT_PENDING)
        return (struct slice){0};
    slot_read(store, slot, &grant);
    return waiting_is_complete(&grant) ? slice_str("its subject did not log in before the timeout") : (struct slice){0};
}

/* Handles the first timer of HEAP_SCHEDULED or HEAP_LIVE. The caller has checked that it is due. */
static void fire_timer(struct apply *apply, uint32_t slot)
{
    struct store *store = apply->store;
    int state = store_record(store, slot)->state;
    const struct transition *transition = transitions_find(COMMAND_ADVANCE, state);
    if (grant_state_is_ended((enum grant_state)state)) {
        transition_end_below(apply, slot, parent_index_live_child(store, slot));
    } else if (state != GRANT_APPROVED) {
        transition_end(apply, slot, transition, (struct slice){0}, timeout_reason(store, slot));
    } else if (ended_ancestor(store, slot) != 0) {
        transition_end_below(apply, ended_ancestor(store, slot), slot);
    } else if (!bulk_revocations_end(apply, slot)) {
        transition_edit(apply, slot);
        transition_activate(apply, slot);
    }
}

/* Handles at most `count` timers. Ended grants that are removed before their retention period is over also count
 * towards `count`. Returns the unused part of `count`. */
static uint32_t advance_timers(struct apply *apply, uint32_t count)
{
    struct store *store = apply->store;
    enum heap_kind kind;
    uint32_t done = 0, slot;
    const size_t bytes_max = LIMIT_BATCH_EVENT_BYTES / (store->bulk_revocations.n > 0 ? 2 : 1);
    for (; done < count && (slot = timers_due(store, apply->now_ms, &kind)) != 0; done++) {
        if (events_fill_batch(apply, bytes_max) || (apply->command->advance.only_urgent && kind != HEAP_SCHEDULED))
            break;
        timers_prefetch(store);
        if (kind != HEAP_ENDED)
            fire_timer(apply, slot);
        else if (retention_note_attempt(store, apply->now_ms))
            done += transition_drop(store, slot);
        done += transition_trim(store);
    }
    return done < count ? count - done : 0;
}

/* Applies ADVANCE. While a bulk revocation is in progress, timers get at most half of the batch. The timers of objects
 * precede activations, because they can end a scheduled grant, for example with its task. */
static lapse_result apply_advance(struct apply *apply)
{
    struct store *store = apply->store;
    uint32_t count = apply->command->advance.max_timers < LIMIT_ADVANCE_BATCH ? apply->command->advance.max_timers
                                                                              : LIMIT_ADVANCE_BATCH;
    lapse_result result = apply_permit(apply);
    if (!lapse_is_ok(result))
        return result;
    if (apply->command->advance.only_urgent) {
        (void)advance_timers(apply, object_kinds_advance(apply, count));
        return lapse_ok();
    }
    uint32_t bulk_revocations = store->bulk_revocations.n > 0 ? (count + 1) / 2 : 0;
    bulk_revocations_advance(apply, bulk_revocations +
                                        advance_timers(apply, object_kinds_advance(apply, count - bulk_revocations)));
    movers_advance(apply, count / 2 + 1);
    points_advance(apply);
    return lapse_ok();
}

/* SET_ROLES, SET_ROLE_EXPIRY, INIT */

static lapse_result check_binding(struct apply *apply, const struct command_set_role_expiry *change)
{
    const struct roles *roles = &apply->store->roles;
    uint32_t bound = roles_bound(roles, change->member);
    if (principal_is_group(change->member) && (change->roles & ROLE_ENFORCER) != 0)
        return lapse_fail(
            apply_error(apply), LAPSE_INVALID_ARGUMENT,
            "the enforcer role cannot be assigned to a group; assign it to each enforcement point by name");
    if (bound == 0 && change->roles == 0)
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND,
                          "that member has no role binding; check the list of roles");
    if (bound == 0 && roles->n >= LIMIT_ROLE_BINDINGS)
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "the cluster has reached the limit of %u role bindings; bind roles to name prefixes that end "
                          "in an asterisk instead",
                          LIMIT_ROLE_BINDINGS);
    /* The reports of probers are trusted, so the role must not be obtainable through a self-chosen name or a group. */
    if ((change->roles & ROLE_PROBER) != 0 &&
        (principal_is_group(change->member) || change->member.data[change->member.len - 1] == '*'))
        return lapse_fail(
            apply_error(apply), LAPSE_INVALID_ARGUMENT,
            "the prober role cannot be assigned to a group or a name prefix; assign it to each probe by name");
    return lapse_ok();
}

static lapse_result apply_set_roles(struct apply *apply)
{
    struct store *store = apply->store;
    const struct command *command = apply->command;
    const struct command_set_role_expiry change = command_role_change(command);
    lapse_result result = apply_permit(apply);
    if (lapse_is_ok(result))
        result = check_binding(apply, &change);
    const bool keeps = command->type == COMMAND_SET_ROLE_EXPIRY && change.roles == 0;
    const uint32_t roles = keeps ? roles_bound(&store->roles, change.member) : change.roles;
    if (lapse_is_ok(result))
        result = role_expiries_check(apply, roles);
    if (!apply_acts(apply, result))
        return result;
    if (!apply->is_item) /* A change set sets the missing role expiries once for all of its items. */
        role_expiries_begin(apply, change.member);
    role_expiries_bind(apply, STORE_EVENT_ROLES_CHANGED, change.member, roles,
                       keeps ? roles_scope(&store->roles, change.member) : change.scope);
    return lapse_ok();
}

static lapse_result apply_init(struct apply *apply)
{
    struct store *store = apply->store;
    const struct command *command = apply->command;
    lapse_result result = apply_permit(apply);
    if (!lapse_is_ok(result))
        return result;
    if (store->epoch != 0)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "this cluster is already initialised; use empty nodes to create a new cluster");
    store->epoch = command->init.epoch;
    memcpy(store->cluster, command->init.cluster.data, command->init.cluster.len);
    store->cluster_len = (uint32_t)command->init.cluster.len;
    domains_begin(store, command->init.local_domain);
    level_set(store, command->init.feature_level > LEVEL_FIRST ? command->init.feature_level : LEVEL_FIRST);
    if (command->init.recovery_key.len > 0)
        objects_write(store,
                      &(struct object){OBJECT_CLUSTER, slice_str(CLUSTER_RECOVERY_KEY), command->init.recovery_key, 0});
    role_expiries_bind(apply, STORE_EVENT_INITIALIZED, command->init.first_operator,
                       command->init.roles | ROLE_OPERATOR, (struct slice){0});
    return lapse_ok();
}

/* Dispatch */

/* Returns true if the command's names were canonicalized with a different list of local domains than the store has
 * now. */
static bool has_stale_domains(const struct apply *apply)
{
    return apply->command->principal.len > 0 &&
           apply->command->domains_revision != apply->store->local_domain_set.revision;
}

static lapse_result dispatch_command(struct apply *apply)
{
    static lapse_result (*const handlers[COMMAND_LAST + 1])(struct apply *) = {
        [COMMAND_REQUEST] = presenters_request,
        [COMMAND_APPROVE] = apply_approve,
        [COMMAND_DENY] = apply_end,
        [COMMAND_CANCEL] = apply_end,
        [COMMAND_USE] = apply_use,
        [COMMAND_COMPLETE] = apply_end,
        [COMMAND_REVOKE] = apply_end,
        [COMMAND_ADVANCE] = apply_advance,
        [COMMAND_SET_ROLES] = apply_set_roles,
        [COMMAND_SET_ROLE_EXPIRY] = apply_set_roles,
        [COMMAND_INIT] = apply_init,
        [COMMAND_BULK_REVOKE] = bulk_revocations_apply,
        [COMMAND_REGISTER_POINT] = apply_register,
        [COMMAND_RECORD_RECEIPTS] = apply_receipts,
        [COMMAND_DEREGISTER_POINT] = apply_end_point,
        [COMMAND_REPORT_SESSION_START] = apply_session_begin,
        [COMMAND_REPORT_SESSION_END] = apply_session_end,
        [COMMAND_TERMINATE_SESSION] = apply_end_session,
        [COMMAND_RECORD_USE] = apply_record_use,
    };
    enum command_type type = apply->command->type;
    if (apply->store->epoch == 0 && type != COMMAND_INIT && type != COMMAND_ADVANCE)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION, "this cluster is not initialised yet");
    if (has_stale_domains(apply))
        return lapse_fail(apply_error(apply), LAPSE_UNAVAILABLE, LOCAL_DOMAINS_CHANGED);
    lapse_result result = epochs_permit(apply);
    if (lapse_is_ok(result))
        result = logins_permit(apply);
    if (!lapse_is_ok(result))
        return result;
    if (type == COMMAND_APPLY_CHANGES)
        return change_sets_apply(apply, dispatch_command);
    bool is_here = (size_t)type < ARRAY_LEN(handlers) && handlers[type] != NULL;
    result = is_here ? handlers[type](apply) : dispatch_apply(apply);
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
        return dispatch_command(apply);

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

    lapse_result result = dispatch_command(apply);
    /* Without an event there is no revision to remember, and a retry has no further effect. */
    const bool is_silent =
        (command->type == COMMAND_RECORD_USE || command->type == COMMAND_SET_CATALOG) && outcome->n_events == 0;
    if (!apply_acts(apply, result) || outcome->repeated || is_silent)
        return result;
    const struct key_entry entry = {
        .key = command->key,
        .grant = outcome->grant,
        .content = content,
        .time_ms = u48_of((uint64_t)apply->now_ms),
        .revision = u48_of(outcome_revision(apply)),
    };
    keys_evict(&store->keys, 1, 0, apply->now_ms, &store->sum);
    keys_append(&store->keys, &entry, &store->sum);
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
    outcome->grant = command_get_grant(apply->command);
    outcome->time_ms = apply->now_ms;
    slot_paths(apply->store, apply->command, &paths);
    lapse_result result = command_validate(apply->command, apply_error(apply));
    if (lapse_is_ok(result)) {
        slot_paths_step(&paths);
        result = apply_once(apply, &paths);
    }
    CHECK(result.code == outcome->error.code);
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
    keys_evict(&store->keys, 0, KEYS_PER_APPLY, apply.now_ms, &store->sum);
    barriers_evict(store, BARRIERS_PER_APPLY, apply.now_ms);

    (void)run_command(&apply);
    (void)transition_trim(store);
}
