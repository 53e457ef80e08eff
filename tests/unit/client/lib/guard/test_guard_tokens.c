/* Tests the sessions of bearer tokens whose grant is extended, in random situations (guard_fixture.h). */
#include "base/clock.h"
#include "tests/sim/prng.h"
#include "tests/unit/client/lib/guard_fixture.h"

/* The virtual time after which no further round starts. A test may take 600 s. */
#define DURATION_MS 500000
#define SUBJECT "user:dev1@example.com"
#define REQUESTER "user:dev2@example.com"
#define PRESENTER "spiffe://example.org/ingress"
#define LOGIN_HEX "0700000000000000000000000000000000000000000000000000000000000000"
/* Virtual times from the start of a round. The random events between the two deadlines take a few milliseconds. */
#define DEADLINE_MS 1000
#define EXTENDED_MS 66000
#define WARNING_MS 60000

enum { ORIGINAL = 2, EXTENSION, UNRELATED };
enum cause { DEADLINE, REVOKE_EXTENSION, REVOKE_ORIGINAL, LOCK, LOCK_REQUESTER, LOGOUT, RESTORE, N_CAUSES };

static const uint8_t token[32] = {1}, other_token[32] = {2}, login_key[32] = {7};

struct situation {
    struct fake_grant original, extension;
    struct lapse_guard_query query;
};

static bool flip_coin(struct prng *prng)
{
    return prng_below(prng, 2) == 0;
}

/* Each obstacle to a move is rare, so that most sessions move. */
static bool is_rare(struct prng *prng)
{
    return prng_below(prng, 6) == 0;
}

static struct situation draw_situation(struct prng *prng, int64_t now_ms)
{
    const int64_t logins_ms[] = {DEADLINE_MS / 2, DEADLINE_MS, EXTENDED_MS - 1000, 2 * EXTENDED_MS, 2 * EXTENDED_MS};
    struct fake_grant original = {.number = ORIGINAL,
                                  .state = GRANT_ACTIVE,
                                  .resource = flip_coin(prng) ? "db/prod/*" : "db/prod/orders",
                                  .requester = prng_below(prng, 3) == 0 ? REQUESTER : SUBJECT,
                                  .network = flip_coin(prng) ? "10.0.0.0/8" : NULL,
                                  .deadline_ms = now_ms + DEADLINE_MS};
    struct fake_grant extension = original;
    original.token_sha256 = token;
    if (flip_coin(prng)) {
        original.token_login_key = login_key;
        original.token_until_ms = now_ms + logins_ms[prng_below(prng, ARRAY_LEN(logins_ms))];
    }
    extension.number = EXTENSION;
    extension.extends = is_rare(prng) ? UNRELATED : ORIGINAL;
    extension.deadline_ms = now_ms + EXTENDED_MS;
    extension.requester = is_rare(prng) ? SUBJECT : original.requester;
    extension.responsible = flip_coin(prng) ? original.requester : NULL;
    extension.token_rule = is_rare(prng) ? TOKEN_RULE_FORBIDDEN : is_rare(prng) ? TOKEN_RULE_BOUND : TOKEN_RULE_ALLOWED;
    extension.token_sha256 = flip_coin(prng) ? other_token : NULL;
    const bool is_identity_only = is_rare(prng);
    const struct lapse_guard_query query = {.resource = is_identity_only ? "db/test/reports" : "db/prod/orders",
                                            .action = is_identity_only ? "write" : "read",
                                            .spiffe_id = is_rare(prng) ? PRESENTER : NULL,
                                            .address = "10.0.0.1",
                                            .token_sha256 = {token, sizeof token},
                                            .identity_only = is_identity_only};
    return (struct situation){original, extension, query};
}

/* The model, from docs/concepts/sessions.md#extensions. */
static bool must_move(const struct situation *situation)
{
    const struct fake_grant *original = &situation->original, *extension = &situation->extension;
    const bool has_login = original->token_login_key != NULL, has_token = extension->token_sha256 != NULL;
    if (extension->extends != ORIGINAL || (has_login && original->token_until_ms <= original->deadline_ms))
        return false;
    if (extension->token_rule == TOKEN_RULE_FORBIDDEN ||
        (extension->token_rule == TOKEN_RULE_BOUND && extension->network == NULL))
        return false;
    if (situation->query.spiffe_id != NULL && !has_token)
        return false;
    return strcmp(original->requester, SUBJECT) == 0 || (has_token && strcmp(extension->requester, REQUESTER) == 0) ||
           (!has_login && extension->responsible != NULL);
}

static uint64_t end_grant(struct fixture *f, struct fake_grant grant, enum grant_state state)
{
    grant.state = state;
    return fake_edge_put(f->edge, &grant);
}

static void expect_survival(struct fixture *f, struct lapse_guard_session *session, uint64_t revision)
{
    WAIT_FOR(f->edge, f->edge->messages.enforced == revision || f->seen.n_ends > 0);
    expect(lapse_guard_session_is_valid(session), "%s: %s", f->seen.reason, f->seen.detail);
}

