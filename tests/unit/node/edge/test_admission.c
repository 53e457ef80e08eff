/* Tests the limits on each principal's connections and calls (guarantee G8). */
#include <stdio.h>

#include "node/edge/admission.h"
#include "node/limits.h"
#include "tests/unit/unit.h"

static const struct admission_limits limits = {
    .connections_max = 800, .connections_per_principal = 500, .calls_per_principal = 2, .requests_per_second = 10};

/* Makes up to `n` connections as `principal`, and returns how many were admitted. */
static uint32_t fill_slots(struct admission *admission, const char *principal, enum slot_kind kind, uint32_t n)
{
    struct lapse_error error;
    for (uint32_t i = 0; i < n; i++) {
        enum slot_kind place = SLOT_NONE;
        struct admission_entry *entry = admission_enter(admission, principal);
        if (!lapse_is_ok(admission_take_slot(admission, entry, &place, kind, &error))) {
            expect_eq(place, SLOT_NONE);
            return i;
        }
        expect_eq(place, kind);
    }
    return n;
}

Test(admission, G8_bounded_connections_per_principal)
{
    struct admission *admission = admission_new(&limits);
    struct lapse_error error;
    enum slot_kind place = SLOT_OTHER;
    expect_eq(fill_slots(admission, "a", SLOT_OTHER, 1000), 334, "two thirds of the quota for its kind");
    struct admission_entry *entry = admission_enter(admission, "a");
    expect(lapse_is_ok(admission_take_slot(admission, entry, &place, SLOT_NONE, &error)));
    expect(lapse_is_ok(admission_take_slot(admission, entry, &place, SLOT_OTHER, &error)),
           "a released slot can be taken again");
    expect_eq(fill_slots(admission, "b", SLOT_ENFORCER, 1000), 244,
              "the second principal's share comes from the remaining slots");
    admission_free(admission);

    admission = admission_new(&(struct admission_limits){.connections_max = 100000, .connections_per_principal = 5});
    expect_eq(fill_slots(admission, "a", SLOT_OTHER, 1000), 5);
    expect_eq(fill_slots(admission, "b", SLOT_OTHER, 1000), 5, "others are not concerned");
    admission_free(admission);
}

Test(admission, G8_slots_of_operators_and_enforcement_points_are_reserved)
{
    struct admission *admission = admission_new(&limits);
    char name[16];
    uint32_t taken = 0;
    for (int i = 0; i < 1000; i++) {
        (void)snprintf(name, sizeof name, "requester%d", i);
        taken += fill_slots(admission, name, SLOT_OTHER, 1000);
    }
    expect_eq(taken, 500);
    for (int i = 0; i < 1000; i++) {
        (void)snprintf(name, sizeof name, "enforcer%d", i);
        taken += fill_slots(admission, name, SLOT_ENFORCER, 1000);
    }
    expect_eq(taken, 700);
    expect_eq(fill_slots(admission, "operator1", SLOT_OPERATOR, 1000), 67);
    expect_gt(fill_slots(admission, "operator2", SLOT_OPERATOR, 1000), 0, "not even another operator");
    admission_free(admission);
}

Test(admission, a_principal_with_a_new_role_moves_to_its_slots_if_any_are_free)
{
    const struct admission_limits few = {.connections_max = 8, .connections_per_principal = 8};
    struct admission *admission = admission_new(&few);
    struct lapse_error error;
    enum slot_kind first = SLOT_NONE, second = SLOT_NONE;
    struct admission_entry *a = admission_enter(admission, "a"), *b = admission_enter(admission, "b");
    expect_eq(fill_slots(admission, "c", SLOT_OTHER, 3) + fill_slots(admission, "d", SLOT_OTHER, 1), 4);
    expect(lapse_is_ok(admission_take_slot(admission, a, &first, SLOT_OTHER, &error)));
    expect_eq(admission_take_slot(admission, b, &second, SLOT_OTHER, &error).code, LAPSE_RESOURCE_EXHAUSTED);
    expect(lapse_is_ok(admission_take_slot(admission, a, &first, SLOT_OPERATOR, &error)));
    expect(lapse_is_ok(admission_take_slot(admission, b, &second, SLOT_OTHER, &error)), "its slot is free");
    expect_eq(admission_take_slot(admission, a, &first, SLOT_OTHER, &error).code, LAPSE_RESOURCE_EXHAUSTED);
    expect_eq(first, SLOT_OPERATOR, "it keeps its previous slot");
    admission_free(admission);
}

Test(admission, G8_bounded_calls_in_flight)
{
    struct admission *admission = admission_new(&limits);
    struct admission_entry *entry = admission_enter(admission, "p");
    struct lapse_error error;
    expect(lapse_is_ok(admission_begin(admission, entry, &error)));
    expect(lapse_is_ok(admission_begin(admission, entry, &error)));
    expect_eq(admission_begin(admission, entry, &error).code, LAPSE_RESOURCE_EXHAUSTED);
    admission_end(admission, entry);
    expect(lapse_is_ok(admission_begin(admission, entry, &error)));
    admission_end(admission, entry);
    admission_end(admission, entry);
    admission_leave(admission, entry);
    admission_free(admission);
}

