/* Commands about enforcement points: they register, they are over, and what they report in between.
 *
 *   REGISTER --> others of its id are fenced --> POINT_REGISTERED; refused for a locked id
 *   RECEIPTS --> barrier by barrier, in the order given; LAPSED and LEFT end the instance
 *   END_POINT -> POINT_ENDED; a receipt for each barrier that waits for it; its sessions are forgotten. When something
 *                that it had let in may go on, it stays as GONE, and later barriers name it
 *
 * A point repeats itself after each loss of its connection: what is so already is a success without an event. */
#include "store/enforcement/apply_points.h"

#include "base/check.h"
#include "base/minmax.h"
#include "proto/command/command_internal.h"
#include "store/enforcement/barrier_steps.h"
#include "store/enforcement/limits.h"
#include "store/governance/governance.h"
#include "store/limits.h"

/* The state that the command asks for has been there since `revision`. */
static lapse_result unchanged(struct apply *apply, uint64_t revision)
{
    apply->outcome->repeated = true;
    apply->outcome->revision = revision;
    return lapse_ok();
}

static bool is_registered(const struct store *store, uint32_t item)
{
    return item != 0 && point_is_registered(points_at(&store->points, item));
}

static void tell_point(struct apply *apply, enum store_event_type type, uint32_t item, enum point_end ended)
{
    struct point point;
    point_read(points_at(&apply->store->points, item), apply->store->strings.chunks, &point);
    point.ended = ended;
    if (type == STORE_EVENT_POINT_REGISTERED)
        point.advisory = apply->command->advisory;
    else
        points_note_change(&apply->store->points, item);
    const struct store_event event = {.type = type, .point = &point};
    transition_tell(apply, &event);
}

/* Going away */

/* Takes the point and its sessions off the digest, for a change; the caller puts the point back. */
static struct point_item *take_out(struct store *store, uint32_t item)
{
    struct points *points = &store->points;
    digest_sub(&store->sum, points_at(points, item)->sessions_sum);
    sessions_leave(&store->sessions, points_at(points, item));
    digest_sub(&store->sum, point_digest(points_at(points, item), store->strings.chunks));
    return slabs_edit(&points->items, item);
}

/* Receipts still name its id: the item stays until the last of them has gone. */
static void retire_point(struct store *store, uint32_t item)
{
    struct points *points = &store->points;
    struct point_item *point = take_out(store, item);
    points_unlist(points, store->strings.chunks, item);
    strings_unref(&store->strings, point->principal);
    strings_unref(&store->strings, point->scope);
    strings_unref(&store->strings, point->address);
    point->principal = point->scope = point->address = 0;
    point->gone_ms = u48_of(0);
    point->level = 0;
    point->state = POINT_OVER;
    if (point->named > 0) {
        digest_add(&store->sum, point_digest(point, store->strings.chunks));
        return;
    }
    strings_unref(&store->strings, point->id);
    points_erase(points, item);
}

/* Makes room for one more point that is GONE: removes the oldest of the same principal, or of all. */
static void make_room_for_gone(struct store *store, string_id principal)
{
    const struct points *points = &store->points;
    uint32_t first;
    if (points_of_principal(points, POINTS_GONE_BY_PRINCIPAL, principal, &first) >= LIMIT_POINTS_GONE_PER_PRINCIPAL)
        retire_point(store, points_listed(points, POINTS_GONE_BY_PRINCIPAL, first));
    else if (points->n_gone >= LIMIT_POINTS_GONE)
        retire_point(store, points_listed(points, POINTS_GONE_BY_AGE, 0));
}

/* REGISTER */

static bool same_terms(const struct store *store, const struct point_item *item, const struct command *command)
{
    return slice_equal(store_string(store, item->id), command->text) &&
           slice_equal(store_string(store, item->principal), command->principal) &&
           slice_equal(store_string(store, item->scope), command->scope) && item->lease_ms == command->lease_ms &&
           item->ends == command->ends && item->grace_ms == command->grace_ms &&
           slice_equal(store_string(store, item->address), command->address) && item->level == command->count;
}