static void expect_expiry(struct fixture *f, int64_t deadline_ms)
{
    while (fake_edge_time_ms(f->edge) < deadline_ms - 2000) {
        (void)usleep(500000);
        WAIT_FOR(&f->seen, f->seen.n_ends == 0);
    }
    WAIT_FOR(&f->seen, f->seen.n_ends == 1);
    expect_str_eq(f->seen.reason, "EXPIRED");
    expect_leq(llabs(fake_edge_time_ms(f->edge) - deadline_ms), 200);
}

/* Ends the access of a session that has moved, and returns the revision that must wait for it, or 0. */
static uint64_t end_access(struct fixture *f, struct prng *prng, const struct situation *situation,
                           struct lapse_guard_session *session)
{
    const enum cause cause = (enum cause)prng_below(prng, N_CAUSES);
    const bool has_login = situation->original.token_login_key != NULL;
    if (cause == REVOKE_ORIGINAL) /* The revocation was committed just before the deadline. */
        return end_grant(f, situation->original, GRANT_REVOKED);
    expect_survival(f, session, end_grant(f, situation->original, GRANT_EXPIRED));
    if (flip_coin(prng)) {
        fake_edge_resync(f->edge, 1, 500);
        expect_survival(f, session, 500);
    }
    if (cause == LOCK || cause == LOCK_REQUESTER)
        return fake_edge_lock(f->edge, LOCK_SUBJECT, cause == LOCK ? SUBJECT : situation->original.requester);
    if (cause == LOGOUT && has_login)
        return fake_edge_lock(f->edge, LOCK_LOGIN, LOGIN_HEX);
    if (cause == RESTORE) {
        fake_edge_restore(f->edge, 2, 600, "recovery.key");
        fake_edge_disconnect(f->node);
        WAIT_UNTIL(status_of(f).epoch == 2 && status_of(f).state == LAPSE_GUARD_DECIDING);
        expect_eq(lapse_guard_session_is_valid(session), !has_login, "a restore invalidates exactly the logins");
        if (has_login)
            return 0;
    }
    if (cause != DEADLINE)
        return end_grant(f, situation->extension, GRANT_REVOKED);
    expect_expiry(f, token_deadline_ms(situation->extension.deadline_ms, situation->original.token_until_ms));
    expect(f->seen.n_warnings > 0 && llabs(f->seen.left_ms - WARNING_MS) <= 500, "the new deadline has a warning");
    return 0;
}

static void run_round(struct prng *prng)
{
    struct fixture f;
    struct lapse_guard_decision decision;
    struct lapse_guard_session *session;
    begin(&f);
    const struct situation situation = draw_situation(prng, fake_edge_time_ms(f.edge));
    const int64_t deadline_ms = token_deadline_ms(situation.original.deadline_ms, situation.original.token_until_ms);
    const struct lapse_guard_session_options options = {.query = situation.query, .data = &f.seen};
    (void)fake_edge_put(f.edge, &(struct fake_grant){.number = UNRELATED, .state = GRANT_ACTIVE, .resource = "db/*"});
    wait_revision(&f, fake_edge_put(f.edge, &situation.original));
    expect(lapse_is_ok(lapse_guard_session_begin(f.guard, &options, &decision, &session, NULL)));
    expect_not_null(session, "%s", decision.verdict);
    expect_eq(decision.deadline_ms, deadline_ms);
    wait_revision(&f, fake_edge_put(f.edge, &situation.extension));
    expect_not(lapse_guard_session_move(session, fake_edge_id(UNRELATED)));
    if (is_rare(prng) && !situation.query.identity_only && deadline_ms == situation.original.deadline_ms &&
        situation.original.token_until_ms != deadline_ms)
        expect_eq(lapse_guard_session_move(session, fake_edge_id(EXTENSION)), must_move(&situation));

    WAIT_FOR(&f.seen, f.seen.n_moves + f.seen.n_ends > 0);
    expect_eq(f.seen.n_moves, must_move(&situation));
    uint64_t revision = 0;
    if (f.seen.n_moves == 0) {
        expect_expiry(&f, deadline_ms);
    } else {
        expect_str_eq(f.seen.moved_to, fake_edge_id(EXTENSION));
        revision = end_access(&f, prng, &situation, session);
    }
    WAIT_FOR(&f.seen, f.seen.n_ends == 1);
    WAIT_FOR(f.edge, f.edge->messages.received >= revision);
    expect(revision == 0 || f.edge->messages.enforced < revision, "the barrier waits for the session");
    expect_not(lapse_guard_session_is_valid(session));
    lapse_guard_session_close(session, NULL);
    WAIT_FOR(f.edge, f.edge->messages.enforced >= revision);
    end(&f);
}

Test(guard_tokens, G5_a_session_follows_only_the_extensions_of_its_token_and_ends_with_its_access)
{
    struct prng prng = {unit_seed()};
    for (const int64_t until_ms = clock_boot_ms() + DURATION_MS; clock_boot_ms() < until_ms;)
        run_round(&prng);
}
