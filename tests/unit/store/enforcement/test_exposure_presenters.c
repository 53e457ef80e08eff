/* Locks on a client that has opened sessions of other subjects (E10 in docs/design/exposures.md). */
#include <stdio.h>

#include "proto/command/exposure_reasons.h"
#include "proto/command/levels.h"
#include "store/enforcement/limits.h"
#include "tests/unit/store/exposures_fixture.h"
#include "tests/unit/unit.h"

#define INGRESS "spiffe://a/ingress"
#define NAMES 6u
#define GRANTS 3u

/* None of these principals has a grant. The first four are workloads. */
static const char *const names[NAMES] = {INGRESS,        "spiffe://a/ingress2", "spiffe://a/3",
                                         "spiffe://b/4", "user:oncall",         "user:oncall2"};

/* What has happened at one enforcement point. The oracle reads nothing from the store. */
struct site {
    struct fixture_random random;
    struct store *store;
    bool lists_presenters;   /* The point has promised a complete list, and has not reported a truncated one. */
    bool has_unbound_grant;  /* A client with any SPIFFE ID can use one of the grants. */
    bool is_bound[NAMES];    /* A grant is bound to this name. */
    bool is_reported[NAMES]; /* The point has reported this name. */
    bool has_session[NAMES];
};

struct tally {
    uint32_t listed, assumed, enforced;
};

static bool by_chance(struct site *site, uint32_t percent)
{
    return fixture_pick(&site->random, 100) < percent;
}

static bool is_workload(uint32_t name)
{
    return name < 4;
}

static void add_grant(struct site *site, uint64_t number, bool is_bound)
{
    const uint32_t name = fixture_pick(&site->random, 2);
    struct command request = task_request(number, "user:req1", "user:dev1", "db/prod/orders");
    request.request.terms.binding.spiffe_id = S(is_bound ? names[name] : "");
    must_apply(site->store, request);
    must_apply(site->store, fixture_about(COMMAND_APPROVE, number, "user:app1"));
    site->is_bound[name] |= is_bound;
    site->has_unbound_grant |= !is_bound;
}

static void report_presenters(struct site *site, uint64_t version, bool is_truncated)
{
    char list[128] = "";
    for (uint32_t i = 0; i < NAMES; i++)
        if (site->is_reported[i])
            cstr_append(list, sizeof list, "%s%s", list[0] == '\0' ? "" : " ", names[i]);
    const struct exposure_report report = {
        .version = version, .presenters = S(list), .presenters_truncated = is_truncated};
    must_apply(site->store, fixture_report(1, report, NULL, 0));
    site->lists_presenters &= !is_truncated;
}

/* Admits sessions as a correct point does. */
static void open_sessions(struct site *site)
{
    for (uint32_t i = 0; i < NAMES; i++) {
        if (!(site->has_unbound_grant || site->is_bound[i]) || !by_chance(site, 40))
            continue;
        if (site->lists_presenters) {
            site->is_reported[i] = by_chance(site, 90);
            report_presenters(site, 2 + i, !site->is_reported[i]);
        }
        site->has_session[i] = true;
    }
}

static void check_lock(struct site *site, uint32_t name, bool is_registered, struct tally *tally, uint64_t seed)
{
    const struct command command =
        by_chance(site, 50) ? lock_command(LOCK_SUBJECT, names[name]) : offboard_command(names[name]);
    const uint64_t id = must_apply(site->store, command);
    advance_to(site->store, store_time_ms(site->store));
    if (is_registered)
        must_apply(site->store, fixture_receipt(id, 1, RECEIPT_FAILED, T0));
    const bool is_enforced = confirm_barrier(site->store, id) == OUTCOME_ENFORCED;
    const bool is_assumed = !site->lists_presenters && is_workload(name) && site->has_unbound_grant;
    /* A user that the point has not reported is a limit of G5. */
    if (site->has_session[name] && (is_workload(name) || site->is_reported[name]))
        expect_not(is_enforced, "seed %d: the lock misses a session of %s", (int)seed, names[name]);
    if (!site->is_reported[name] && !site->is_bound[name] && !is_assumed)
        expect(is_enforced, "seed %d: the lock of %s fails needlessly", (int)seed, names[name]);
    tally->listed += site->is_reported[name] && !site->is_bound[name];
    tally->assumed += is_assumed && site->has_session[name] && !site->is_bound[name];
    tally->enforced += is_enforced && is_workload(name);
}