Test(admission, G8_bounded_requests_per_second_with_a_burst_of_one_second)
{
    struct admission *admission = admission_new(&limits);
    struct admission_entry *entry = admission_enter(admission, "p");
    struct lapse_error error;
    for (int i = 0; i < 10; i++)
        expect(lapse_is_ok(admission_request(admission, entry, 5000, &error)));
    expect_eq(admission_request(admission, entry, 5000, &error).code, LAPSE_RESOURCE_EXHAUSTED);
    expect(lapse_is_ok(admission_request(admission, entry, 5100, &error)), "a tenth of a second is worth one request");
    expect_eq(admission_request(admission, entry, 5100, &error).code, LAPSE_RESOURCE_EXHAUSTED);
    for (int i = 0; i < 10; i++)
        expect(lapse_is_ok(admission_request(admission, entry, 60000, &error)));
    expect_eq(admission_request(admission, entry, 60000, &error).code, LAPSE_RESOURCE_EXHAUSTED, "not saved up");
    admission_leave(admission, entry);
    admission_free(admission);
}

#define MIB (1024u * 1024)

/* Charges memory to a new principal until its calls are rejected. */
static struct memory_charge fill_memory(struct admission *admission, const char *principal)
{
    struct lapse_error error;
    struct admission_entry *entry = admission_enter(admission, principal);
    struct memory_charge charge = {admission_account(entry)};
    while (lapse_is_ok(admission_check_memory(entry, &error)))
        memory_charge_set(&charge, charge.bytes + MIB);
    admission_leave(admission, entry);
    return charge;
}

Test(admission, G8_bounded_response_memory_per_principal_and_in_total)
{
    struct admission *admission = admission_new(&limits);
    admission_tick(admission, 1200 * MIB, UINT64_MAX, 0);
    struct memory_charge a = fill_memory(admission, "a"), b = fill_memory(admission, "b");
    expect_eq(a.bytes, 101 * MIB, "a third of a quarter");
    expect_eq(b.bytes, 67 * MIB, "a third of the rest");
    expect_not(memory_account_is_overdrawn(a.account), "errors precede the loss of connections");
    (void)fill_memory(admission, "c");
    expect(memory_account_is_overdrawn(a.account), "a share shrinks when other principals need memory");
    expect_not(memory_account_is_overdrawn(b.account));

    admission_tick(admission, 1200 * MIB, UINT64_MAX, 60000);
    expect_eq(fill_memory(admission, "a").bytes, 0, "a disconnected client still holds its pending responses");
    memory_charge_set(&a, 0);
    expect_gt(fill_memory(admission, "a").bytes, 0, "released memory can be held again");
    admission_free(admission);
}

Test(admission, G8_shares_shrink_with_the_memory_that_grants_leave_free)
{
    struct admission *admission = admission_new(&limits);
    admission_tick(admission, 4000 * MIB, 120 * MIB, 0);
    expect_eq(fill_memory(admission, "a").bytes, 41 * MIB, "a third of the headroom");
    admission_tick(admission, 4000 * MIB, 4 * MIB, 0);
    expect_eq(fill_slots(admission, "a", SLOT_OTHER, 200), 128);
    admission_tick(admission, 4000 * MIB, 0, 0);
    expect_eq(fill_slots(admission, "b", SLOT_OTHER, 200), 64);
    expect_eq(fill_slots(admission, "fleet", SLOT_ENFORCER, 200), 200);
    admission_free(admission);
}

Test(admission, G8_full_memory_rejects_no_call_of_a_modest_principal_or_of_an_operator)
{
    struct admission *admission = admission_new(&limits);
    struct admission_entry *modest = admission_enter(admission, "a"), *greedy = admission_enter(admission, "b");
    struct lapse_error error;
    enum slot_kind slot = SLOT_NONE;
    memory_charge_set(&(struct memory_charge){admission_account(greedy)}, LIMIT_CLIENT_MEMORY_MAX);
    memory_charge_set(&(struct memory_charge){admission_account(modest)}, LIMIT_PRINCIPAL_MEMORY_MIN);
    expect(lapse_is_ok(admission_check_memory(modest, &error)));
    expect(lapse_is_ok(admission_take_slot(admission, greedy, &slot, SLOT_OPERATOR, &error)));
    expect(lapse_is_ok(admission_check_memory(greedy, &error)));
    expect(lapse_is_ok(admission_take_slot(admission, greedy, &slot, SLOT_OTHER, &error)));
    expect_eq(admission_check_memory(greedy, &error).code, LAPSE_RESOURCE_EXHAUSTED);
    expect_eq(admission_begin(admission, greedy, &error).code, LAPSE_RESOURCE_EXHAUSTED, "also after the headers");
    admission_free(admission);
}

Test(admission, G8_reconnecting_resets_neither_the_rate_nor_the_calls_in_flight)
{
    struct admission *admission = admission_new(&limits);
    struct admission_entry *entry = admission_enter(admission, "p");
    struct lapse_error error;
    while (lapse_is_ok(admission_request(admission, entry, 60000, &error)))
        continue;
    admission_leave(admission, entry);
    admission_tick(admission, 0, UINT64_MAX, 60000);
    entry = admission_enter(admission, "p");
    expect_eq(admission_request(admission, entry, 60000, &error).code, LAPSE_RESOURCE_EXHAUSTED);

    while (lapse_is_ok(admission_begin(admission, entry, &error)))
        continue;
    admission_leave(admission, entry);
    admission_tick(admission, 0, UINT64_MAX, 120000);
    expect_eq(admission_begin(admission, admission_enter(admission, "p"), &error).code, LAPSE_RESOURCE_EXHAUSTED);
    admission_free(admission);
}
