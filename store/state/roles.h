/* Role bindings, which assign roles to principals. Internal to store/.
 *
 * Bindings are sorted by member. A member that ends in an asterisk is a prefix. Each prefix links to the next shorter
 * prefix that it starts with (`up`). A lookup is therefore one binary search and a walk up that chain, regardless of
 * the number of bindings. */
#ifndef LAPSE_STORE_STATE_ROLES_H
#define LAPSE_STORE_STATE_ROLES_H

#include "store/state/digest.h"

struct role_entry {
    uint8_t *member; /* Owned by the entry. A prefix includes its asterisk. */
    uint8_t *scope;  /* Owned by the entry. The resources that an enforcer may guard; NULL means all. */
    uint32_t len, scope_len;
    uint32_t roles;
    int64_t certificate_expires_ms; /* 0 if no offline certificate is registered. */
};

struct role_prefix {
    uint32_t entry; /* Index in `entries`. */
    /* 1 + the index in `prefixes` of the longest other prefix that this prefix starts with; 0 if there is none. */
    uint32_t up;
    uint32_t roles; /* The roles of this prefix and of all shorter ones in its chain. */
};

struct roles {
    struct role_entry *entries;
    uint32_t n, capacity;
    struct role_prefix *prefixes; /* Sorted by member without the asterisk. */
    uint32_t n_prefixes;
};

void roles_free(struct roles *roles);
uint32_t roles_of(const struct roles *roles, struct slice principal);
/* Returns the roles that the principal has, but that not every name with the same first `given` bytes has. */
uint32_t roles_by_choice(const struct roles *roles, struct slice principal, size_t given);
/* Returns the roles assigned to exactly this member, or 0 if it has none. */
uint32_t roles_bound(const struct roles *roles, struct slice member);
/* Assigns roles to a member, or removes its assignment if `bits` is 0, and updates `sum`. The caller must have checked
 * the limits. */
void roles_set(struct roles *roles, struct slice member, uint32_t bits, struct slice scope, struct store_digest *sum);
/* Sets the expiry time of the certificate that this member keeps offline. The member must have a role assignment, and
 * the time is stored as long as that assignment exists. */
void roles_set_certificate(struct roles *roles, struct slice member, int64_t expires_ms, struct store_digest *sum);
int64_t roles_certificate_expires_ms(const struct roles *roles, struct slice member);
/* Returns the scope of the role assignment of exactly this member. */
struct slice roles_scope(const struct roles *roles, struct slice member);
/* Returns true if one of the principal's assignments of the role enforcer allows it to guard everything that matches
 * the pattern. */
bool roles_guard_all(const struct roles *roles, struct slice principal, struct slice pattern);
/* Returns true if the principal may guard at least a part of the pattern. */
bool roles_guard_some(const struct roles *roles, struct slice principal, struct slice pattern);

/* Copies an entry. The copy owns its strings. */
void role_copy(const struct role_entry *from, struct role_entry *to);

static inline struct slice role_scope(const struct role_entry *entry)
{
    return slice_of(entry->scope, entry->scope_len);
}

static inline struct slice role_member(const struct role_entry *entry)
{
    return slice_of(entry->member, entry->len);
}

#endif
