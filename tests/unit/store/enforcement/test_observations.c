/* Resources that are only observed (E11 in docs/design/exposures.md). */
#include "proto/command/levels.h"
#include "tests/unit/store/exposures_fixture.h"
#include "tests/unit/unit.h"

#define USERS 4U
#define STEPS 25U
#define OBSERVED_SCOPE "db/prod/*"

static const char *const users[USERS] = {"user:dev1", "user:dev2", "user:dev3", "user:dev4"};

/* What has happened at one enforcement point. The oracle reads nothing from the store. */
struct site {
    struct fixture_random random;
    struct store *store;
    uint64_t seed, instance, version, n_grants;
    bool is_running, observes;
    bool is_observed;    /* The point or its proxy permits requests without a grant. */
    bool lists_subjects; /* The point has a complete list of the observed subjects. */
    bool is_seen[USERS];
    uint32_t n_successes, n_failures;
};

static bool by_chance(struct site *site, uint32_t percent)
{
    return fixture_pick(&site->random, 100) < percent;
}

static void report_site(struct site *site)
{
    char subjects[64] = "";
    for (uint32_t i = 0; i < USERS; i++)
        if (site->is_seen[i])
            cstr_append(subjects, sizeof subjects, "%s%s", subjects[0] == '\0' ? "" : " ", users[i]);
    const struct exposure_report report = {.version = ++site->version,
                                           .revision = store_revision(site->store),
                                           .observation = fixture_random_id(1),
                                           .observed = S(site->is_observed ? OBSERVED_SCOPE : ""),
                                           .observes = site->observes,
                                           .observed_subjects = S(subjects),
                                           .lists_observed_subjects = site->lists_subjects};
    must_apply(site->store, fixture_report(site->instance, report, NULL, 0));
}

/* Starts an instance in a random mode. An observing predecessor may be killed, and end only after that start. */
static void restart_point(struct site *site)
{
    const bool is_killed = site->is_running && site->observes && by_chance(site, 40);
    if (site->is_running && !is_killed)
        must_apply(site->store, points_end(site->instance, POINT_END_LEFT));
    site->lists_subjects &= !is_killed;
    site->observes = by_chance(site, 50);
    site->is_observed |= site->observes;
    struct command command = fixture_register("edge-1", ++site->instance, OBSERVED_SCOPE);
    command.register_point.ends = site->observes ? TERMINATION_NONE : TERMINATION_WHILE_RUNNING;
    must_apply(site->store, command);
    site->is_running = true;
    site->version = 1;
    report_site(site);
    if (is_killed)
        must_apply(site->store, points_end(site->instance - 1, POINT_END_FENCED));
}

static void change_site(struct site *site)
{
    const uint32_t choice = fixture_pick(&site->random, 10);
    if (!site->is_running || choice < 2) {
        restart_point(site);
    } else if (choice < 3) {
        must_apply(site->store, points_end(site->instance, POINT_END_LEFT));
        site->is_running = false;
    } else if (choice < 6 && !site->observes) { /* The proxy has switched. */
        site->is_observed = false;
        site->lists_subjects = true;
        memset(site->is_seen, 0, sizeof site->is_seen);
        report_site(site);
    } else if (choice < 8) { /* A request is observed. */
        site->is_observed = site->is_seen[fixture_pick(&site->random, USERS)] = true;
        report_site(site);
    }
}

static void expect_outcome(struct site *site, struct command command, bool must_fail)
{
    const enum outcome outcome = apply_and_confirm(site->store, command);
    expect_eq(outcome, must_fail ? OUTCOME_NOT_ENDED : OUTCOME_ENFORCED, "seed %d, command %d", (int)site->seed,
              (int)command.type);
    site->n_failures += must_fail;
    site->n_successes += !must_fail && site->is_observed;
}

/* Ends some access. All grants belong to a user that is never locked. */
static void check_command(struct site *site)
{
    const bool is_inside = by_chance(site, 60);
    const char *resource = is_inside ? "db/prod/orders" : "db/test/x";
    const uint32_t user = fixture_pick(&site->random, USERS);
    if (by_chance(site, 50)) {
        const bool cannot_tell = !site->is_running || !site->lists_subjects;
        expect_outcome(site, lock_command(LOCK_SUBJECT, users[user]),
                       site->is_observed && (site->is_seen[user] || cannot_tell));
    } else if (by_chance(site, 30)) {
        expect_outcome(site, lock_command(LOCK_RESOURCE, is_inside ? "db/prod/y" : "db/test/y"),
                       site->is_observed && is_inside);
    } else {
        activate_for(site->store, ++site->n_grants, "user:oncall", resource);
        expect_outcome(site,
                       by_chance(site, 50) ? revoke_command(site->n_grants)
                                           : revocation_by((struct store_filter){.resource = S(resource)}),
                       site->is_observed && is_inside);
    }
}

