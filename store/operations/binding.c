/* A child grant must not be usable where its parent is not. The child inherits the parent's binding or narrows it.
 * binding.h describes grants for another subject. */
#include "store/operations/binding.h"

#include "proto/grant/network.h"

/* Returns true if one of the parent's networks contains the network `text`. Both have already been validated. */
static bool network_covered(const struct grant_binding *parent, struct slice text)
{
    struct network inner, outer;
    bool covered = false;
    if (!network_parse(text, &inner))
        return false;
    for (uint32_t i = 0; i < parent->n_networks && !covered; i++)
        covered = network_parse(parent->networks[i], &outer) && network_covers(&outer, &inner);
    return covered;
}

/* Returns true if the child's value of a binding field is compatible with the parent's. An empty value allows any value
 * in the parent, and is inherited from the parent in the child. */
static bool is_string_within(struct slice parent, struct slice child)
{
    return parent.len == 0 || child.len == 0 || slice_equal(parent, child);
}

static bool are_networks_within(const struct grant_binding *parent, const struct grant_binding *child)
{
    bool is_preserved = true;
    for (uint32_t i = 0; i < child->n_networks && parent->n_networks > 0; i++)
        is_preserved = is_preserved && network_covered(parent, child->networks[i]);
    return is_preserved;
}

static void inherit_if_empty(struct slice parent, struct slice *child)
{
    if (child->len == 0)
        *child = parent;
}

static lapse_result reject_wider_binding(struct lapse_error *error, const char *member)
{
    return lapse_fail(error, LAPSE_PERMISSION_DENIED,
                      "binding.%s is wider than the parent grant's binding; omit it to inherit the parent's binding",
                      member);
}

static lapse_result keep_identity(const struct grant_binding *parent, struct grant_binding *child,
                                  struct lapse_error *error)
{
    if (!is_string_within(parent->spiffe_id, child->spiffe_id))
        return reject_wider_binding(error, "spiffe_id");
    if (!is_string_within(parent->certificate_sha256, child->certificate_sha256))
        return reject_wider_binding(error, "certificate_sha256");
    inherit_if_empty(parent->spiffe_id, &child->spiffe_id);
    inherit_if_empty(parent->certificate_sha256, &child->certificate_sha256);
    return lapse_ok();
}

static lapse_result bind_to_new_subject(const struct grant_binding *parent, const struct policy_request *request,
                                        struct grant_binding *child, struct lapse_error *error)
{
    struct slice own = policy_own_spiffe_id(request), id = child->spiffe_id.len > 0 ? child->spiffe_id : own;
    if (parent->spiffe_id.len > 0 && !slice_equal(id, request->terms->subject))
        return lapse_fail(error, LAPSE_PERMISSION_DENIED,
                          "the parent grant is bound to its subject's SPIFFE ID, so the derived grant must be bound "
                          "too; set binding.spiffe_id to the new subject's SPIFFE ID");
    if (parent->certificate_sha256.len > 0 && child->certificate_sha256.len == 0)
        return lapse_fail(error, LAPSE_PERMISSION_DENIED,
                          "the parent grant is bound to its subject's certificate, so the derived grant must be bound "
                          "too; set binding.certificate_sha256 to the hash of the new subject's certificate");
    if (parent->spiffe_id.len > 0)
        child->spiffe_id = id;
    return lapse_ok();
}

lapse_result binding_inherit(const struct grant *parent, const struct policy_request *request,
                             struct grant_binding *child, struct lapse_error *error)
{
    const struct grant_binding *above = &parent->binding;
    if (!are_networks_within(above, child))
        return reject_wider_binding(error, "networks");
    lapse_result result = slice_equal(parent->subject, request->terms->subject)
                              ? keep_identity(above, child, error)
                              : bind_to_new_subject(above, request, child, error);
    if (lapse_is_ok(result) && child->n_networks == 0 && above->n_networks > 0) {
        memcpy(child->networks, above->networks, above->n_networks * sizeof child->networks[0]);
        child->n_networks = above->n_networks;
    }
    return result;
}