static lapse_result check_known(struct apply *apply, uint32_t item)
{
    const struct point_item *point = points_at(&apply->store->points, item);
    if (!point_is_registered(point))
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "this instance was ended; drop the cache and register with a new instance");
    if (!same_terms(apply->store, point, apply->command))
        return lapse_fail(apply_error(apply), LAPSE_ALREADY_EXISTS,
                          "this instance is registered with other terms; draw a new instance to change them");
    return unchanged(apply, u48_get(point->revision));
}

bool points_has_registered(const struct store *store, struct slice id)
{
    const struct points *points = &store->points;
    uint8_t *const *chunks = store->strings.chunks;
    for (uint32_t i = points_behind(points, chunks, id, 0), at; (at = points_with_id(points, chunks, id, i)) != 0; i++)
        if (points_at(points, at)->state != POINT_GONE)
            return true;
    return false;
}

/* The id must be free, or the caller's. */
static lapse_result check_id(struct apply *apply)
{
    const struct store *store = apply->store;
    const struct points *points = &store->points;
    uint8_t *const *chunks = store->strings.chunks;
    uint32_t n = 0;
    const struct slice id = apply->command->text;
    for (uint32_t i = points_behind(points, chunks, id, 0), at; (at = points_with_id(points, chunks, id, i)) != 0;
         i++) {
        const struct point_item *item = points_at(points, at);
        if (item->state == POINT_GONE)
            continue;
        n++;
        if (!slice_equal(string_at(chunks, item->principal), apply->command->principal))
            return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                              "another principal has a point of that id registered; choose another id");
    }
    if (n >= LIMIT_POINT_INSTANCES)
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "%u instances of that id are not ended yet; wait until their leases have run out", n);
    if (!point_owner_allows(store, apply->command->text, apply->command->principal))
        return lapse_fail(
            apply_error(apply), LAPSE_PERMISSION_DENIED,
            "that id is another principal's: choose another id. When its machine was replaced, an operator "
            "takes the role enforcer from the old one");
    return lapse_ok();
}

static lapse_result check_points(struct apply *apply)
{
    const struct store *store = apply->store;
    const struct points *points = &store->points;
    string_id principal = strings_find(&store->strings, apply->command->principal);
    uint32_t first, registered = points->n - points->n_gone;
    if (registered >= LIMIT_POINTS - 1) /* the last one is for points_register_unknown() */
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED, "%u points are registered, which is the limit",
                          registered);
    uint32_t own = points_of_principal(points, POINTS_BY_PRINCIPAL, principal, &first);
    if (own >= LIMIT_POINTS_PER_PRINCIPAL)
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "%u points are registered by this principal, which is the limit; use another one", own);
    return lapse_ok();
}

void points_fence(struct apply *apply, struct slice id)
{
    struct store *store = apply->store;
    struct points *points = &store->points;
    uint8_t *const *chunks = store->strings.chunks;
    for (uint32_t i = points_behind(points, chunks, id, 0), at; (at = points_with_id(points, chunks, id, i)) != 0;
         i++) {
        const struct point_item *item = points_at(points, at);
        if (item->state != POINT_LIVE)
            continue;
        digest_sub(&store->sum, point_digest(item, chunks));
        ((struct point_item *)slabs_edit(&points->items, at))->state = POINT_FENCED;
        digest_add(&store->sum, point_digest(points_at(points, at), chunks));
        tell_point(apply, STORE_EVENT_POINT_FENCED, at, 0);
    }
}

/* A new instance that ends the same things takes over what earlier instances of its id may have left open. One that
 * only asks can't: it doesn't know their calls. */
static void answer_for_gone(struct apply *apply)
{
    struct store *store = apply->store;
    const struct command *command = apply->command;
    const struct points *points = &store->points;
    uint8_t *const *chunks = store->strings.chunks;
    uint32_t i = points_behind(points, chunks, command->text, 0), at;
    while ((at = points_with_id(points, chunks, command->text, i)) != 0) {
        const struct point_item *item = points_at(points, at);
        if (item->state == POINT_GONE && item->ends == command->ends && item->ends != POINT_ENDS_ASKS &&
            slice_equal(string_at(chunks, item->principal), command->principal))
            retire_point(store, at); /* the next one takes its place */
        else
            i++;
    }
}

