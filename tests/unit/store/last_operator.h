/* An invariant that random runs check: the store never loses its last usable operator. */
#ifndef LAPSE_TESTS_UNIT_STORE_LAST_OPERATOR_H
#define LAPSE_TESTS_UNIT_STORE_LAST_OPERATOR_H

#include "base/check.h"
#include "proto/model.h"
#include "store/store.h"

/* Returns true if some principal has the operator role under its exact name, is not locked, and does not hold that role
 * only briefly. */
static inline bool fixture_has_operator(const struct store *store)
{
    struct role_binding binding;
    for (uint32_t i = 0; store_role_at(store, i, &binding); i++) {
        const struct object *object = store_object(store, OBJECT_ROLE_EXPIRY, binding.member);
        struct role_expiry term = {0};
        CHECK(object == NULL || role_expiry_read(object->value, &term));
        if (!term.short_lived && !principal_is_group(binding.member) &&
            binding.member.data[binding.member.len - 1] != '*' &&
            (binding.roles & store_standing_roles(store, binding.member, (struct slice){0}, store_time_ms(store)) &
             ROLE_OPERATOR) != 0)
            return true;
    }
    return false;
}

#endif
