/* Checks each grant's life cycle (G4, G7) with a model that is based on the diagram in proto/grant/grant.h and is
 * independent of the store.
 *
 * The model reads the history of events. It accepts only the transitions of the diagram, times that agree with
 * deadlines, and one final event for each grant. After each event it records the combined hash of all live grants,
 * which every listing at that revision must match. */
#include "tests/sim/oracle/oracle_internal.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "proto/model.h"
#include "tests/sim/network.h"

/* Time within which a timer's command is submitted (one iteration of the loop). check_lateness adds the time to reach a
 * majority when all links are at their slowest. */
#define LATE_MS 20

struct model_grant {
    struct grant_id id, parent, extended;
    bool extends; /* It extends another grant, so its deadline is fixed when it is requested. */
    uint32_t state;
    uint32_t uses, max_uses;
    int64_t requested_ms, approved_ms, duration_ms, not_before_ms, deadline_ms, pending_until_ms;
    int64_t length_ms;   /* The requested duration, also if it was specified as a deadline. */
    int64_t shortest_ms; /* The shortest duration that an approver has allowed, or 0. */
    bool fixed;          /* The deadline may no longer change. */
    uint64_t ended_revision;
    uint64_t live_hash;
};

struct grants_model {
    struct sim *sim;
    const struct tasks_model *tasks;
    struct model_grant *grants;
    uint32_t n, max;
    uint32_t *slots; /* Open-addressing hash table of indexes in `grants`, plus 1. */
    uint32_t n_slots;
    uint64_t live_hash;
    uint64_t *live_hashes; /* Indexed by revision - 1. */
    uint64_t n_revisions, revisions_max;
    int64_t slow_until_ms; /* Cluster time runs at half speed until it reaches this value. */
};

struct grants_model *grants_model_new(struct sim *sim, const struct tasks_model *tasks)
{
    struct grants_model *model = mem_calloc(1, sizeof(*model));
    model->sim = sim;
    model->tasks = tasks;
    model->n_slots = 1024;
    model->slots = mem_calloc(model->n_slots, sizeof(*model->slots));
    return model;
}

void grants_model_free(struct grants_model *model)
{
    free(model->grants);
    free(model->slots);
    free(model->live_hashes);
    free(model);
}

/* --- A table of grants -------------------------------------------------------------------------------------------- */

static uint32_t *slot_of(const struct grants_model *model, struct grant_id id)
{
    uint32_t at = (uint32_t)sim_hash_bytes(3, slice_of(id.bytes, sizeof(id.bytes))) & (model->n_slots - 1);
    while (model->slots[at] != 0 && grant_id_compare(model->grants[model->slots[at] - 1].id, id) != 0) {
        at = (at + 1) & (model->n_slots - 1);
    }
    return &model->slots[at];
}

static struct model_grant *find_model_grant(const struct grants_model *model, struct grant_id id)
{
    uint32_t slot = *slot_of(model, id);
    return slot == 0 ? NULL : &model->grants[slot - 1];
}

static void grow_slots(struct grants_model *model)
{
    free(model->slots);
    model->n_slots *= 2;
    model->slots = mem_calloc(model->n_slots, sizeof(*model->slots));
    for (uint32_t i = 0; i < model->n; i++) {
        *slot_of(model, model->grants[i].id) = i + 1;
    }
}

static struct model_grant *add_model_grant(struct grants_model *model, struct grant_id id)
{
    if (2 * model->n >= model->n_slots) {
        grow_slots(model);
    }
    if (model->n == model->max) {
        model->max = model->max == 0 ? 256 : model->max * 2;
        model->grants = mem_realloc(model->grants, model->max * sizeof(*model->grants));
    }
    struct model_grant *grant = &model->grants[model->n++];
    *grant = (struct model_grant){.id = id};
    *slot_of(model, id) = model->n;
    return grant;
}

bool grants_model_ended(const struct grants_model *model, struct grant_id id, uint64_t *ended)
{
    const struct model_grant *grant = find_model_grant(model, id);
    if (grant == NULL || grant->ended_revision == 0) {
        return false;
    }
    *ended = grant->ended_revision;
    return true;
}

int64_t grants_model_next_deadline(const struct grants_model *model)
{
    int64_t next = INT64_MAX;
    for (uint32_t i = 0; i < model->n; i++) {
        const struct model_grant *grant = &model->grants[i];
        if (grant->state == GRANT_ACTIVE && grant->deadline_ms < next) {
            next = grant->deadline_ms;
        }
    }
    return next;
}

uint64_t grants_model_live_hash(const struct grants_model *model, uint64_t revision)
{
    return revision == 0 || revision > model->n_revisions ? 0 : model->live_hashes[revision - 1];
}

/* --- State transitions -------------------------------------------------------------------------------------------- */

