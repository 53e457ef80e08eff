/* Tests that one client cannot occupy all slots. Logins, sessions and requests have quotas, and a point's ID has an
 * owner. */
#include <stdio.h>

#include "base/check.h"
#include "proto/policy/issuer.h"
#include "proto/policy/login.h"
#include "store/enforcement/limits.h"
#include "store/lookup/limits.h"
#include "store/limits.h"
#include "store/operations/limits.h"
#include "tests/unit/store/shares_fixture.h"
#include "tests/unit/store/points_fixture.h"
#include "tests/unit/unit.h"

#define HOUR_MS 3600000

/* --- logins ------------------------------------------------------------------------------------------------------- */

static void put_issuer(struct store *store, const char *name)
{
    struct buf value;
    const struct issuer issuer = {.name = slice_str(name),
                                  .url = slice_str("https://login.corp.example"),
                                  .client_id = slice_str("lapse"),
                                  .person.name = slice_str("preferred_username")};
    buf_init(&value, LIMIT_OBJECT_BYTES);
    CHECK(lapse_is_ok(issuer_encode(&issuer, &value)));
    fixture_must(store,
                 (struct command){.type = COMMAND_PUT_ISSUER,
                                  .principal = slice_str("user:ops"),
                                  .put_issuer.issuer = buf_slice(&value)},
                 T0);
    buf_free(&value);
}

/* Logs the subject in with a key that is unique to `number`. */
static enum lapse_code log_in(struct store *store, const char *issuer, const char *subject, uint32_t number)
{
    struct buf value;
    uint8_t key[LOGIN_KEY_BYTES] = {1};
    memcpy(key + 1, &number, sizeof number);
    const struct login login = {.key = slice_of(key, sizeof key),
                                .subject = slice_str(subject),
                                .issuer = slice_str(issuer),
                                .issuer_subject = slice_str(subject),
                                .until_ms = -10 * HOUR_MS};
    buf_init(&value, LIMIT_OBJECT_BYTES);
    CHECK(lapse_is_ok(login_encode(&login, &value)));
    enum lapse_code code =
        fixture_apply(store, (struct command){.type = COMMAND_LOG_IN, .log_in.login = buf_slice(&value)}, T0)
            .error.code;
    buf_free(&value);
    return code;
}

/* Logs in service accounts of one namespace until a login fails. Returns how many succeeded. */
static uint32_t fill_logins(struct store *store, const char *namespace, uint32_t first)
{
    char subject[80];
    uint32_t n = first;
    do
        (void)snprintf(subject, sizeof subject, "spiffe://example.org/k8s/%s/sa%u", namespace, n);
    while (log_in(store, "kubernetes", subject, n++) == LAPSE_OK);
    return n - 1 - first;
}

Test(store_quotas, one_namespace_uses_only_its_own_login_quota)
{
    struct store *store = fixture_store(NULL);
    put_issuer(store, "corp");
    put_issuer(store, "kubernetes");
    uint32_t n = fill_logins(store, "shop", 0);
    expect_eq(n, (LIMIT_LOGINS_LIVE + 2) / 3, "%u", n);
    expect_eq(fixture_share_percent(store, STORE_SHARE_LOGINS, "kubernetes spiffe://example.org/k8s/shop/"), 100);
    expect_eq(fixture_share_percent(store, STORE_SHARE_LOGINS, "kubernetes"), 0);
    expect_eq(log_in(store, "corp", "user:dev1", 1000000), LAPSE_OK);
    expect_eq(log_in(store, "kubernetes", "spiffe://example.org/k8s/bank/web", 1000001), LAPSE_OK);

    const struct command end = {
        .type = COMMAND_LOG_OUT,
        .principal = slice_str("user:ops"),
        .log_out = {.subject = slice_str("spiffe://example.org/k8s/shop/sa7"), .reason = slice_str("made up")}};
    expect_eq(log_in(store, "kubernetes", "spiffe://example.org/k8s/shop/web", 1000002), LAPSE_RESOURCE_EXHAUSTED);
    for (int i = 0; i < 6; i++) { /* Two logins in other namespaces have reduced this namespace's quota. */
        char subject[80];
        struct command another = end;
        (void)snprintf(subject, sizeof subject, "spiffe://example.org/k8s/shop/sa%d", i);
        another.log_out.subject = slice_str(subject);
        fixture_must(store, another, T0);
    }
    expect_eq(log_in(store, "kubernetes", "spiffe://example.org/k8s/shop/web", 1000002), LAPSE_OK,
              "ended logins free their slots");
    fixture_must(store, fixture_advance(LIMIT_ADVANCE_BATCH), T0 + 11 * HOUR_MS);
    points_finish(store);
}

