/* Derives the binding of a child grant from that of its parent. */
#ifndef LAPSE_STORE_OPERATIONS_BINDING_H
#define LAPSE_STORE_OPERATIONS_BINDING_H

#include "proto/policy/policy.h"

/* Narrows the binding `child` to what the parent allows. An empty member inherits the parent's value, and a member that
 * the parent leaves empty may have any value. If the parent is bound to its holder's SPIFFE ID or certificate, a grant
 * for another subject is bound to that subject's identity instead. Returns PERMISSION_DENIED if the child's binding
 * would be wider. */
lapse_result binding_inherit(const struct grant *parent, const struct policy_request *request,
                             struct grant_binding *child, struct lapse_error *error) LAPSE_MUST_USE;

#endif