/* The states between which each type of event may move a grant. */
struct arrow {
    uint32_t from; /* Bit set of 1 << state; 0 for a new grant. */
    uint32_t to;
    bool before_deadline; /* The transition is allowed only before the deadline. */
};

#define BIT(state) (1u << (state))

static const struct arrow arrows[] = {
    [STORE_EVENT_REQUESTED] = {0, GRANT_PENDING, false},
    [STORE_EVENT_APPROVED] = {BIT(GRANT_PENDING), GRANT_APPROVED, false},
    /* After a period without a leader, both the start and the deadline may be due. The grant then becomes active and
     * expires at once. */
    [STORE_EVENT_ACTIVATED] = {BIT(GRANT_APPROVED), GRANT_ACTIVE, false},
    [STORE_EVENT_USED] = {BIT(GRANT_ACTIVE), GRANT_ACTIVE, true},
    [STORE_EVENT_EXPIRED] = {BIT(GRANT_ACTIVE) | BIT(GRANT_APPROVED), GRANT_EXPIRED, false},
    [STORE_EVENT_REVOKED] = {BIT(GRANT_ACTIVE) | BIT(GRANT_APPROVED), GRANT_REVOKED, true},
    [STORE_EVENT_COMPLETED] = {BIT(GRANT_ACTIVE), GRANT_COMPLETED, true},
    [STORE_EVENT_EXHAUSTED] = {BIT(GRANT_ACTIVE), GRANT_EXHAUSTED, true},
    [STORE_EVENT_DENIED] = {BIT(GRANT_PENDING), GRANT_DENIED, false},
    [STORE_EVENT_CANCELLED] = {BIT(GRANT_PENDING) | BIT(GRANT_APPROVED), GRANT_CANCELLED, false},
    [STORE_EVENT_TIMED_OUT] = {BIT(GRANT_PENDING), GRANT_TIMED_OUT, false},
    [STORE_EVENT_TOKEN_SET] = {BIT(GRANT_ACTIVE), GRANT_ACTIVE, true},
};

static const char *check_arrow(const struct model_grant *known, const struct store_event *event)
{
    if (event->type >= sizeof(arrows) / sizeof(arrows[0]) || arrows[event->type].to == 0) {
        return "is of a type that concerns no grant";
    }
    const struct arrow *arrow = &arrows[event->type];
    if (known->ended_revision != 0) {
        return "comes after the grant's end";
    }
    if (known->state == 0 ? arrow->from != 0 : (arrow->from & BIT(known->state)) == 0) {
        return "is not a valid transition from the grant's state";
    }
    bool one_of_several = event->type == STORE_EVENT_APPROVED && event->grant->state == GRANT_PENDING;
    if (event->grant->state != arrow->to && !one_of_several) {
        return "leads to a state that does not match its type";
    }
    /* A derived grant may be revoked after its deadline if no ADVANCE command (which processes due transitions) came
     * between its start and its deadline. It then has no transition to EXPIRED (store/grants/transition.c). */
    bool orphan = event->type == STORE_EVENT_REVOKED && known->state == GRANT_APPROVED &&
                  slice_equal(event->grant->reason, slice_str("parent ended"));
    if (arrow->before_deadline && !orphan && known->deadline_ms != 0 && event->time_ms >= known->deadline_ms) {
        return "happens at or after the deadline";
    }
    return NULL;
}

/* Returns the parent's deadline, which limits a derived grant, or INT64_MAX without a parent. */
static int64_t latest_end_ms(const struct grants_model *model, const struct model_grant *known)
{
    const struct model_grant *parent = grant_id_is_zero(known->parent) ? NULL : find_model_grant(model, known->parent);
    return parent == NULL ? INT64_MAX : parent->deadline_ms;
}

/* Returns the cluster time at which `duration_ms` of real time has passed since `begin_ms`. Part of it may run at half
 * speed. */
static int64_t add_real_duration(const struct grants_model *model, int64_t begin_ms, int64_t duration_ms)
{
    int64_t slow_ms = model->slow_until_ms - begin_ms;
    return slow_ms <= 0                ? begin_ms + duration_ms
           : slow_ms < duration_ms / 2 ? begin_ms + duration_ms - slow_ms
                                       : begin_ms + duration_ms - duration_ms / 2;
}

/* Returns the deadline of the grant that an extension extends, or 0. */
static int64_t extended_deadline_ms(const struct grants_model *model, struct grant_id extended)
{
    return grant_id_is_zero(extended) ? 0 : find_model_grant(model, extended)->deadline_ms;
}

/* Follows the approvers' durations. The workloads repeat the duration in the comment, so that the model does not depend
 * on what the store has recorded of it. */
