/* Tests which histories a guard accepts. A cluster that was rolled back may permit access that had been revoked
 * (G5). */
#include "net/pki/recovery_key.h"
#include "tests/unit/client/lib/guard_fixture.h"

static void assert_refuses(struct fixture *f, const char *why)
{
    /* The guard's decisions change one loop iteration after its status does. */
    WAIT_UNTIL(status_of(f).history_rejected && status_of(f).state == LAPSE_GUARD_FAILED);
    expect_not(permits(f));
    expect_str_eq(verdict(f), "FAILED");
    expect_not_null(strstr(status_of(f).message, why), "%s", status_of(f).message);
}

/* Revokes grant 1, then rolls the cluster back to before the revocation. */
static void revoke_and_forget(struct fixture *f, uint64_t epoch, const char *key)
{
    uint64_t revoked = fake_edge_put(f->edge, &(struct fake_grant){.number = 1, .state = GRANT_REVOKED});
    wait_revision(f, revoked);
    fake_edge_put_silently(f->edge, &(struct fake_grant){.number = 1, .state = GRANT_ACTIVE});
    fake_edge_restore(f->edge, epoch, revoked - 1, key);
    fake_edge_disconnect(f->node);
}

Test(guard_history, G5_an_earlier_state_does_not_restore_a_revoked_grant)
{
    struct fixture f;
    begin(&f);
    revoke_and_forget(&f, 1, NULL);
    WAIT_FOR(f.edge, f.edge->messages.n_registrations == 2);
    /* When the guard registers again as a new instance, it has no cache, but retains its position in the cluster's
     * history. */
    fake_edge_end(f.edge, GUARD_END_LEASE_EXPIRED, LAPSE_ABORTED);
    WAIT_FOR(f.edge, f.edge->messages.n_registrations > 3);
    expect_not(permits(&f));
    fake_edge_put_silently(f.edge, &(struct fake_grant){.number = 1, .state = GRANT_REVOKED});
    fake_edge_put(f.edge, &(struct fake_grant){.number = 2, .state = GRANT_ACTIVE, .action = "write"});
    ready(&f);
    expect_not(permits(&f));
    expect(check_action(&f, "write").permit);
    end(&f);
}

Test(guard_history, G5_an_unsigned_restore_makes_the_guard_deny_until_it_is_signed)
{
    struct fixture f;
    begin(&f);
    revoke_and_forget(&f, 2, NULL);
    assert_refuses(&f, "lapse cluster open --recovery-key");
    fake_edge_restore(f.edge, 2, 12, "recovery.key");
    ready(&f);
    expect_eq(status_of(&f).epoch, 2);
    expect(permits(&f), "the signer of the restore is responsible for the active grants");
    end(&f);
}

Test(guard_history, G5_a_signature_from_the_recovery_key_of_another_cluster_is_rejected)
{
    struct fixture f;
    char other[512];
    begin(&f);
    (void)snprintf(other, sizeof other, "%s/other", f.edge->cluster->pki);
    expect(lapse_is_ok(recovery_key_make(other, NULL, NULL)));
    revoke_and_forget(&f, 2, "other/recovery.key");
    SET(f.edge, recovery_key[0], f.edge->recovery_key[0] ^ 1); /* The node also reports a different recovery key. */
    assert_refuses(&f, "has not signed");
    end(&f);
}

Test(guard_history, the_history_is_saved_for_the_next_process)
{
    struct fixture f;
    begin(&f);
    fake_edge_progress(f.edge, 77);
    wait_revision(&f, 77);
    lapse_guard_close(f.guard);
    const struct lapse_guard_history kept = f.seen.history;
    expect_eq(kept.epoch, 1);
    expect_eq(kept.revision, 77);
    expect_eq(kept.hash[31], 77);
    expect_arr_eq(kept.recovery_key, f.edge->recovery_key, sizeof kept.recovery_key);
    f.options.history = &kept;
    uint32_t before = f.edge->messages.n_registrations;
    open_guard(&f);
    WAIT_FOR(f.edge, f.edge->messages.n_registrations > before + 1);
    expect_eq(f.edge->messages.registrations[before].known_epoch, 1);
    expect_eq(f.edge->messages.registrations[before].known_revision, 77);
    expect_eq(f.edge->messages.registrations[before].known_hash, 77);
    expect_neq(status_of(&f).state, LAPSE_GUARD_DECIDING, "this node has less");
    SET(f.edge, revision, 77);
    ready(&f);
    end(&f);
}