static void insert_point(struct apply *apply, const struct command *command)
{
    struct store *store = apply->store;
    struct point_item point = {
        .state = POINT_LIVE,
        .instance = command->instance,
        .revision = u48_of(store->revision + 1),
        .registered_ms = u48_of((uint64_t)apply->now_ms),
        .lease_ms = command->lease_ms,
        .ends = (uint8_t)command->ends,
        .grace_ms = command->grace_ms,
        .level = command->count,
        .id = strings_intern(&store->strings, command->text),
        .principal = strings_intern(&store->strings, command->principal),
        .scope = strings_intern(&store->strings, command->scope),
        .address = strings_intern(&store->strings, command->address),
    };
    uint32_t item = points_insert(&store->points, store->strings.chunks, &point);
    digest_add(&store->sum, point_digest(&point, store->strings.chunks));
    point_owner_follow(store, command->text);
    tell_point(apply, STORE_EVENT_POINT_REGISTERED, item, 0);
}

lapse_result apply_register(struct apply *apply)
{
    struct store *store = apply->store;
    const struct command *command = apply->command;
    lapse_result result = apply_permit(apply);
    if (lapse_is_ok(result) && !store_may_guard(store, command->principal, command->scope))
        result = lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                            "the role enforcer doesn't let it guard all of this scope; ask an operator, or name less");
    const struct object *lock = locks_of_point(store, command->text, apply->now_ms);
    if (lapse_is_ok(result) && lock != NULL)
        result = locks_refuse(lock, LAPSE_PERMISSION_DENIED, apply_error(apply));
    if (lapse_is_ok(result))
        result = level_permits_point(apply);
    if (!lapse_is_ok(result))
        return result;
    uint32_t known = points_find(&store->points, &command->instance);
    if (known != 0)
        return check_known(apply, known);
    result = check_id(apply);
    if (lapse_is_ok(result))
        result = check_points(apply);
    if (!apply_acts(apply, result))
        return result;
    points_fence(apply, command->text);
    answer_for_gone(apply);
    insert_point(apply, command);
    point_owner_keep(apply, command->text, command->principal);
    return lapse_ok();
}

static bool has_point_of(const struct store *store, struct slice principal)
{
    const struct points *points = &store->points;
    string_id id = strings_find(&store->strings, principal);
    uint32_t first;
    return points_of_principal(points, POINTS_BY_PRINCIPAL, id, &first) > 0 ||
           points_of_principal(points, POINTS_GONE_BY_PRINCIPAL, id, &first) > 0;
}

void points_register_unknown(struct apply *apply, struct slice principal)
{
    struct command command = {.type = COMMAND_REGISTER,
                              .principal = principal,
                              .text = slice_str("before-restore"),
                              .scope = slice_str("*"),
                              .lease_ms = LIMIT_LEASE_MS_MAX,
                              .grace_ms = LIMIT_GRACE_MS_MAX,
                              .ends = POINT_ENDS_ALWAYS};
    if (has_point_of(apply->store, principal)) /* of an epoch that was hardly there */
        return;
    /* The epoch's number is in no other instance: those are drawn at random. */
    memcpy(command.instance.bytes, &apply->store->epoch, sizeof apply->store->epoch);
    insert_point(apply, &command);
}

/* RECEIPTS, END_POINT */

/* When a newer instance of the same id registered that ends the same things, and so answers for what this one had let
 * in. UINT64_MAX: there is none. */
static uint64_t successor_since(const struct store *store, uint32_t item)
{
    const struct points *points = &store->points;
    const struct point_item *point = points_at(points, item);
    uint8_t *const *chunks = store->strings.chunks;
    uint32_t i = points_behind(points, chunks, string_at(chunks, point->id), u48_get(point->revision));
    const struct point_item *next = i < points->n ? points_at(points, points_listed(points, POINTS_BY_ID, i)) : NULL;
    bool answers = next != NULL && next->id == point->id && next->ends == point->ends && next->ends != POINT_ENDS_ASKS;
    return answers ? u48_get(next->revision) : UINT64_MAX;
}

