/* Compares bulk revocations with a naive list of the selected grants, and with a store that is restored again and
 * again. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "tests/unit/store/store_fixture.h"
#include "tests/unit/unit.h"

#define GRANTS 40000u /* Numbered from 1. */
/* Number of grants in an occasional burst for one subject. It is more than one command can revoke. */
#define BURST 6000u
#define BULK_REVOCATIONS 64u

struct naive_bulk_revocation {
    uint64_t id; /* 0 once the bulk revocation has completed. */
    bool takes[GRANTS + 1];
};

struct world {
    struct store *store, *twin;
    struct fixture_random random;
    int64_t now_ms;
    uint32_t n; /* grants requested so far */
    struct naive_bulk_revocation *bulk_revocations;
    uint32_t n_bulk_revocations, n_multiple; /* n_multiple counts the bulk revocations that needed several commands. */
    uint64_t hash, twin_hash;
    uint64_t seed;
};

static const char *const subjects[] = {"user:dev0", "user:dev1", "user:dev2"};
static const char *const resources[] = {"db/*", "db/prod/*", "db/prod/orders", "db/test/orders", "web/shop", "web/*"};
static const char *const requesters[] = {"user:req1", "user:req2"};
static const char *const approvers[] = {"user:app1", "user:app2"};
static const char *const words[] = {"A", "B", "C", ""};
static const char *const bindings[] = {"spiffe://a/ci/x", "spiffe://a/ci/y", ""};
static const char *const teams[] = {"blue", "red", ""};
static const char *const label_strings[] = {"team=blue", "team=red", "team=", "tier=blue"};
/* Includes names that differ from those in the grants. */
static const char *const people[] = {"user:dev1", "user:dev1", "user:req2", "user:req1"};

/* Ended grants are removed soon, from the middle of any list. */
static const struct store_options options = {.ended_grants_max = 1000, .ended_retention_ms = 300};

static bool draw_chance(struct world *world, uint32_t percent)
{
    return fixture_pick(&world->random, 100) < percent;
}

#define PICK(world, strings) slice_str((strings)[fixture_pick(&(world)->random, ARRAY_LEN(strings))])

static uint32_t number_of(struct grant_id id)
{
    return (uint32_t)id.bytes[14] << 8 | id.bytes[15];
}

/* Returns true if a running bulk revocation selects the grant directly. */
static bool is_taken(const struct world *world, uint32_t number)
{
    for (uint32_t i = 0; i < world->n_bulk_revocations; i++)
        if (world->bulk_revocations[i].id != 0 && world->bulk_revocations[i].takes[number])
            return true;
    return false;
}

static bool is_live(const struct world *world, const struct grant *grant)
{
    if (grant_state_is_ended(grant->state))
        return false;
    return world->now_ms < (grant->state == GRANT_PENDING ? grant->pending_until_ms : grant->deadline_ms);
}

/* Returns true if commands must treat the grant as live, which requires it and all its ancestors to be live. */
static bool counts_as_live(const struct world *world, uint32_t number)
{
    struct grant grant;
    while (store_get(world->store, fixture_id(number), &grant)) {
        if (!is_live(world, &grant) || is_taken(world, number))
            return false;
        if (grant_id_is_zero(grant.parent))
            return true;
        number = number_of(grant.parent);
    }
    return false;
}

static void hash_event(uint64_t *hash, const struct store_event *event)
{
    uint64_t parts[3] = {event->revision, event->type, event->grant == NULL ? 0 : number_of(event->grant->id)};
    if (event->bulk_revocation != NULL)
        parts[2] = event->bulk_revocation->id << 20 | event->bulk_revocation->grants;
    for (size_t i = 0; i < 3; i++)
        *hash = (*hash ^ parts[i]) * 0x9E3779B97F4A7C15ULL;
}

static void end_bulk_revocation(struct world *world, uint64_t id)
{
    struct grant grant;
    for (uint32_t i = 0; i < world->n_bulk_revocations; i++) {
        struct naive_bulk_revocation *bulk_revocation = &world->bulk_revocations[i];
        if (bulk_revocation->id != id)
            continue;
        for (uint32_t k = 1; k <= world->n; k++)
            expect(!bulk_revocation->takes[k] || !store_get(world->store, fixture_id(k), &grant) ||
                       !is_live(world, &grant),
                   "seed %llu: %u is live although its bulk revocation has completed", (unsigned long long)world->seed,
                   k);
        bulk_revocation->id = 0;
    }
}

static void on_event(void *arg, const struct store_event *event)
{
    struct world *world = arg;
    hash_event(&world->hash, event);
    if (event->type == STORE_EVENT_BULK_REVOCATION_COMPLETED)
        end_bulk_revocation(world, event->bulk_revocation->id);
    if (event->grant != NULL && slice_equal(event->grant->reason, slice_str("sweep")))
        expect(is_taken(world, number_of(event->grant->id)),
               "seed %llu: %u is revoked by a bulk revocation that does not match it", (unsigned long long)world->seed,
               number_of(event->grant->id));
    if (event->type == STORE_EVENT_ACTIVATED && event->grant->approved_revision + 1 != event->revision)
        expect(counts_as_live(world, number_of(event->grant->id)) || event->grant->deadline_ms <= world->now_ms);
}

