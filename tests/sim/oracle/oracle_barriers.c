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

static void barrier_ends(struct known_barrier *barrier, struct grant_id grant)
{
    barrier->grants = mem_realloc(barrier->grants, (barrier->n_grants + 1) * sizeof(*barrier->grants));
    barrier->grants[barrier->n_grants++] = grant;
}

/* All points that are registered in its scope must confirm. */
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

/* --- What events say of it --- */

struct named_barrier model_named_barrier(const struct store_event *event)
{
    return (struct named_barrier){event->barrier_id, event->has_barrier_points, event->barrier_points};
}

/* The event that ended the barrier's grants names the barrier and the points that must confirm it. */
static void check_named(struct enforcement_model *model, struct known_barrier *barrier,
                        const struct named_barrier *named)
{
    if (named->id != barrier->id || !named->is_counted) {
        sim_fail(model->sim, "G9", "an event names barrier %" PRIu64 "%s, and its own is %" PRIu64, named->id,
                 named->is_counted ? "" : " without its points", barrier->id);
    } else if (named->points != barrier->n_expected) {
        sim_fail(model->sim, "G9", "an event says that %u points have to confirm barrier %" PRIu64 ", and %u are there",
                 named->points, barrier->id, barrier->n_expected);
    }
    barrier->named = named->points;
}

static bool is_taken(const struct enforcement_model *model, const struct known_barrier *barrier, struct grant_id id)
{
    for (uint32_t i = 0; i < barrier->n_grants; i++) {
        if (model_is_below(model, id, barrier->grants[i])) {
            return true;
        }
    }
    return barrier->is_judged;
}

/* The cluster itself ends a grant that has lost its basis, and then those derived from it: one barrier is for all. */
static void ended_by_cluster(struct enforcement_model *model, const struct store_event *event)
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
            ended_by_cluster(model, event);
        }
        return; /* a caller's is opened with its command: ended() */
    }
    struct known_barrier *barrier = find_barrier(model, event->barrier_id);
    if (barrier == NULL || barrier->revision != 0 || !is_taken(model, barrier, event->grant->id)) {
        sim_fail(model->sim, "G9", "revision %" PRIu64 " names barrier %" PRIu64 ", which is not about it",
                 event->revision, event->barrier_id);
    }
}

/* --- Many at once --- */

static bool matches(const struct store_filter *filter, const struct known_grant *grant)
{
    if (!grant_id_is_zero(filter->task_id)) { /* all of them, wherever the store thinks that they are */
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

/* It has ended, or its deadline or that of an ancestor has passed. Points deny it already, though the clock's event is
 * still to come. */
static bool is_over(const struct enforcement_model *model, const struct known_grant *grant, int64_t time_ms)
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
        if (!root->is_task_root || root->state == GRANT_PENDING || is_over(model, root, time_ms) ||
            !is_taken(model, barrier, root->id)) {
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
    /* Only the store knows which grants a policy's next version would not allow, or which have lost their basis.
     * oracle_governance.c checks those that remain under a policy. */
    for (uint32_t i = 0; i < model->n_grants && !barrier->is_judged; i++) {
        const struct known_grant *grant = &model->grants[i];
        if (!grant_state_is_ended(grant->state) && matches(&bulk_revocation->filter, grant)) {
            barrier_ends(barrier, grant->id);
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
        if (!is_over(model, model_find_grant(model, barrier->grants[i]), event->time_ms)) {
            sim_fail(model->sim, "G5", "a sweep that began at revision %" PRIu64 " is over and has left out a grant",
                     bulk_revocation->id);
        }
    }
    struct named_barrier named = model_named_barrier(event);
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

static bool all_said(const struct known_barrier *barrier)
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

/* An event comes before its command, and the command brings the receipts. */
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
    if (!all_said(barrier)) {
        sim_fail(model->sim, "G5", "barrier %" PRIu64 " is done without a receipt of every point in its scope",
                 barrier->id);
    } else if (barrier->counted != barrier->named) {
        sim_fail(model->sim, "G5", "barrier %" PRIu64 " counts %u points, and had %u when it was opened", barrier->id,
                 barrier->counted, barrier->named);
    }
}

/* --- Receipts --- */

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
            if (instance != NULL && barrier != NULL) {
                model_note_receipt(model, barrier, instance);
            }
        } while (receipt_next_instance(&receipt));
    }
}

