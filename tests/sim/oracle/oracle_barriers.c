/* Checks that each event names the right barrier, and that a barrier is done only with a receipt from every enforcement
 * point in its scope. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "tests/sim/oracle/oracle_enforcement.h"

static struct known_barrier *find_barrier(const struct enforcement_model *model, uint64_t id)
{
    for (uint32_t i = model->n_barriers; i-- > 0;) {
        if (model->barriers[i].id == id) {
            return &model->barriers[i];
        }
    }
    return NULL;
}

static struct known_barrier *open_barrier(struct enforcement_model *model, uint64_t id, struct slice scope)
{
    model->barriers = model_grown(model->barriers, model->n_barriers, &model->barriers_max, sizeof(*model->barriers));
    struct known_barrier *barrier = &model->barriers[model->n_barriers++];
    *barrier = (struct known_barrier){.id = id};
    CHECK(slice_to_cstr(scope, barrier->scope, sizeof(barrier->scope)));
    return barrier;
}

static void add_barrier_grant(struct known_barrier *barrier, struct grant_id grant)
{
    barrier->grants = mem_realloc(barrier->grants, (barrier->n_grants + 1) * sizeof(*barrier->grants));
    barrier->grants[barrier->n_grants++] = grant;
}

/* Requires a receipt from every enforcement point that is registered in the barrier's scope. */
static void expect_points(struct enforcement_model *model, struct known_barrier *barrier, uint64_t revision)
{
    barrier->revision = revision;
    barrier->expected = mem_calloc(model->n_instances + 1, sizeof(*barrier->expected));
    for (uint32_t i = 0; i < model->n_instances; i++) {
        const struct known_instance *instance = &model->instances[i];
        if (!instance->has_ended && scope_overlaps(slice_str(instance->scope), slice_str(barrier->scope))) {
            barrier->expected[barrier->n_expected++] = (struct expected){.instance = i};
        }
    }
}

/* --- Barriers named in events ------------------------------------------------------------------------------------- */

struct named_barrier model_named_barrier(const struct store_event *event)
{
    return (struct named_barrier){event->barrier_id, event->has_barrier_points, event->barrier_points};
}

/* Checks that the event that ended the barrier's grants names the barrier and the number of enforcement points that
 * must confirm it. */
static void check_named(struct enforcement_model *model, struct known_barrier *barrier,
                        const struct named_barrier *named)
{
    if (named->id != barrier->id || !named->is_counted) {
        sim_fail(model->sim, "G9", "an event names barrier %" PRIu64 "%s, and its own is %" PRIu64, named->id,
                 named->is_counted ? "" : " without its points", barrier->id);
    } else if (named->points != barrier->n_expected) {
        sim_fail(model->sim, "G9",
                 "an event reports that %u points must confirm barrier %" PRIu64 ", but %u are in scope", named->points,
                 barrier->id, barrier->n_expected);
    }
    barrier->named = named->points;
}

static bool barrier_selects_grant(const struct enforcement_model *model, const struct known_barrier *barrier,
                                  struct grant_id id)
{
    for (uint32_t i = 0; i < barrier->n_grants; i++) {
        if (model_is_below(model, id, barrier->grants[i])) {
            return true;
        }
    }
    return barrier->is_judged;
}

/* Checks a revocation that the cluster made because the permission behind a grant was removed. That grant and its
 * derived grants share one barrier. */
static void check_cluster_revocation(struct enforcement_model *model, const struct store_event *event)
{
    struct named_barrier named = model_named_barrier(event);
    struct known_barrier *barrier = find_barrier(model, named.id);
    if (barrier == NULL) {
        barrier = open_barrier(model, named.id, event->grant->resource);
        expect_points(model, barrier, named.id);
        barrier->done = barrier->n_expected == 0;
    }
    check_named(model, barrier, &named);
}