Test(observations, E11_a_command_fails_if_and_only_if_its_access_may_be_observed)
{
    uint32_t n_successes = 0, n_failures = 0;
    for (uint64_t seed = 1; seed <= 60; seed++) {
        struct site site = {.random = {seed}, .seed = seed, .store = fixture_store(NULL), .lists_subjects = true};
        for (uint32_t step = 0; step < STEPS; step++) {
            change_site(&site);
            if (by_chance(&site, 10))
                site.store = tasks_restored(site.store);
            check_command(&site);
        }
        n_successes += site.n_successes;
        n_failures += site.n_failures;
        points_finish(site.store);
    }
    expect(n_successes > 100 && n_failures > 100, "%u, %u", n_successes, n_failures);
}

static struct command observe_command(uint64_t instance, uint64_t observation, const char *observed)
{
    const struct exposure_report report = {.version = 2,
                                           .observation = fixture_random_id(observation),
                                           .observed = S(observed),
                                           .observes = slice_equal(S(observed), S(SCOPE)),
                                           .lists_observed_subjects = true};
    return fixture_report(instance, report, NULL, 0);
}

Test(observations, E11_an_observing_point_is_check_only_until_it_reports_at_level_7)
{
    fixture_use_level(LEVEL_SIXTH);
    struct store *store = new_store(TERMINATION_NONE);
    expect_eq(apply_and_confirm(store, lock_command(LOCK_SUBJECT, "user:dev1")), OUTCOME_NOT_ENDED);
    must_apply(store, fixture_raise_level(LEVEL_SEVENTH));
    expect_eq(apply_and_confirm(store, lock_command(LOCK_SUBJECT, "user:dev1")), OUTCOME_NOT_ENDED);
    must_apply(store, observe_command(1, 1, SCOPE));
    expect_eq(only_exposure(store).kind, EXPOSURE_OBSERVED);
    expect_eq(apply_and_confirm(store, lock_command(LOCK_SUBJECT, "user:dev1")), OUTCOME_ENFORCED);
    expect_eq(apply_and_confirm(store, revoke_command(1)), OUTCOME_NOT_ENDED);
    points_finish(store);
}

Test(observations, E11_only_the_same_observation_or_an_attestation_resolves_the_exposure)
{
    struct store *store = new_store(TERMINATION_NONE);
    expect_eq(apply_for_code(store, observe_command(1, 1, "web/*")), LAPSE_PERMISSION_DENIED);
    must_apply(store, observe_command(1, 1, SCOPE));
    const uint64_t id = only_exposure(store).id;
    expect_eq(apply_for_code(store, fixture_attest(id, EVERYTHING)), LAPSE_FAILED_PRECONDITION);
    must_apply(store, points_end(1, POINT_END_LEASE_EXPIRED));
    must_apply(store, register_command("edge-1", 2, TERMINATION_WHILE_RUNNING));
    must_apply(store, scan_command(2, store_revision(store)));
    must_apply(store, observe_command(2, 2, ""));
    advance_to(store, store_time_ms(store) + 24LL * HOUR_MS);
    const uint64_t barrier = must_apply(store, lock_command(LOCK_SUBJECT, "user:dev3"));
    expect_eq(confirm_barrier(store, barrier), OUTCOME_NOT_ENDED);
    must_apply(store, fixture_attest(id, EVERYTHING));
    expect_eq(outcome_of(store, barrier), OUTCOME_ENFORCED);
    points_finish(store);
}

Test(observations, E11_a_point_that_fails_to_confirm_a_lock_may_have_seen_its_subject)
{
    struct store *store = new_store(TERMINATION_NONE);
    must_apply(store, observe_command(1, 1, SCOPE));
    const uint64_t barrier = must_apply(store, lock_command(LOCK_SUBJECT, "user:dev3"));
    must_apply(store, fixture_receipt(barrier, 1, RECEIPT_FAILED, T0));
    expect_eq(outcome_of(store, barrier), OUTCOME_NOT_ENDED);
    points_finish(store);
}