static void end_point(struct apply *apply, uint32_t item, enum point_end end, int64_t time_ms)
{
    struct store *store = apply->store;
    bool left = end == POINT_END_LEFT || end == POINT_END_LEFT_OPEN;
    const struct receipt receipt = {.level = left ? RECEIPT_LEFT : RECEIPT_LAPSED,
                                    .time_ms = time_ms,
                                    .not_ended = point_leaves_open(points_at(&store->points, item)->ends, end)};
    uint64_t answered_since = successor_since(store, item);
    string_id id = strings_ref(&store->strings, points_at(&store->points, item)->id);
    tell_point(apply, STORE_EVENT_POINT_ENDED, item, end);
    point_owner_left(apply, store_string(store, id));
    barriers_give_up(apply, item, &receipt, answered_since);
    if (receipt.not_ended && answered_since == UINT64_MAX) {
        /* It may have left something open: later barriers name it. */
        make_room_for_gone(store, points_at(&store->points, item)->principal);
        struct point_item *point = take_out(store, item);
        points_set_gone(&store->points, store->strings.chunks, item, apply->now_ms);
        digest_add(&store->sum, point_digest(point, store->strings.chunks));
    } else {
        retire_point(store, item);
    }
    point_owner_follow(store, store_string(store, id));
    strings_unref(&store->strings, id);
}

static void take_receipt(struct apply *apply, const struct receipt *receipt)
{
    struct store *store = apply->store;
    uint32_t item = points_find(&store->points, &receipt->instance);
    if (!is_registered(store, item))
        return;
    if (receipt->level != RECEIPT_LAPSED && receipt->level != RECEIPT_LEFT)
        barrier_receive(apply, receipt, item);
    else if (store_barrier_waits_for(store, receipt->barrier, receipt->instance))
        end_point(apply, item, receipt->level == RECEIPT_LEFT ? POINT_END_LEFT : POINT_END_LAPSED, receipt->time_ms);
}

lapse_result apply_receipts(struct apply *apply)
{
    struct slice receipts = apply->command->receipts;
    struct receipt receipt;
    lapse_result result = apply_permit(apply);
    while (lapse_is_ok(result) && receipts_next(&receipts, &receipt)) {
        do
            take_receipt(apply, &receipt);
        while (receipt_next_instance(&receipt));
    }
    return result;
}

lapse_result apply_end_point(struct apply *apply)
{
    lapse_result result = apply_permit(apply);
    if (!lapse_is_ok(result))
        return result;
    uint32_t item = points_find(&apply->store->points, &apply->command->instance);
    if (!is_registered(apply->store, item))
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND,
                          "no such instance is registered; there is nothing to end");
    end_point(apply, item, (enum point_end)apply->command->count, apply->now_ms);
    return lapse_ok();
}

/* SESSION_BEGIN, SESSION_END */

lapse_result points_find_reporter(struct apply *apply, uint32_t *point)
{
    const struct store *store = apply->store;
    lapse_result result = apply_permit(apply);
    if (!lapse_is_ok(result))
        return result;
    *point = points_find(&store->points, &apply->command->instance);
    if (!is_registered(store, *point))
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND,
                          "this instance is not registered (any more); register anew");
    if (!slice_equal(store_string(store, points_at(&store->points, *point)->principal), apply->command->principal))
        return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                          "another principal registered this instance; only it reports its sessions");
    return lapse_ok();
}

