/* Movers: grants that have lost their basis. */
#include "store/governance/holds.h"

void movers_lost(struct apply *apply, struct slice member)
{
    (void)apply;
    (void)member;
}

static const char *check(const struct store *store, const struct object *object)
{
    (void)store;
    (void)object;
    return "bad work of movers";
}

const struct object_module mover_module = {.check = check};
const struct hold_module movers_hold_module = {0};