void model_check_grant_end(struct enforcement_model *model, const struct store_event *event)
{
    if (event->barrier_id == 0) {
        if (event->type == STORE_EVENT_REVOKED && grant_id_is_zero(event->grant->parent)) {
            sim_fail(model->sim, "G5", "revision %" PRIu64 " revokes a grant without a barrier", event->revision);
        }
        return;
    }
    if (event->barrier_id >= event->revision) {
        if (event->actor.len == 0) {
            check_cluster_revocation(model, event);
        }
        return; /* The barrier of a caller's command is opened in check_ending_command(). */
    }
    struct known_barrier *barrier = find_barrier(model, event->barrier_id);
    if (barrier == NULL || barrier->revision != 0 || !barrier_selects_grant(model, barrier, event->grant->id)) {
        sim_fail(model->sim, "G9", "revision %" PRIu64 " names barrier %" PRIu64 ", which does not cover it",
                 event->revision, event->barrier_id);
    }
}

/* --- Bulk revocations --------------------------------------------------------------------------------------------- */

static bool filter_selects_grant(const struct store_filter *filter, const struct known_grant *grant)
{
    /* Select all grants of the task, independently of the store's own lookup. */
    if (!grant_id_is_zero(filter->task_id)) {
        return grant_id_compare(filter->task_id, grant->task) == 0;
    }
    return (filter->subject.len == 0 || slice_equal(filter->subject, slice_str(grant->subject))) &&
           (filter->requester.len == 0 || slice_equal(filter->requester, slice_str(grant->requester))) &&
           (filter->person.len == 0 || slice_equal(filter->person, slice_str(grant->subject)) ||
            slice_equal(filter->person, slice_str(grant->requester)) ||
            slice_equal(filter->person, slice_str(grant->responsible))) &&
           (filter->responsible.len == 0 || slice_equal(filter->responsible, slice_str(grant->responsible))) &&
           (filter->resource.len == 0 || slice_equal(filter->resource, slice_str(grant->resource)) ||
            resource_covers(filter->resource, slice_str(grant->resource)));
}

/* Returns whether the grant or an ancestor has ended or is past its deadline. Enforcement points already deny such a
 * grant, even if the expiry event is still to come. */
static bool has_ended_by(const struct enforcement_model *model, const struct known_grant *grant, int64_t time_ms)
{
    while (grant != NULL) {
        int64_t end_ms = grant->state == GRANT_PENDING ? grant->pending_until_ms : grant->deadline_ms;
        if (grant_state_is_ended(grant->state) || (end_ms != 0 && end_ms <= time_ms)) {
            return true;
        }
        grant = grant_id_is_zero(grant->parent) ? NULL : model_find_grant(model, grant->parent);
    }
    return false;
}

/* Returns true if the barrier revokes a root grant of a task that has had a grant outside the barrier's scope. */
static bool ends_wider_task(const struct enforcement_model *model, const struct known_barrier *barrier, int64_t time_ms)
{
    for (uint32_t i = 0; i < model->n_grants; i++) {
        const struct known_grant *root = &model->grants[i];
        if (!root->is_task_root || root->state == GRANT_PENDING || has_ended_by(model, root, time_ms) ||
            !barrier_selects_grant(model, barrier, root->id)) {
            continue;
        }
        for (uint32_t k = 0; k < model->n_grants; k++) {
            const struct known_grant *grant = &model->grants[k];
            if (grant_id_compare(grant->task, root->task) == 0 &&
                !resource_covers(slice_str(barrier->scope), slice_str(grant->resource))) {
                return true;
            }
        }
    }
    return false;
}

