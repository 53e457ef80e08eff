/* Tests the keys of the event filters, and their index, against a full scan that applies every subscriber's filter to
 * every event. Guarantees G5 and G7 depend on the index finding each subscriber that the scan finds. */
#include "base/check.h"
#include "node/edge/event_filter.h"
#include "proto/grant/lock.h"
#include "proto/model.h"
#include "proto/policy/admin_roles.h"
#include "tests/sim/prng.h"
#include "tests/unit/unit.h"

#define EPOCH 7
#define SUBSCRIBERS 100
#define STRING_SIZE 1024
/* Exceeds the number of every event type, so that the test includes types that are added later. */
#define EVENT_TYPES_MAX 100

struct subscriber {
    struct event_index_member member;
    struct core_call *call; /* NULL if the subscriber is not connected. */
    struct point_filter point;
    char scope[STRING_SIZE], locations[STRING_SIZE];
    bool is_matched;
};

static struct {
    struct prng prng;
    struct ring *ring;
    uint64_t revision;
    struct event_index index;
    struct subscriber subscribers[SUBSCRIBERS];
} f;

static void disconnect(struct subscriber *subscriber)
{
    event_index_remove(&f.index, &subscriber->member);
    if (subscriber->call != NULL)
        core_call_free(subscriber->call);
    subscriber->call = NULL;
}

static void set_up(void)
{
    f.ring = ring_new(4, 1 << 20);
    ring_reset(f.ring, EPOCH, 0, NULL);
}

static void tear_down(void)
{
    for (int i = 0; i < SUBSCRIBERS; i++)
        disconnect(&f.subscribers[i]);
    expect_null(f.index.buckets);
    ring_free(f.ring);
}

TestSuite(event_filter, .init = set_up, .fini = tear_down);

/* --- Random values, from small sets so that they often coincide --------------------------------------------------- */

static bool chance(unsigned percent)
{
    return prng_chance(&f.prng, percent);
}

static uint8_t below(uint8_t bound)
{
    return (uint8_t)prng_below(&f.prng, bound);
}

static const char *random_name(void)
{
    static const char *const names[] = {"user:dev1", "user:dev2", "user:dev3", "user:oncall", "user:proxy1", "user:ci"};
    return names[below(ARRAY_LEN(names))];
}

static struct slice optional_name(unsigned percent)
{
    return slice_str(chance(percent) ? random_name() : "");
}

/* Appends a path or a subtree. A few have more segments than a set has keys. */
static void append_pattern(char *string)
{
    static const char *const segments[] = {"a", "ab", "b", "c"};
    const int depth = chance(1) ? (int)EVENT_KEYS_MAX - 10 : chance(2) ? 0 : 1 + below(3);
    for (int i = 0; i < depth; i++)
        strcat(strcat(string, i > 0 ? "/" : ""), depth > 3 ? "a" : segments[below(ARRAY_LEN(segments))]);
    if (depth == 0 || chance(30))
        strcat(string, depth > 0 ? "/*" : "*");
}

static struct slice random_scope(char *string, int n_patterns)
{
    string[0] = '\0';
    for (int i = 0; i < n_patterns; i++)
        append_pattern(strcat(string, i > 0 ? " " : ""));
    return slice_str(string);
}

static struct slice random_locations(char *string)
{
    string[0] = '\0';
    for (int i = 0, n = below(3); i < n; i++)
        (void)sprintf(string + strlen(string), "%s* server-%u", i > 0 ? "\n" : "", below(8));
    return slice_str(string);
}

static struct slice random_point_id(void)
{
    static const char *const ids[] = {"p1", "p2", "p3", "p4", "p5", "p6", "p7", "p8"};
    return slice_str(ids[below(ARRAY_LEN(ids))]);
}

/* --- Subscribers and events --------------------------------------------------------------------------------------- */