static lapse_result check_session_grant(struct apply *apply, uint32_t point)
{
    const struct store *store = apply->store;
    uint32_t slot = slot_find(store, apply->command->grant);
    if (slot == 0)
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND,
                          "no such grant here; a session needs one that is ACTIVE");
    struct slice scope = store_string(store, points_at(&store->points, point)->scope);
    if (!scope_overlaps(scope, store_string(store, store_record(store, slot)->resource)))
        return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                          "the grant is for nothing that this point guards");
    /* A call may be told after its grant has ended, and is then the one that an auditor asks about. */
    struct grant grant;
    if (apply->command->calls && store_get(store, apply->command->grant, &grant) && grant.activated_ms != 0)
        return lapse_ok();
    enum grant_state state = state_at(store, slot, apply->now_ms);
    if (state != GRANT_ACTIVE)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "the grant is %s; a session needs one that is ACTIVE", grant_state_name(state));
    return locks_permit_grant(apply, slot);
}

/* One principal may have as many sessions as places are left free for the others, and no more. */
static lapse_result check_session_share(struct apply *apply, uint32_t point)
{
    const struct store *store = apply->store;
    const struct points *points = &store->points;
    string_id principal = points_at(points, point)->principal;
    uint32_t own = 0, free_places = LIMIT_SESSIONS - store->sessions.n;
    if (store->sessions.n < free_places) /* and nobody has to count */
        return lapse_ok();
    uint32_t first, n = points_of_principal(points, POINTS_BY_PRINCIPAL, principal, &first);
    for (uint32_t i = first; i < first + n; i++)
        own += points_at(points, points_listed(points, POINTS_BY_PRINCIPAL, i))->sessions;
    if (own < free_places)
        return lapse_ok();
    return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                      "%u sessions are open at the points of %.*s, and %u places are left for all: end some of them",
                      own, SHOWN(store_string(store, principal)), free_places);
}

static lapse_result check_session_room(struct apply *apply, uint32_t point)
{
    const struct store *store = apply->store;
    if (store->sessions.n >= LIMIT_SESSIONS)
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED, "%u sessions are open, which is the limit",
                          LIMIT_SESSIONS);
    if (points_at(&store->points, point)->sessions >= LIMIT_SESSIONS_PER_POINT)
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "%u sessions are open at this point, which is the limit", LIMIT_SESSIONS_PER_POINT);
    return check_session_share(apply, point);
}

/* A point that was cut off reports an end later. The time it gives can't be in the future, nor before the session's
 * beginning. */
static int64_t session_ended_ms(const struct apply *apply, int64_t began_ms)
{
    int64_t said_ms = apply->command->until_ms;
    if (said_ms == 0 || said_ms > apply->now_ms)
        return apply->now_ms;
    return max_i64(said_ms, began_ms);
}

/* `other`: the grant that the session came from, or goes on under; zero: there is none. */
static void tell_session(struct apply *apply, enum store_event_type type, uint32_t item, struct grant_id other)
{
    const struct store *store = apply->store;
    struct session session;
    session_read(&store->sessions, &store->points, item, store->strings.chunks, &session);
    session.other_grant = other;
    if (type == STORE_EVENT_SESSION_ENDED) {
        session.ended_ms = session_ended_ms(apply, session.began_ms);
        session.record = apply->command->type == COMMAND_SESSION_END ? apply->command->text : (struct slice){0};
    }
    if (apply->command->type == COMMAND_SESSION_END && apply->command->calls) {
        session.call_end = (enum call_end)apply->command->count;
        session.barrier = apply->command->barrier;
        session.advisory = apply->command->advisory;
    }
    if (type == STORE_EVENT_SESSION_ENDING)
        session.reason = apply->command->text;
    const struct store_event event = {.type = type, .session = &session};
    transition_tell(apply, &event);
}

static void drop_session(struct store *store, uint32_t session)
{
    struct sessions *sessions = &store->sessions;
    const struct session_item *item = session_at(sessions, session);
    const struct point_item *point = points_at(&store->points, item->point);
    struct store_digest digest = session_digest(item, point, store->strings.chunks);
    digest_sub(&store->sum, digest);
    strings_unref(&store->strings, item->description);
    sessions_erase(sessions, &store->points, session, digest);
}