static const char *follow_durations(const struct grants_model *model, struct model_grant *known,
                                    const struct store_event *event)
{
    const struct grant *grant = event->grant;
    if (event->type == STORE_EVENT_REQUESTED) {
        const int64_t begin_ms =
            max_i64(max_i64(event->time_ms, grant->not_before_ms), extended_deadline_ms(model, grant->extends));
        known->length_ms = grant->duration_ms != 0 ? grant->duration_ms : grant->deadline_ms - begin_ms;
    }
    if (event->type == STORE_EVENT_APPROVED && grant->n_approvals > 0 && event->actor.len > 0) {
        const struct grant_approval *last = &grant->approvals[grant->n_approvals - 1];
        char comment[32];
        const int64_t allowed_ms =
            slice_to_cstr(last->comment, comment, sizeof comment) ? strtoll(comment, NULL, 10) : 0;
        if (allowed_ms > known->length_ms) {
            return "approves more than the requested duration";
        }
        if (last->duration_ms != (allowed_ms < known->length_ms ? allowed_ms : 0)) {
            return "does not record the approver's duration";
        }
        if (last->duration_ms != 0 && (known->shortest_ms == 0 || allowed_ms < known->shortest_ms)) {
            known->shortest_ms = allowed_ms;
        }
    }
    return grant->approved_duration_ms == known->shortest_ms &&
                   grant->requested_duration_ms == (known->shortest_ms == 0 ? 0 : known->length_ms)
               ? NULL
               : "does not show the requested and the shortest approved duration";
}

/* Checks the deadline that the last approval gives a shortened request. */
static const char *check_shortened_deadline(const struct grants_model *model, const struct model_grant *known,
                                            const struct store_event *event)
{
    const int64_t begin_ms = max_i64(event->time_ms, known->not_before_ms);
    int64_t end_ms = max_i64(add_real_duration(model, begin_ms, known->shortest_ms),
                             extended_deadline_ms(model, known->extended) + known->shortest_ms);
    if (known->deadline_ms != 0) {
        end_ms = min_i64(end_ms, known->deadline_ms);
    }
    end_ms = min_i64(end_ms, latest_end_ms(model, known));
    end_ms = min_i64(end_ms, tasks_model_end_ms(model->tasks, event->grant->task_id, event->time_ms));
    return event->grant->deadline_ms == end_ms ? NULL : "sets a deadline other than start + the shortest duration";
}

static const char *check_deadline(const struct grants_model *model, const struct model_grant *known,
                                  const struct store_event *event)
{
    const struct grant *grant = event->grant;
    if (known->shortest_ms != 0 && event->type == STORE_EVENT_APPROVED && grant->state == GRANT_APPROVED) {
        return check_shortened_deadline(model, known, event);
    }
    bool known_before = known->extends && event->type != STORE_EVENT_REQUESTED;
    const int64_t task_ms = tasks_model_end_ms(model->tasks, grant->task_id, event->time_ms);
    bool is_cut = !known->fixed && grant->deadline_ms == task_ms && task_ms < known->deadline_ms;
    if ((known->fixed || known_before) && grant->deadline_ms != known->deadline_ms && !is_cut) {
        return "moves the deadline";
    }
    bool decided = event->type == STORE_EVENT_APPROVED && grant->state == GRANT_APPROVED;
    if (decided && known->duration_ms != 0 && !known->extends) {
        int64_t begin = event->time_ms > known->not_before_ms ? event->time_ms : known->not_before_ms;
        int64_t end_ms = add_real_duration(model, begin, known->duration_ms);
        int64_t latest_ms = min_i64(latest_end_ms(model, known), task_ms);
        if (grant->deadline_ms != (end_ms < latest_ms ? end_ms : latest_ms)) {
            return "sets a deadline other than start + duration";
        }
    }
    if (event->type == STORE_EVENT_ACTIVATED && (grant->deadline_ms == 0 || event->time_ms < known->not_before_ms)) {
        return "activates without a deadline, or too early";
    }
    if (event->type == STORE_EVENT_EXPIRED && event->time_ms < known->deadline_ms) {
        return "expires before the deadline";
    }
    if (event->type == STORE_EVENT_TIMED_OUT && event->time_ms < known->pending_until_ms &&
        (known->deadline_ms == 0 || event->time_ms < known->deadline_ms)) {
        return "lapses too early";
    }
    return NULL;
}

/* Checks the recorded end time. Access ends at its deadline, however late that is recorded, or at the time of its event
 * if that is earlier. */
static const char *check_end(const struct model_grant *known, const struct store_event *event)
{
    const struct grant *grant = event->grant;
    if (!grant_state_is_ended(grant->state)) {
        return grant->ended_ms != 0 || grant->end_recorded_ms != 0 ? "has an end time although the grant has not ended"
                                                                   : NULL;
    }
    int64_t latest_ms = known->fixed ? known->deadline_ms : known->pending_until_ms;
    if (grant->end_recorded_ms != event->time_ms ||
        grant->ended_ms != (event->time_ms < latest_ms ? event->time_ms : latest_ms)) {
        return "has an end time other than the earlier of its deadline and its event time";
    }
    return grant->activated_ms > grant->ended_ms ? "ends before it began" : NULL;
}