static void put_in_index(struct subscriber *subscriber)
{
    struct event_keys keys = {0};
    role_filter_add_keys(subscriber->call, &keys);
    if (subscriber->call->state.subscription.is_watch)
        watch_filter_add_keys(subscriber->call, &keys);
    else
        point_filter_add_keys(&subscriber->point, &keys);
    event_index_put(&f.index, &subscriber->member, &keys);
    event_index_arm(&subscriber->member);
}

static void change_roles(struct subscriber *subscriber)
{
    static const uint32_t roles[] = {0, ROLE_OPERATOR, ROLE_APPROVER, ROLE_ENFORCER, ROLE_ENFORCER};
    struct core_call *call = subscriber->call;
    char guards[STRING_SIZE];
    call->roles = roles[below(ARRAY_LEN(roles))];
    call->roles_until_us = chance(20);
    call->guards_all = call->roles == ROLE_ENFORCER && chance(30);
    const struct slice scope = random_scope(guards, call->roles == ROLE_ENFORCER && !call->guards_all ? 2 : 0);
    buf_clear(&call->guards);
    expect(lapse_is_ok(buf_append(&call->guards, scope.data, scope.len)));
    put_in_index(subscriber);
}

static void connect_random(struct subscriber *subscriber)
{
    disconnect(subscriber);
    subscriber->call = core_call_new(CORE_WATCH_OPEN, random_name(), 1000);
    subscriber->call->by_login = chance(20);
    struct core_subscription *state = &subscriber->call->state.subscription;
    state->is_watch = chance(50);
    state->scope = random_scope(subscriber->scope, state->is_watch ? below(2) : 1 + below(3));
    state->filter = (struct store_filter){.subject = optional_name(10),
                                          .requester = optional_name(10),
                                          .responsible = optional_name(10),
                                          .person = optional_name(10),
                                          .parent = {{chance(10) ? below(3) : 0}},
                                          .states = chance(20) ? 1u << GRANT_ACTIVE : 0};
    subscriber->point = (struct point_filter){.instance = {{1 + below(20)}},
                                              .id = random_point_id(),
                                              .principal = slice_str(subscriber->call->principal),
                                              .scope = state->scope,
                                              .locations = random_locations(subscriber->locations)};
    change_roles(subscriber);
}

/* Appends the event to the ring, and returns it as a subscriber reads it. */
static struct ring_event *publish(struct store_event event, size_t bytes)
{
    static const uint8_t payload[16 * 1024];
    struct ring_event *published;
    uint32_t n = 0;
    event.revision = f.revision + 1;
    ring_append(f.ring, ring_event_new(&event, blob_new(slice_of(payload, bytes))));
    expect_eq(ring_read(f.ring, EPOCH, &f.revision, &published, 1, &n), RING_OK);
    return published;
}

static struct ring_event *publish_random_event(void)
{
    static const enum store_event_type frequent[] = {STORE_EVENT_REVOKED, STORE_EVENT_EXPIRED, STORE_EVENT_ACTIVATED,
                                                     STORE_EVENT_POINT_ENDED, STORE_EVENT_LOCKED};
    static const enum lock_kind lock_kinds[] = {LOCK_SUBJECT, LOCK_RESOURCE, LOCK_POINT};
    char resource[STRING_SIZE], locations[STRING_SIZE];
    const struct grant grant = {.state = (enum grant_state)(GRANT_PENDING + below(GRANT_TIMED_OUT)),
                                .parent = {{below(3)}},
                                .subject = optional_name(100),
                                .requester = optional_name(100),
                                .responsible = optional_name(50),
                                .resource = chance(3) ? slice_str("lapse/roles/operator") : random_scope(resource, 1),
                                .max_uses = below(2)};
    const struct point point = {.instance = {{1 + below(20)}},
                                .id = random_point_id(),
                                .principal = optional_name(100),
                                .locations = random_locations(locations)};
    struct store_event event = {.type = chance(50) ? frequent[below(ARRAY_LEN(frequent))]
                                                   : (enum store_event_type)(1 + below(EVENT_TYPES_MAX)),
                                .grant = chance(70) ? &grant : NULL,
                                .point = chance(70) ? &point : NULL,
                                .actor = optional_name(50),
                                .barrier_id = chance(30) ? f.revision + below(3) : 0};
    struct buf value;
    struct object object = {0};
    buf_init(&value, LIMIT_OBJECT_BYTES);
    if (event.type == STORE_EVENT_EXPOSURE_OPENED) {
        struct wire_writer writer = wire_writer(&value);
        exposure_write(&writer, &(struct exposure){.id = 1, .kind = EXPOSURE_UNCONFIRMED, .instance = point.instance});
    } else if (event.type == STORE_EVENT_LOCKED || chance(2)) {
        const struct lock lock = {
            .name = grant.resource, .kind = lock_kinds[below(3)], .target = grant.resource, .revision = 1};
        object.kind = OBJECT_LOCK;
        expect(lapse_is_ok(lock_encode(&lock, &value)));
    }
    object.value = buf_slice(&value);
    event.object = &object;
    struct ring_event *published = publish(event, 64 * below(UINT8_MAX));
    buf_free(&value);
    return published;
}