void model_bulk_revocation_begins(struct enforcement_model *model, const struct bulk_revocation *bulk_revocation,
                                  int64_t time_ms)
{
    struct slice scope = bulk_revocation->filter.resource.len == 0 ? slice_str("*") : bulk_revocation->filter.resource;
    struct known_barrier *barrier = open_barrier(model, bulk_revocation->id, scope);
    barrier->is_judged = bulk_revocation->filter.policy.len > 0 || bulk_revocation->hold.len > 0;
    /* Only the store can determine which grants a policy's next version disallows, or which grants depended on a
     * removed permission. oracle_governance.c checks the grants that remain under a policy. */
    for (uint32_t i = 0; i < model->n_grants && !barrier->is_judged; i++) {
        const struct known_grant *grant = &model->grants[i];
        if (!grant_state_is_ended(grant->state) && filter_selects_grant(&bulk_revocation->filter, grant)) {
            add_barrier_grant(barrier, grant->id);
        }
    }
    if (grant_id_is_zero(bulk_revocation->filter.task_id) && ends_wider_task(model, barrier, time_ms)) {
        CHECK(slice_to_cstr(slice_str("*"), barrier->scope, sizeof(barrier->scope)));
    }
}

void model_bulk_revocation_ends(struct enforcement_model *model, const struct bulk_revocation *bulk_revocation,
                                const struct store_event *event)
{
    struct known_barrier *barrier = find_barrier(model, bulk_revocation->id);
    for (uint32_t i = 0; i < barrier->n_grants; i++) {
        if (!has_ended_by(model, model_find_grant(model, barrier->grants[i]), event->time_ms)) {
            sim_fail(model->sim, "G5",
                     "a bulk revocation that started at revision %" PRIu64 " has completed and missed a grant",
                     bulk_revocation->id);
        }
    }
    struct named_barrier named = model_named_barrier(event);
    expect_points(model, barrier, event->revision);
    check_named(model, barrier, &named);
    barrier->done = barrier->n_expected == 0;
}

void model_verification_begins(struct enforcement_model *model, const struct store_event *event)
{
    struct known_barrier *barrier = open_barrier(model, event->revision, slice_str("*"));
    const struct named_barrier named = model_named_barrier(event);
    expect_points(model, barrier, event->revision);
    check_named(model, barrier, &named);
    barrier->done = barrier->n_expected == 0;
}

static struct expected *find_expected(const struct enforcement_model *model, const struct known_barrier *barrier,
                                      const struct known_instance *instance)
{
    for (uint32_t i = 0; i < barrier->n_expected; i++) {
        if (&model->instances[barrier->expected[i].instance] == instance) {
            return &barrier->expected[i];
        }
    }
    return NULL;
}

static bool has_all_receipts(const struct known_barrier *barrier)
{
    for (uint32_t i = 0; i < barrier->n_expected; i++) {
        if (!barrier->expected[i].has_receipt) {
            return false;
        }
    }
    return barrier->revision != 0;
}

/* A revocation must not succeed while an exposure names its grant or a descendant. */
static void check_success(struct enforcement_model *model, const struct barrier *barrier)
{
    for (uint32_t i = 0; i < model->n_exposed; i++) {
        if (model_is_below(model, model->exposed[i].grant, barrier->grant)) {
            sim_fail(model->sim, "G5", "barrier %" PRIu64 " succeeds although exposure %" PRIu64 " is open",
                     barrier->id, model->exposed[i].exposure);
        }
    }
}

/* Marks the barrier as closing. Its receipts are checked later, because they are in the command, which follows its
 * events. */
void model_barrier_closes(struct enforcement_model *model, const struct store_event *event)
{
    struct known_barrier *barrier = find_barrier(model, event->barrier->id);
    if (event->barrier->outcome == OUTCOME_ENFORCED) {
        check_success(model, event->barrier);
    }
    /* Without points, the command that opens a barrier also completes it. */
    if (event->barrier->points == 0 && (barrier == NULL || barrier->n_expected == 0)) {
        return;
    }
    if (barrier == NULL || barrier->done || barrier->closing) {
        sim_fail(model->sim, "G5", "barrier %" PRIu64 " is done%s", event->barrier->id,
                 barrier == NULL ? ", and was never opened" : " twice");
        return;
    }
    barrier->closing = true;
    barrier->counted = event->barrier->points;
}