static void on_twin_event(void *arg, const struct store_event *event)
{
    hash_event(&((struct world *)arg)->twin_hash, event);
}

static enum lapse_code apply_to_both(struct world *world, const struct command *command)
{
    struct store_outcome outcome, twin;
    store_apply(world->store, command, world->now_ms, on_event, world, &outcome);
    store_apply(world->twin, command, world->now_ms, on_twin_event, world, &twin);
    expect_eq(outcome.error.code, twin.error.code);
    expect_eq(outcome.revision, twin.revision);
    expect_eq(world->hash, world->twin_hash, "seed %llu: the restored store emits different events",
              (unsigned long long)world->seed);
    expect(fixture_same_digest(world->store, world->twin), "seed %llu", (unsigned long long)world->seed);
    return outcome.error.code;
}

static void random_request(struct world *world)
{
    if (world->n == GRANTS)
        return;
    struct command command = fixture_request(++world->n);
    struct grant parent;
    command.principal = PICK(world, requesters);
    command.request.terms.subject = draw_chance(world, 60) ? slice_str(subjects[0]) : PICK(world, subjects);
    command.request.terms.resource = PICK(world, resources);
    command.request.terms.ticket = PICK(world, words);
    command.request.terms.policy = PICK(world, words);
    command.request.terms.binding.spiffe_id = PICK(world, bindings);
    if (draw_chance(world, 40))
        command.request.terms.labels[command.request.terms.n_labels++] =
            (struct grant_label){slice_str("team"), PICK(world, teams)};
    command.request.terms.duration_ms = 1 + fixture_pick(&world->random, 4000);
    if (draw_chance(world, 20))
        command.request.terms.not_before_ms = world->now_ms + fixture_pick(&world->random, 200);
    if (draw_chance(world, 30))
        command.request.terms.pending_until_ms = world->now_ms + 1 + fixture_pick(&world->random, 400);
    uint32_t other = 1 + fixture_pick(&world->random, world->n);
    if (draw_chance(world, 15) && other < world->n && store_get(world->store, fixture_id(other), &parent)) {
        command.request.terms.parent = fixture_id(other);
        command.request.terms.subject = draw_chance(world, 90) ? parent.subject : command.request.terms.subject;
        command.request.terms.resource = parent.resource;
    }
    (void)apply_to_both(world, &command);
    struct command decide = fixture_about(COMMAND_APPROVE, world->n, approvers[fixture_pick(&world->random, 2)]);
    if (draw_chance(world, 75))
        (void)apply_to_both(world, &decide);
}

static struct store_filter random_filter(struct world *world)
{
    struct store_filter filter = {0};
    uint32_t some = fixture_pick(&world->random, GRANTS);
    do {
        if (draw_chance(world, 25))
            filter.subject = PICK(world, subjects);
        if (draw_chance(world, 25))
            filter.resource = PICK(world, resources);
        if (draw_chance(world, 10))
            filter.requester = PICK(world, requesters);
        if (draw_chance(world, 10))
            filter.approver = PICK(world, approvers);
        if (draw_chance(world, 8))
            filter.ticket = PICK(world, words);
        if (draw_chance(world, 8))
            filter.policy = PICK(world, words);
        if (draw_chance(world, 8))
            filter.parent = fixture_id(1 + some);
        if (draw_chance(world, 8))
            filter.binding = PICK(world, bindings);
        if (draw_chance(world, 8))
            filter.label = PICK(world, label_strings);
        if (draw_chance(world, 8))
            filter.person = PICK(world, people);
    } while (filter.subject.len + filter.resource.len + filter.requester.len + filter.approver.len + filter.ticket.len +
                     filter.policy.len + filter.binding.len + filter.label.len + filter.person.len ==
                 0 &&
             grant_id_is_zero(filter.parent));
    filter.states = draw_chance(world, 80) ? 0 : 2 * (1 + fixture_pick(&world->random, 7));
    return filter;
}

static void bulk_revocation(struct world *world)
{
    struct grant grant;
    struct command command = {.type = COMMAND_BULK_REVOKE, .principal = slice_str("user:ops")};
    command.bulk_revoke.reason = slice_str("sweep");
    command.bulk_revoke.filter = random_filter(world);
    CHECK(world->n_bulk_revocations < BULK_REVOCATIONS);
    struct naive_bulk_revocation *bulk_revocation = &world->bulk_revocations[world->n_bulk_revocations++];
    for (uint32_t i = 1; i <= world->n; i++)
        bulk_revocation->takes[i] = store_get(world->store, fixture_id(i), &grant) && is_live(world, &grant) &&
                                    store_filter_matches(&command.bulk_revoke.filter, &grant);
    bulk_revocation->id = store_revision(world->store) + 1;
    expect_eq(apply_to_both(world, &command), LAPSE_OK);
    world->n_multiple += bulk_revocation->id != 0;
}