static void on_match(struct event_index_member *member)
{
    CONTAINER_OF(member, struct subscriber, member)->is_matched = true;
}

/* Sets `is_matched` of each subscriber, and returns the number of matched subscribers. */
static uint32_t match_event(const struct ring_event *event)
{
    struct event_keys keys = {0};
    uint32_t n_matched = 0;
    for (int i = 0; i < SUBSCRIBERS; i++)
        f.subscribers[i].is_matched = false;
    event_add_keys(event, &keys);
    event_index_match(&f.index, &keys, on_match);
    for (int i = 0; i < SUBSCRIBERS; i++)
        n_matched += f.subscribers[i].is_matched;
    return n_matched;
}

/* --- Tests -------------------------------------------------------------------------------------------------------- */

Test(event_filter, G7_the_index_finds_every_subscriber_that_a_full_scan_finds)
{
    uint32_t n_by_interest[POINT_INSTANCE_ENDED + 1] = {0}, n_watched = 0, n_role_grants = 0, n_skipped = 0;
    for (int step = 0; step < 20000; step++) {
        struct subscriber *changed = &f.subscribers[below(SUBSCRIBERS)];
        if (changed->call == NULL || chance(50))
            connect_random(changed);
        else if (chance(80))
            change_roles(changed);
        else
            disconnect(changed);
        struct ring_event *event = publish_random_event();
        (void)match_event(event);
        for (int i = 0; i < SUBSCRIBERS; i++) {
            struct subscriber *subscriber = &f.subscribers[i];
            if (subscriber->call == NULL) {
                expect_not(subscriber->is_matched);
                continue;
            }
            const bool is_watch = subscriber->call->state.subscription.is_watch;
            const bool is_watched = is_watch && watch_filter_selects(subscriber->call, event);
            const bool changes_roles = role_filter_selects(subscriber->call, event);
            const enum point_interest interest =
                is_watch ? POINT_IGNORES_EVENT : point_filter_classify(&subscriber->point, event);
            expect(subscriber->is_matched || !(is_watched || changes_roles || interest != POINT_IGNORES_EVENT),
                   "step %d: subscriber %d with the scope \"%s\" misses an event of type %d on \"%.*s\"", step, i,
                   subscriber->scope, event->type, (int)event->resource.len, (const char *)event->resource.data);
            n_by_interest[interest]++;
            n_watched += is_watched;
            n_role_grants += changes_roles && event->gives_role;
            n_skipped += !subscriber->is_matched;
            if (subscriber->is_matched)
                event_index_arm(&subscriber->member);
        }
        ring_event_unref(event);
    }
    for (size_t i = 0; i < ARRAY_LEN(n_by_interest); i++)
        expect_gt(n_by_interest[i], 1000, "interest %zu is too rare", i);
    expect(n_watched > 1000 && n_role_grants > 1000);
    expect_gt(n_skipped, 20000 * SUBSCRIBERS / 3, "the index excludes too few subscribers");
}