static const struct known_grant *ended_at(const struct enforcement_model *model, uint64_t revision)
{
    for (uint32_t i = model->n_grants; i-- > 0;) {
        if (model->grants[i].ended == revision) {
            return &model->grants[i];
        }
    }
    return NULL;
}

/* The events of one family, whose first grant ended at `revision`, must name the same barrier. Expired grants have
 * none. */
static void check_family(struct enforcement_model *model, struct known_barrier *barrier, uint64_t revision)
{
    for (uint64_t at = revision; at <= barrier->id; at++) {
        const struct known_grant *grant = ended_at(model, at);
        if (grant->state != GRANT_EXPIRED && grant->state != GRANT_TIMED_OUT) {
            check_named(model, barrier, &grant->barrier);
        }
    }
}

/* A command ends the grant that it names after the grants of the same access, which extend it or which it extends.
 * After each come the grants derived from it. Each of them has a barrier if points must confirm it: a revocation, and
 * grants that end because another one ends. The last barrier belongs to the command and covers all of them. */
static void ended(struct enforcement_model *model, const struct command *command, const struct store_outcome *outcome)
{
    uint64_t first = model->revision - outcome->n_events + 1, end = outcome->revision;
    for (uint64_t revision = end; revision >= first; revision--) {
        const struct known_grant *grant = ended_at(model, revision);
        bool named = grant != NULL && grant_id_compare(grant->id, command_get_grant(command)) == 0;
        if (grant == NULL) {
            end = revision - 1; /* the previous family's barrier was done at once */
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

/* Points confirm a lock as they confirm an end. A point's own lock has no barrier. */
static void locked(struct enforcement_model *model, const struct command *command, const struct store_outcome *outcome)
{
    struct lock lock;
    lapse_result decoded = lock_decode(command->lock.lock, &lock, NULL);
    CHECK(lapse_is_ok(decoded));
    if (lock.kind == LOCK_POINT) {
        return;
    }
    struct slice scope = lock.kind == LOCK_RESOURCE ? lock.target : slice_str("*");
    struct known_barrier *barrier = open_barrier(model, outcome->revision, scope);
    expect_points(model, barrier, outcome->revision);
    check_named(model, barrier, &model_find_lock(model, lock.kind, lock.target)->barrier);
    barrier->done = barrier->n_expected == 0;
}

/* The events of all ended logins name one common barrier. */
static void logged_out(struct enforcement_model *model, const struct store_outcome *outcome)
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

void enforcement_model_applied(struct enforcement_model *model, const struct command *command,
                               const struct store_outcome *outcome)
{
    bool works = outcome->error.code == LAPSE_OK && !outcome->repeated;
    if (works && command->type >= COMMAND_CANCEL && command->type <= COMMAND_REVOKE) {
        if (find_barrier(model, outcome->revision) == NULL) { /* else it was a task, and its sweep has opened one */
            ended(model, command, outcome);
        }
    } else if (command->type == COMMAND_LOCK && works) {
        if (find_barrier(model, outcome->revision) == NULL) { /* else its sweep of a person's agents has opened one */
            locked(model, command, outcome);
        }
    } else if ((command->type == COMMAND_LOG_OUT ||
                (command->type == COMMAND_REMOVE_ACCOUNT && outcome->n_events > 1)) &&
               works) {
        logged_out(model, outcome);
    } else if (command->type == COMMAND_RECORD_RECEIPTS) {
        note_receipts(model, command->record_receipts.receipts);
    }
    for (uint32_t i = 0; i < model->n_barriers; i++) {
        if (model->barriers[i].closing) {
            close_barrier(model, &model->barriers[i]);
        }
    }
}

/* --- The end of a run --- */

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