Test(store_quotas, a_logout_frees_the_quota_of_a_subject_of_maximum_length)
{
    struct store *store = fixture_store(NULL);
    char subject[LIMIT_PRINCIPAL + 1] = "spiffe://example.org/k8s/shop/";
    memset(subject + strlen(subject), 'a', LIMIT_PRINCIPAL - strlen(subject));
    put_issuer(store, "kubernetes");
    expect_eq(log_in(store, "kubernetes", subject, 1000000), LAPSE_OK);
    fill_logins(store, "shop", 0);
    expect_eq(log_in(store, "kubernetes", "spiffe://example.org/k8s/shop/web", 1000001), LAPSE_RESOURCE_EXHAUSTED);

    const struct command log_out = {.type = COMMAND_LOG_OUT,
                                    .principal = slice_str("user:ops"),
                                    .log_out = {.subject = slice_str(subject), .reason = slice_str("test")}};
    fixture_must(store, log_out, T0);
    expect_eq(log_in(store, "kubernetes", "spiffe://example.org/k8s/shop/web", 1000001), LAPSE_OK);
    points_finish(store);
}

/* --- points ------------------------------------------------------------------------------------------------------- */

static struct command register_as(const char *principal, const char *id, uint64_t instance)
{
    struct command command = fixture_register(id, instance, SCOPE);
    command.principal = slice_str(principal);
    return command;
}

Test(store_quotas, a_point_id_stays_reserved_for_its_principal_during_a_restart)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, points_bind("user:db", ROLE_ENFORCER, SCOPE), T0);
    fixture_must(store, points_bind("user:web", ROLE_ENFORCER, SCOPE), T0);
    fixture_must(store, register_as("user:db", "orders", 1), T0);
    fixture_must(store, points_end(1, POINT_END_LEFT), T0 + 1);
    expect_eq(fixture_apply(store, register_as("user:web", "orders", 2), T0 + 2).error.code, LAPSE_PERMISSION_DENIED);
    fixture_must(store, register_as("user:db", "orders", 3), T0 + 3);
    fixture_must(store, points_end(3, POINT_END_LEFT), T0 + 4);

    fixture_must(store, points_bind("user:db", ROLE_REQUESTER, ""), T0 + 5);
    fixture_must(store, register_as("user:web", "orders", 4), T0 + 6);
    fixture_must(store, points_bind("user:db", ROLE_ENFORCER, SCOPE), T0 + 7);
    fixture_must(store, points_end(4, POINT_END_LEFT), T0 + 8);
    expect_eq(fixture_apply(store, register_as("user:db", "orders", 5), T0 + 9).error.code, LAPSE_PERMISSION_DENIED,
              "an operator has given it to another");
    fixture_must(store, fixture_advance(10), T0 + 8 + LIMIT_POINT_OWNED_MS);
    fixture_must(store, register_as("user:db", "orders", 5), T0 + 9 + LIMIT_POINT_OWNED_MS);
    points_finish(store);
}

