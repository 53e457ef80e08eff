/* Tests use batches against a node that does not respond, rejects them, or goes down (guard_fixture.h). */
#include "tests/unit/client/lib/guard_fixture.h"

static void use_grant(struct fixture *f)
{
    WAIT_UNTIL(permits(f));
}

Test(guard_batches, a_batch_without_a_response_blocks_no_confirmation_and_is_resent_unchanged)
{
    struct fixture f;
    const struct fake_messages *said;
    begin(&f);
    said = &f.edge->messages;
    SET(f.edge, holds_uses, true);
    use_grant(&f);
    WAIT_FOR(f.edge, said->n_batches > 0);
    use_grant(&f);
    use_grant(&f);
    const uint32_t pings = said->n_pings;
    const uint64_t revoked = fake_edge_put(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_REVOKED});
    WAIT_FOR(f.edge, said->enforced >= revoked && said->n_pings > pings);
    const uint32_t batches = said->n_batches;
    fake_edge_disconnect(f.node);
    WAIT_FOR(f.edge, said->n_batches > batches);
    expect(said->batch_sequence == 1 && said->batch_count == 1);
    SET(f.edge, holds_uses, false);
    fake_edge_disconnect(f.node);
    WAIT_FOR(f.edge, said->batch_sequence == 2);
    expect_eq(said->batch_count, 2, "the uses just before the revocation");
    end(&f);
}

Test(guard_batches, a_rejected_batch_is_sent_again)
{
    struct fixture f;
    begin(&f);
    const struct fake_messages *said = &f.edge->messages;
    SET(f.edge, refuses_uses, LAPSE_RESOURCE_EXHAUSTED);
    use_grant(&f);
    WAIT_FOR(f.edge, said->n_batches >= 2);
    expect(said->batch_sequence == 1 && said->batch_count == 1);
    end(&f);
}

Test(guard_batches, a_use_that_the_application_records_is_reported)
{
    const struct lapse_guard_query query = {
        .subject = "user:dev1@example.com", .resource = "db/prod/orders", .action = "read", .dry_run = true};
    struct lapse_guard_decision decision;
    struct fixture f;
    begin(&f);
    WAIT_UNTIL(lapse_guard_check(f.guard, &query, &decision));
    lapse_guard_record_use(f.guard, "not a grant ID");
    lapse_guard_record_use(f.guard, decision.grant);
    WAIT_FOR(f.edge, f.edge->messages.n_batches > 0);
    expect_eq(f.edge->messages.batch_count, 1);
    end(&f);
}

Test(guard_batches, a_moved_session_is_a_use_but_a_query_is_not_and_the_last_batch_precedes_deregistration)
{
    const struct lapse_guard_query query = {
        .subject = "user:dev1@example.com", .resource = "db/prod/orders", .action = "read", .dry_run = true};
    struct lapse_guard_decision decision;
    struct fixture f;
    begin(&f);
    const struct fake_messages *said = &f.edge->messages;
    WAIT_UNTIL(lapse_guard_check(f.guard, &query, &decision));
    expect_not(check_action(&f, "drop").permit);
    struct lapse_guard_session *session;
    WAIT_UNTIL((session = begin_session(&f, "db/prod/orders", "read", &decision)) != NULL);
    WAIT_FOR(f.edge, said->n_batches > 0);
    expect_eq(said->batch_count, 1);
    fake_edge_put(f.edge, &(struct fake_grant){.number = 2, .state = GRANT_ACTIVE});
    fake_edge_put(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_COMPLETED});
    WAIT_FOR(f.edge, said->batch_sequence == 2);
    expect_eq(said->batch_count, 1);
    lapse_guard_session_close(session, NULL);
    use_grant(&f);
    lapse_guard_close(f.guard);
    WAIT_FOR(f.edge, true);
    expect(said->batch_is_last && said->n_goodbyes == 1);
    fake_edge_free(f.edge);
}