static void insert_session(struct apply *apply, uint32_t point, int64_t began_ms, struct grant_id other)
{
    struct store *store = apply->store;
    const struct command *command = apply->command;
    const struct session_item session = {
        .point = point,
        .description = strings_intern(&store->strings, command->text),
        .began_ms = u48_of((uint64_t)began_ms),
        .id = command->session,
        .grant = command->grant,
    };
    struct store_digest digest = session_digest(&session, points_at(&store->points, point), store->strings.chunks);
    uint32_t item = sessions_insert(&store->sessions, &store->points, &session, digest);
    digest_add(&store->sum, digest);
    tell_session(apply, STORE_EVENT_SESSION_BEGAN, item, other);
}

/* The same session reported again, or moved to another grant: then one record ends and another begins, and each names
 * the other grant. */
static lapse_result continue_session(struct apply *apply, uint32_t item, uint32_t point)
{
    struct store *store = apply->store;
    const struct session_item *session = session_at(&store->sessions, item);
    struct grant_id left = session->grant;
    if (session->point != point || !slice_equal(store_string(store, session->description), apply->command->text))
        return lapse_fail(apply_error(apply), LAPSE_ALREADY_EXISTS,
                          "this session has begun with other terms; draw a new id for each");
    if (grant_id_compare(left, apply->command->grant) == 0)
        return unchanged(apply, store->revision);
    lapse_result result = check_session_grant(apply, point);
    if (!apply_acts(apply, result))
        return result;
    int64_t moved_ms = session_ended_ms(apply, (int64_t)u48_get(session->began_ms));
    tell_session(apply, STORE_EVENT_SESSION_ENDED, item, apply->command->grant);
    drop_session(store, item);
    insert_session(apply, point, moved_ms, left);
    return lapse_ok();
}

lapse_result apply_session_begin(struct apply *apply)
{
    const struct store *store = apply->store;
    uint32_t point;
    lapse_result result = points_find_reporter(apply, &point);
    if (!lapse_is_ok(result))
        return result;
    uint32_t item = sessions_find(&store->sessions, &store->points, &apply->command->session);
    if (item != 0)
        return continue_session(apply, item, point);
    result = check_session_grant(apply, point);
    if (lapse_is_ok(result))
        result = check_session_room(apply, point);
    if (apply_acts(apply, result))
        insert_session(apply, point, apply->command->calls ? session_ended_ms(apply, 1) : apply->now_ms,
                       (struct grant_id){{0}});
    return result;
}

lapse_result apply_session_end(struct apply *apply)
{
    struct store *store = apply->store;
    uint32_t point;
    lapse_result result = points_find_reporter(apply, &point);
    if (!lapse_is_ok(result))
        return result;
    uint32_t item = sessions_find(&store->sessions, &store->points, &apply->command->session);
    if (item == 0 || session_at(&store->sessions, item)->point != point)
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND, "this instance has no such session open");
    if (!apply_acts(apply, result))
        return result;
    apply->outcome->grant = session_at(&store->sessions, item)->grant;
    tell_session(apply, STORE_EVENT_SESSION_ENDED, item, (struct grant_id){{0}});
    drop_session(store, item);
    return lapse_ok();
}

/* END_SESSION */

/* Changes nothing in the store: the session is open until its point reports the end. The caller's node asks a point
 * again that missed the event. */
lapse_result apply_end_session(struct apply *apply)
{
    const struct store *store = apply->store;
    const struct command *command = apply->command;
    uint32_t item = sessions_find(&store->sessions, &store->points, &command->session);
    if (item == 0)
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND,
                          "no such session is open: it is over, or the id is wrong (`lapse sessions` lists them)");
    uint32_t slot = slot_find(store, session_at(&store->sessions, item)->grant);
    lapse_result result =
        transitions_permit(store, transitions_find(COMMAND_END_SESSION, GRANT_NONE), command, slot, apply_error(apply));
    if (!apply_acts(apply, result))
        return result;
    apply->outcome->grant = session_at(&store->sessions, item)->grant;
    tell_session(apply, STORE_EVENT_SESSION_ENDING, item, (struct grant_id){{0}});
    return lapse_ok();
}