static void close_barrier(struct enforcement_model *model, struct known_barrier *barrier)
{
    barrier->closing = false;
    barrier->done = true;
    model->n_completed++;
    if (!has_all_receipts(barrier)) {
        sim_fail(model->sim, "G5", "barrier %" PRIu64 " is done without a receipt of every point in its scope",
                 barrier->id);
    } else if (barrier->counted != barrier->named) {
        sim_fail(model->sim, "G5", "barrier %" PRIu64 " counts %u points, and had %u when it was opened", barrier->id,
                 barrier->counted, barrier->named);
    }
}

/* --- Receipts ----------------------------------------------------------------------------------------------------- */

void model_note_receipt(const struct enforcement_model *model, struct known_barrier *barrier,
                        const struct known_instance *instance)
{
    struct expected *expected = find_expected(model, barrier, instance);
    if (expected != NULL) {
        expected->has_receipt = true;
    }
}

static void note_receipts(struct enforcement_model *model, struct slice receipts)
{
    struct receipt receipt;
    while (receipts_next(&receipts, &receipt)) {
        struct known_barrier *barrier = find_barrier(model, receipt.barrier);
        do {
            struct known_instance *instance = model_find_instance(model, receipt.instance);
            if (instance != NULL && barrier != NULL && !barrier->requires_departures) {
                model_note_receipt(model, barrier, instance);
            }
        } while (receipt_next_instance(&receipt));
    }
}

static const struct known_grant *find_grant_ended_at(const struct enforcement_model *model, uint64_t revision)
{
    for (uint32_t i = model->n_grants; i-- > 0;) {
        if (model->grants[i].ended == revision) {
            return &model->grants[i];
        }
    }
    return NULL;
}

/* Checks that the events of one family (a grant that ended at `revision`, and the grants derived from it) name the same
 * barrier. Expired grants have no barrier. */
static void check_family(struct enforcement_model *model, struct known_barrier *barrier, uint64_t revision)
{
    for (uint64_t at = revision; at <= barrier->id; at++) {
        const struct known_grant *grant = find_grant_ended_at(model, at);
        if (grant->state != GRANT_EXPIRED && grant->state != GRANT_TIMED_OUT) {
            check_named(model, barrier, &grant->barrier);
        }
    }
}

/* Opens and checks the barriers of a command that ends a grant. The command first ends the other grants of the same
 * chain of extensions, and then the named grant. Each of those grants is followed by its derived grants, with which it
 * forms a family. A family has a barrier if the command is a revocation or if the family includes derived grants. The
 * last barrier belongs to the command and covers all families. */
static void check_ending_command(struct enforcement_model *model, const struct command *command,
                                 const struct store_outcome *outcome)
{
    uint64_t first = model->revision - outcome->n_events + 1, end = outcome->revision;
    for (uint64_t revision = end; revision >= first; revision--) {
        const struct known_grant *grant = find_grant_ended_at(model, revision);
        bool named = grant != NULL && bundles_command_names(command, grant->id);
        if (grant == NULL) {
            end = revision - 1; /* The previous family's barrier completed immediately. */
            continue;
        }
        if (!named && !grant_id_is_zero(grant->parent)) {
            continue;
        }
        bool withdrawn = command->type == COMMAND_REVOKE && grant->state == GRANT_CANCELLED;
        if (!withdrawn && (command->type == COMMAND_REVOKE || end > revision)) {
            struct known_barrier *barrier = open_barrier(model, end, slice_str(grant->resource));
            expect_points(model, barrier, end);
            check_family(model, barrier, revision);
            barrier->done = barrier->n_expected == 0;
        }
        end = revision - 1;
    }
}

/* Restricts a barrier to the instances of a locked enforcement point. */
static void expect_departures(const struct enforcement_model *model, struct known_barrier *barrier, struct slice point)
{
    uint32_t n = 0;
    for (uint32_t i = 0; i < barrier->n_expected; i++) {
        if (slice_equal(slice_str(model->instances[barrier->expected[i].instance].point), point)) {
            barrier->expected[n++] = barrier->expected[i];
        }
    }
    barrier->n_expected = n;
    barrier->requires_departures = true;
}