/* Connects points that have one principal, and one host each. */
static void connect_fleet(void)
{
    for (uint8_t i = 0; i < SUBSCRIBERS; i++) {
        struct subscriber *subscriber = &f.subscribers[i];
        (void)sprintf(subscriber->scope, "ssh/host-%u", i);
        subscriber->call = core_call_new(CORE_GUARD_OPEN, "user:proxy1", 1000);
        subscriber->point = (struct point_filter){.instance = {{1, i}},
                                                  .id = slice_str(subscriber->scope),
                                                  .principal = slice_str("user:proxy1"),
                                                  .scope = slice_str(subscriber->scope)};
        put_in_index(subscriber);
    }
}

static uint32_t count_matches(struct store_event event)
{
    struct ring_event *published = publish(event, 1);
    const uint32_t n_matched = match_event(published);
    ring_event_unref(published);
    for (int i = 0; i < SUBSCRIBERS; i++)
        event_index_arm(&f.subscribers[i].member);
    return n_matched;
}

static uint32_t count_matches_of_grant(enum store_event_type type, const char *resource)
{
    const struct grant grant = {.state = GRANT_REVOKED, .resource = slice_str(resource)};
    return count_matches((struct store_event){.type = type, .grant = &grant, .barrier_id = f.revision + 1});
}

Test(event_filter, an_event_matches_only_the_points_that_it_concerns)
{
    const struct point ended = {
        .instance = {{1, 7}}, .id = slice_str("ssh/host-8"), .principal = slice_str("user:proxy1")};
    connect_fleet();
    expect_eq(count_matches_of_grant(STORE_EVENT_REVOKED, "ssh/host-7"), 1);
    expect_eq(count_matches_of_grant(STORE_EVENT_REVOKED, "ssh/host-7/root"), 0);
    expect_eq(count_matches_of_grant(STORE_EVENT_REVOKED, "db/*"), 0);
    expect_eq(count_matches_of_grant(STORE_EVENT_REVOKED, "ssh/*"), SUBSCRIBERS);
    expect_eq(count_matches((struct store_event){.type = STORE_EVENT_POINT_ENDED, .point = &ended}), 2);
    expect_eq(count_matches((struct store_event){.type = STORE_EVENT_LOGIN_RENEWED}), 0);
}

/* Every point causes such events, so matching all points would take quadratic time. */
Test(event_filter, registrations_sessions_uses_and_receipts_match_no_point)
{
    static const enum store_event_type types[] = {STORE_EVENT_POINT_REGISTERED, STORE_EVENT_POINT_ACTIVATED,
                                                  STORE_EVENT_SESSION_STARTED,  STORE_EVENT_SESSION_ENDED,
                                                  STORE_EVENT_USE_RECORDED,     STORE_EVENT_RECEIPTS,
                                                  STORE_EVENT_BARRIER_COMPLETED};
    connect_fleet();
    for (size_t i = 0; i < ARRAY_LEN(types); i++) {
        const struct grant grant = {.state = GRANT_REVOKED, .resource = slice_str("*")};
        expect_eq(count_matches_of_grant(STORE_EVENT_REVOKED, "*"), SUBSCRIBERS);
        expect_eq(count_matches((struct store_event){.type = types[i], .grant = &grant}), 0, "type %d", types[i]);
    }
}

Test(event_filter, a_burst_of_events_visits_a_point_once)
{
    const struct grant grant = {.state = GRANT_ACTIVE, .resource = slice_str("ssh/*")};
    connect_fleet();
    struct ring_event *event = publish((struct store_event){.type = STORE_EVENT_ACTIVATED, .grant = &grant}, 1);
    expect_eq(match_event(event), SUBSCRIBERS);
    expect_eq(match_event(event), 0);
    ring_event_unref(event);
}