static void run_site(uint64_t seed, struct tally *tally)
{
    struct site site = {.random = {seed}};
    const uint32_t level = by_chance(&site, 70) ? LEVEL_SEVENTH : LEVEL_FIFTH + fixture_pick(&site.random, 2);
    const bool is_lost = by_chance(&site, 70), is_lost_first = is_lost && by_chance(&site, 50);
    const uint32_t bound_percent = by_chance(&site, 30) ? 100 : 40;
    const uint64_t n_grants = by_chance(&site, 20) ? LIMIT_EXPOSURE_GRANTS + 1 : GRANTS;
    fixture_use_level(level);
    site.store = fixture_store(NULL);
    struct command registration = register_command("edge-1", 1, TERMINATION_WHILE_RUNNING);
    site.lists_presenters = level == LEVEL_SEVENTH && by_chance(&site, 70);
    registration.register_point.lists_presenters = site.lists_presenters;
    must_apply(site.store, registration);
    for (uint64_t number = 1; number <= n_grants; number++)
        add_grant(&site, number, by_chance(&site, bound_percent));
    open_sessions(&site);
    site.store = tasks_restored(site.store);

    if (is_lost_first)
        must_apply(site.store, points_end(1, POINT_END_LEASE_EXPIRED));
    if (level < LEVEL_SEVENTH)
        must_apply(site.store, fixture_raise_level(LEVEL_SEVENTH));
    if (is_lost && !is_lost_first)
        must_apply(site.store, points_end(1, POINT_END_LEASE_EXPIRED));
    if (is_lost && by_chance(&site, 30)) {
        advance_to(site.store, store_time_ms(site.store) + 24LL * HOUR_MS);
        advance_to(site.store, store_time_ms(site.store) + HOUR_MS);
        /* The store removes the grants of a window, and the summary lacks their bindings. */
        site.has_unbound_grant |= n_grants > LIMIT_EXPOSURE_GRANTS;
    }
    site.store = tasks_restored(site.store);
    for (uint32_t name = 0; name < NAMES; name++)
        check_lock(&site, name, !is_lost, tally, seed);
    points_finish(site.store);
}

Test(exposure_presenters, E10_a_lock_fails_if_and_only_if_its_subject_may_have_a_session_at_an_unresponsive_point)
{
    struct tally tally = {0};
    for (uint64_t seed = 1; seed <= 200; seed++)
        run_site(seed, &tally);
    expect(tally.listed > 50 && tally.assumed > 50 && tally.enforced > 50, "%u, %u, %u", tally.listed, tally.assumed,
           tally.enforced);
}

Test(exposure_presenters, E10_does_not_apply_below_level_7)
{
    fixture_use_level(LEVEL_SIXTH);
    struct store *store = new_store(TERMINATION_WHILE_RUNNING);
    must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
    expect_eq(apply_and_confirm(store, lock_command(LOCK_SUBJECT, INGRESS)), OUTCOME_ENFORCED);
    expect_eq(only_exposure(store).cause, EXPOSURE_CAUSE_UNSPECIFIED);
    points_finish(store);
}

Test(exposure_presenters, E10_presenters_that_do_not_fit_beside_the_locations_are_unknown)
{
    static char locations[LIMIT_LOCATIONS + 1];
    while (strlen(locations) + 7 <= LIMIT_LOCATIONS)
        cstr_append(locations, sizeof locations, "%sdb/* x", locations[0] == '\0' ? "" : "\n");
    struct store *store = new_store(TERMINATION_ALWAYS);
    struct command command = register_command("edge-2", 2, TERMINATION_WHILE_RUNNING);
    command.register_point.locations = S(locations);
    command.register_point.lists_presenters = true;
    must_apply(store, command);
    must_apply(store, fixture_report(2, (struct exposure_report){.version = 2, .presenters = S(INGRESS)}, NULL, 0));
    must_apply(store, points_end(2, POINT_END_LEASE_EXPIRED));
    expect(only_exposure(store).presenters.len == 0 && only_exposure(store).cause == EXPOSURE_CAUSE_LEASE_EXPIRED);
    expect_eq(apply_and_confirm(store, lock_command(LOCK_SUBJECT, INGRESS)), OUTCOME_NOT_ENDED);
    points_finish(store);
}

/* Returns true if the only exposure affects the lock of INGRESS, but no other command. */
static bool affects_only_presenter(struct store *store)
{
    expect_eq(apply_and_confirm(store, lock_command(LOCK_SUBJECT, INGRESS)), OUTCOME_FAILED);
    return apply_and_confirm(store, revoke_command(1)) == OUTCOME_ENFORCED;
}

Test(exposure_presenters, E7_the_cause_of_an_exposure_decides_instead_of_its_reason)
{
    for (int is_handover = 0; is_handover < 2; is_handover++) {
        struct store *store = new_store(TERMINATION_WHILE_RUNNING);
        const struct unverified_session session = {.id = fixture_random_id(1),
                                                   .presenter = S(INGRESS),
                                                   .reason = S(is_handover ? "any text" : EXPOSURE_REASON_PRESENTER),
                                                   .cause = is_handover ? EXPOSURE_CAUSE_PRESENTER_HANDOVER
                                                                        : EXPOSURE_CAUSE_NOT_TERMINATED};
        submit_report(store, 1, 2, &session);
        store = tasks_restored(store);
        expect_eq(affects_only_presenter(store), is_handover);
        points_finish(store);
    }
}

Test(exposure_presenters, E7_an_exposure_from_an_earlier_level_is_decided_correctly_after_the_raise)
{
    for (uint32_t variant = 0; variant < 4; variant++) {
        const bool is_handover = variant / 2 != 0;
        fixture_use_level(LEVEL_FIFTH + variant % 2);
        struct store *store = new_store(TERMINATION_WHILE_RUNNING);
        struct unverified_session session =
            is_handover ? (struct unverified_session){.id = fixture_random_id(1)} : fixture_unverified(1, 1);
        session.presenter = S(INGRESS);
        session.reason = S(EXPOSURE_REASON_PRESENTER);
        submit_report(store, 1, 2, &session);
        must_apply(store, fixture_raise_level(LEVEL_SEVENTH));
        store = tasks_restored(store);
        expect_eq(affects_only_presenter(store), is_handover, "variant %u", variant);
        points_finish(store);
    }
}