Test(store_quotas, with_too_many_unused_ids_the_oldest_is_freed)
{
    struct store *store = fixture_store(NULL);
    char id[20];
    fixture_must(store, points_bind("user:db", ROLE_ENFORCER, SCOPE), T0);
    fixture_must(store, points_bind("user:web", ROLE_ENFORCER, SCOPE), T0);
    for (uint64_t n = 1; n <= LIMIT_POINT_OWNERS_PER_PRINCIPAL + 2; n++) {
        (void)snprintf(id, sizeof id, "agent%u", 5000 - (unsigned)n);
        fixture_must(store, register_as("user:db", id, n), T0 + (int64_t)n);
        if (n > 1)
            fixture_must(store, points_end(n, POINT_END_LEFT), T0 + (int64_t)n);
    }
    expect_eq(fixture_apply(store, register_as("user:web", "agent4997", 9000), T0 + 5000).error.code,
              LAPSE_PERMISSION_DENIED);
    fixture_must(store, register_as("user:web", "agent4998", 9000), T0 + 5000);
    points_finish(store);
}

/* A fleet of agents that shares one certificate is a single principal. */
Test(store_quotas, the_ids_of_a_fleet_stay_reserved_however_many_points_it_has)
{
    struct store *store = fixture_store(NULL);
    char id[20] = "orders";
    fixture_must(store, points_bind("user:db", ROLE_ENFORCER, SCOPE), T0);
    fixture_must(store, points_bind("user:web", ROLE_ENFORCER, SCOPE), T0);
    for (uint64_t n = 1; n <= LIMIT_POINT_OWNERS_PER_PRINCIPAL + 2; n++) {
        fixture_must(store, register_as("user:db", id, n), T0 + (int64_t)n);
        (void)snprintf(id, sizeof id, "agent%u", (unsigned)n);
    }
    fixture_must(store, points_end(1, POINT_END_LEFT), T0 + 5000);
    expect_eq(fixture_apply(store, register_as("user:web", "orders", 5000), T0 + 5001).error.code,
              LAPSE_PERMISSION_DENIED);
    points_finish(store);
}

Test(store_quotas, invented_sessions_of_one_principal_leave_slots_for_others)
{
    struct store *store = fixture_store(NULL);
    enum lapse_code code = LAPSE_OK;
    uint64_t n = 0;
    fixture_must(store, points_bind("user:ep", ROLE_ENFORCER, SCOPE), T0);
    fixture_must(store, points_bind("user:db", ROLE_ENFORCER, SCOPE), T0);
    points_activate(store, 1);
    for (uint64_t instance = 1; instance <= 4; instance++)
        fixture_must(store, register_as("user:ep", (char[]){(char)('a' + instance), 0}, instance), T0);
    fixture_must(store, register_as("user:db", "orders", 5), T0);
    for (; code == LAPSE_OK; n++)
        code = fixture_apply(store, points_session(COMMAND_REPORT_SESSION_START, 10 + n, 1 + n % 4, 1), T0 + 10)
                   .error.code;
    expect_eq(code, LAPSE_RESOURCE_EXHAUSTED);
    expect_eq(n - 1, LIMIT_SESSIONS / 2);
    struct command honest = points_session(COMMAND_REPORT_SESSION_START, 1, 5, 1);
    honest.principal = slice_str("user:db");
    fixture_must(store, honest, T0 + 10);
    store_free(store);
}

/* --- requests ----------------------------------------------------------------------------------------------------- */

Test(store_quotas, pending_requests_per_requester_are_limited)
{
    struct store *store = fixture_store(NULL);
    for (uint64_t n = 1; n <= LIMIT_PENDING_PER_REQUESTER; n++)
        fixture_must(store, fixture_request(n), T0);
    expect_eq(fixture_share_percent(store, STORE_SHARE_PENDING, "user:req1"), 100);
    expect_eq(fixture_apply(store, fixture_request(LIMIT_PENDING_PER_REQUESTER + 1), T0).error.code,
              LAPSE_RESOURCE_EXHAUSTED);
    struct command another = fixture_request(LIMIT_PENDING_PER_REQUESTER + 2);
    another.principal = slice_str("user:req2");
    fixture_must(store, points_bind("user:req2", ROLE_REQUESTER, ""), T0);
    fixture_must(store, another, T0);
    fixture_must(store, fixture_about(COMMAND_CANCEL, 1, "user:req1"), T0);
    fixture_must(store, fixture_request(LIMIT_PENDING_PER_REQUESTER + 1), T0);
    points_finish(store);
}
