/* Role bindings: who may do what. Internal to store/.
 *
 * They are sorted by member. A member that ends in an asterisk is a prefix. Each prefix knows the next shorter one
 * that it starts with (`up`): so a look-up is one binary search and a walk up that chain, however many bindings
 * there are. */
#ifndef LAPSE_STORE_STATE_ROLES_H
#define LAPSE_STORE_STATE_ROLES_H

#include "store/state/digest.h"

struct role_entry {
    uint8_t *member; /* owned; with its asterisk */
    uint8_t *scope;  /* owned; what an enforcer may guard. NULL: all */
    uint32_t len, scope_len;
    uint32_t roles;
    int64_t certificate_expires_ms; /* 0: none is registered */
};

struct role_prefix {
    uint32_t entry; /* index in entries */
    uint32_t up;    /* index in prefixes + 1 of the longest one that this one starts with; 0: none */
    uint32_t roles; /* of this and all above */
};

struct roles {
    struct role_entry *entries;
    uint32_t n, capacity;
    struct role_prefix *prefixes; /* sorted as entries are */
    uint32_t n_prefixes;
};

void roles_free(struct roles *roles);
uint32_t roles_of(const struct roles *roles, struct slice principal);
/* The roles that the principal has only because of its name behind the first `given` bytes. */
uint32_t roles_by_choice(const struct roles *roles, struct slice principal, size_t given);
/* The roles bound to exactly this member; 0 when there is no binding. */
uint32_t roles_bound(const struct roles *roles, struct slice member);
/* Binds a member, or removes its binding when `bits` is 0. The caller has checked the limits. `sum` is kept up. */
void roles_set(struct roles *roles, struct slice member, uint32_t bits, struct slice scope, struct store_digest *sum);
/* When the certificate ends that this member keeps offline. The member must be bound; the time is kept as long as the
 * binding. */
void roles_set_certificate(struct roles *roles, struct slice member, int64_t expires_ms, struct store_digest *sum);
int64_t roles_certificate_expires_ms(const struct roles *roles, struct slice member);
/* The scope in exactly this member's binding. */
struct slice roles_scope(const struct roles *roles, struct slice member);
/* Whether one of the bindings that make `principal` an enforcer lets it guard everything that matches the pattern. */
bool roles_guard_all(const struct roles *roles, struct slice principal, struct slice pattern);
/* Whether it may guard at least a part of that. */
bool roles_guard_some(const struct roles *roles, struct slice principal, struct slice pattern);

/* A copy that owns its texts. */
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