/* Tries to change a random grant. An operator may revoke exactly the grants that are decided and count as live. */
static void change_random_grant(struct world *world)
{
    struct grant grant;
    uint32_t number = 1 + fixture_pick(&world->random, world->n);
    struct command command = fixture_about(COMMAND_REVOKE, number, "user:ops");
    bool live = counts_as_live(world, number);
    if (!store_get(world->store, fixture_id(number), &grant))
        return;
    if (grant.state == GRANT_PENDING && draw_chance(world, 50)) {
        /* A late approval must not put an old request under a bulk revocation. The parent may forbid the approval. */
        command = fixture_about(COMMAND_APPROVE, number, approvers[fixture_pick(&world->random, 2)]);
        expect(apply_to_both(world, &command) != LAPSE_OK || live);
        return;
    }
    if (grant.state == GRANT_PENDING)
        command = fixture_about(COMMAND_CANCEL, number, "user:ops");
    expect_eq(apply_to_both(world, &command), live ? LAPSE_OK : LAPSE_FAILED_PRECONDITION, "seed %llu: grant %u",
              (unsigned long long)world->seed, number);
}

static void restore_twin(struct world *world)
{
    struct lapse_error error = {0};
    struct buf bytes = fixture_snapshot(world->twin, 5000);
    struct store *restored = fixture_restore(buf_slice(&bytes), 5000, &options, &error);
    expect_not_null(restored, "seed %llu: %s", (unsigned long long)world->seed, error.message);
    struct buf again = fixture_snapshot(restored, 5000);
    expect(slice_equal(buf_slice(&bytes), buf_slice(&again)));
    buf_free(&bytes);
    buf_free(&again);
    store_free(world->twin);
    world->twin = restored;
}

static uint64_t live_grants(const struct store *store)
{
    struct store_counts counts;
    store_counts(store, &counts);
    return counts.live;
}

static void request_burst(struct world *world)
{
    for (uint32_t i = 0; i < BURST; i++)
        random_request(world);
}

static void run_step(struct world *world)
{
    struct command advance = fixture_advance(1 + fixture_pick(&world->random, 300));
    uint32_t dice = fixture_pick(&world->random, 100);
    world->now_ms += draw_chance(world, 30) ? fixture_pick(&world->random, 20) : 0;
    if (dice < 2 && live_grants(world->store) < BURST)
        request_burst(world);
    else if (dice < 8 && world->n_bulk_revocations < BULK_REVOCATIONS)
        bulk_revocation(world);
    else if (dice < 30)
        change_random_grant(world);
    else if (dice < 60)
        random_request(world);
    else if (dice < 63)
        restore_twin(world);
    else
        (void)apply_to_both(world, &advance);
}

static struct store *new_store(void)
{
    struct store *store = fixture_store(&options);
    struct command roles = {.type = COMMAND_SET_ROLES, .principal = slice_str("user:ops")};
    roles.set_roles.member = slice_str("user:dev*");
    roles.set_roles.roles = ROLE_REQUESTER;
    fixture_must(store, roles, T0);
    for (size_t i = 0; *words[i] != '\0'; i++)
        fixture_open(store, words[i]);
    return store;
}

/* Returns how many bulk revocations took more than one command. */
static uint32_t run_seed(uint64_t seed, uint32_t steps)
{
    struct world world = {.random = {seed}, .now_ms = T0, .seed = seed};
    struct command advance = fixture_advance(LIMIT_ADVANCE_BATCH);
    world.store = new_store();
    world.twin = new_store();
    world.bulk_revocations = calloc(BULK_REVOCATIONS, sizeof world.bulk_revocations[0]);
    request_burst(&world);
    for (uint32_t i = 0; i < steps; i++)
        run_step(&world);
    while (store_next_due_ms(world.store) <= world.now_ms)
        (void)apply_to_both(&world, &advance);
    for (uint32_t i = 0; i < world.n_bulk_revocations; i++)
        expect_eq(world.bulk_revocations[i].id, 0, "every bulk revocation completes");
    store_free(world.store);
    store_free(world.twin);
    free(world.bulk_revocations);
    return world.n_multiple;
}

Test(store_bulk_revocations, random_bulk_revocations_agree_with_a_naive_list_and_with_restored_stores)
{
    const char *from = getenv("STORE_SWEEPS_SEED");
    uint64_t seed = from == NULL ? 1 : strtoull(from, NULL, 10);
    uint32_t n_multiple = 0, runs = getenv("LAPSE_FEW") == NULL ? 8 : 1;
    for (uint64_t i = 0; i < runs; i++)
        n_multiple += run_seed(seed + i, 400);
    expect(n_multiple > runs, "the runs are worth something");
}