/* Checks that due transitions are recorded promptly while there are no faults. */
static const char *check_lateness(const struct grants_model *model, const struct model_grant *known,
                                  const struct store_event *event)
{
    int64_t due_ms = INT64_MAX;
    if (event->type == STORE_EVENT_EXPIRED) {
        due_ms = known->deadline_ms;
    } else if (event->type == STORE_EVENT_TIMED_OUT) {
        due_ms = known->pending_until_ms;
    } else if (event->type == STORE_EVENT_ACTIVATED && known->not_before_ms > known->requested_ms) {
        due_ms = known->not_before_ms > known->approved_ms ? known->not_before_ms : known->approved_ms;
    }
    bool quiet = model->sim->now_us > model->sim->quiet_at_us;
    int64_t late_ms = LATE_MS + network_delay_max_us(model->sim->network) / SIM_MILLISECOND;
    return quiet && due_ms < event->time_ms - late_ms ? "is late although no fault is active" : NULL;
}

static const char *check_uses(const struct model_grant *known, const struct store_event *event)
{
    const struct grant *grant = event->grant;
    if (event->type == STORE_EVENT_USED ? grant->uses <= known->uses : grant->uses != known->uses) {
        return "counts uses wrongly";
    }
    if (known->max_uses != 0 && grant->uses > known->max_uses) {
        return "allows more uses than granted";
    }
    if (event->type == STORE_EVENT_EXHAUSTED && grant->uses != known->max_uses) {
        return "is exhausted before its last use";
    }
    return NULL;
}

static void update_model_grant(struct model_grant *known, const struct store_event *event)
{
    const struct grant *grant = event->grant;
    if (event->type == STORE_EVENT_REQUESTED) {
        known->parent = grant->parent;
        known->extended = grant->extends;
        known->extends = !grant_id_is_zero(grant->extends);
        known->requested_ms = event->time_ms;
        known->duration_ms = grant->duration_ms;
        known->not_before_ms = grant->not_before_ms;
        known->pending_until_ms = grant->pending_until_ms;
        known->max_uses = grant->max_uses;
    }
    if (event->type == STORE_EVENT_APPROVED) {
        known->approved_ms = event->time_ms;
    }
    known->state = grant->state;
    known->uses = grant->uses;
    known->deadline_ms = grant->deadline_ms;
    known->fixed = known->fixed || grant->state == GRANT_APPROVED;
    known->live_hash = oracle_hash_live(grant);
    if (grant_state_is_ended(grant->state)) {
        known->ended_revision = event->revision;
    }
}

static void grant_event(struct grants_model *model, const struct store_event *event)
{
    struct model_grant *known = find_model_grant(model, event->grant->id);
    if (known == NULL) {
        known = add_model_grant(model, event->grant->id);
    }
    const char *wrong = check_arrow(known, event);
    wrong = wrong != NULL ? wrong : follow_durations(model, known, event);
    wrong = wrong != NULL ? wrong : check_deadline(model, known, event);
    wrong = wrong != NULL ? wrong : check_end(known, event);
    wrong = wrong != NULL ? wrong : check_lateness(model, known, event);
    wrong = wrong != NULL || event->type == STORE_EVENT_REQUESTED ? wrong : check_uses(known, event);
    if (wrong != NULL) {
        sim_fail(model->sim, "G4", "revision %" PRIu64 " (%s at %" PRId64 ", grant in %s, deadline %" PRId64 ") %s",
                 event->revision, store_event_name(event->type), event->time_ms,
                 known->state == 0 ? "no state" : grant_state_name(known->state), known->deadline_ms, wrong);
    }
    model->live_hash ^= known->live_hash;
    update_model_grant(known, event);
    model->live_hash ^= known->live_hash;
}

void grants_model_event(struct grants_model *model, const struct store_event *event)
{
    if (event->type == STORE_EVENT_TIME_SET) {
        struct cluster_time time = {0};
        CHECK(cluster_time_read(event->object->value, &time));
        model->slow_until_ms = time.slow_until_ms;
    }
    if (event->grant != NULL && (event->type <= STORE_EVENT_TIMED_OUT || event->type == STORE_EVENT_TOKEN_SET)) {
        grant_event(model, event);
    }
    if (model->n_revisions == model->revisions_max) {
        model->revisions_max = model->revisions_max == 0 ? 1024 : model->revisions_max * 2;
        model->live_hashes = mem_realloc(model->live_hashes, model->revisions_max * sizeof(*model->live_hashes));
    }
    model->live_hashes[model->n_revisions++] = model->live_hash;
}