/* Opens and checks the barrier of a lock, which is confirmed like a revocation. */
static void check_lock_command(struct enforcement_model *model, const struct command *command,
                               const struct store_outcome *outcome)
{
    struct lock lock;
    lapse_result decoded = lock_decode(command->lock.lock, &lock, NULL);
    CHECK(lapse_is_ok(decoded));
    struct slice scope = lock.kind == LOCK_RESOURCE ? lock.target : slice_str("*");
    struct known_barrier *barrier = open_barrier(model, outcome->revision, scope);
    expect_points(model, barrier, outcome->revision);
    if (lock.kind == LOCK_POINT) {
        expect_departures(model, barrier, lock.target);
    }
    check_named(model, barrier, &model_find_lock(model, lock.kind, lock.target)->barrier);
    barrier->done = barrier->n_expected == 0;
}

/* Checks that the events of all revoked logins name one common barrier. */
static void check_logout_command(struct enforcement_model *model, const struct store_outcome *outcome)
{
    struct known_barrier *barrier = open_barrier(model, outcome->revision, slice_str("*"));
    uint64_t first = model->revision - outcome->n_events + 1;
    expect_points(model, barrier, outcome->revision);
    for (uint32_t i = 0; i < model->n_locks; i++) {
        const struct known_lock *lock = &model->locks[i];
        if (lock->kind == LOCK_LOGIN && first <= lock->since && lock->since <= barrier->id) {
            check_named(model, barrier, &lock->barrier);
        }
    }
    barrier->done = barrier->n_expected == 0;
}

/* Checks that an unlock has lifted no lock that was set after the revision `seen`. */
static void check_unlock_command(struct enforcement_model *model, uint64_t seen, const struct store_outcome *outcome)
{
    for (uint32_t i = 0; i < model->n_locks; i++) {
        const struct known_lock *lock = &model->locks[i];
        if (lock->lifted > model->revision - outcome->n_events && lock->set > seen) {
            sim_fail(model->sim, "G5", "an unlock that names revision %" PRIu64 " lifts a lock of revision %" PRIu64,
                     seen, lock->set);
        }
    }
}

void enforcement_model_applied(struct enforcement_model *model, const struct command *command,
                               const struct store_outcome *outcome)
{
    bool works = outcome->error.code == LAPSE_OK && !outcome->repeated;
    if (works && command->type >= COMMAND_CANCEL && command->type <= COMMAND_REVOKE) {
        /* If the barrier already exists, the grant belongs to a task, whose bulk revocation has opened it. */
        if (find_barrier(model, outcome->revision) == NULL) {
            check_ending_command(model, command, outcome);
        }
    } else if (command->type == COMMAND_LOCK && works) {
        /* If the barrier already exists, the bulk revocation for the user's AI agents has opened it. */
        if (find_barrier(model, outcome->revision) == NULL) {
            check_lock_command(model, command, outcome);
        }
    } else if ((command->type == COMMAND_LOG_OUT ||
                (command->type == COMMAND_REMOVE_ACCOUNT && outcome->n_events > 1)) &&
               works) {
        check_logout_command(model, outcome);
    } else if (command->type == COMMAND_UNLOCK && works && command->unlock.revision != 0) {
        check_unlock_command(model, command->unlock.revision, outcome);
    } else if (command->type == COMMAND_RECORD_RECEIPTS) {
        note_receipts(model, command->record_receipts.receipts);
    }
    for (uint32_t i = 0; i < model->n_barriers; i++) {
        if (model->barriers[i].closing) {
            close_barrier(model, &model->barriers[i]);
        }
    }
}

/* --- The end of a run --------------------------------------------------------------------------------------------- */

bool enforcement_model_has_open_barrier(const struct enforcement_model *model)
{
    for (uint32_t i = 0; i < model->n_barriers; i++) {
        if (!model->barriers[i].done) {
            return true;
        }
    }
    return false;
}

uint64_t enforcement_model_count_completed(const struct enforcement_model *model)
{
    return model->n_completed;
}
