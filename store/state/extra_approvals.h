/* Data that few grants have, stored outside their records: approvals after the first, and the hash of a bearer token. A
 * grant that one approver decided and that has no token uses no memory here. Internal to store/.
 *
 *   record (every grant):   first approver, comment, time
 *   entry  (few grants):    revision of the first approval | approvals 2 to 8 | approvers' durations | token
 *
 * A grant has an entry if and only if it has a token, more than one approval, or a first approval that was not
 * sufficient or shortened the request. All nodes therefore have the same entries. Entries are replicated state: they
 * are in the digest (one part DIGEST_EXTRA_APPROVALS each), in views and in snapshots. A hash table finds them by slot,
 * and links_at(slot)->has_extra_approvals indicates whether a grant has an entry. */
#ifndef LAPSE_STORE_STATE_EXTRA_APPROVALS_H
#define LAPSE_STORE_STATE_EXTRA_APPROVALS_H

#include "store/memory/slabs.h"
#include "store/memory/table.h"
#include "store/state/digest.h"
#include "store/state/records.h"

#define TOKEN_HASH_BYTES 32

struct store;

struct approval {
    string_id approver, comment;
    struct u48 time_ms, revision;
};

struct list_node {
    uint32_t prev, next; /* Slots. */
};

struct extra_approvals {
    uint32_t next; /* Link in the hash chain or in the free list. */
    uint32_t slot; /* 0 if the entry is free. */
    struct u48 first_revision;
    bool has_token;
    uint8_t unused;
    struct approval more[LIMIT_APPROVALS - 1];
    uint8_t token[TOKEN_HASH_BYTES];
    uint8_t token_login_key[LOGIN_KEY_BYTES];
    struct u48 token_until_ms;                /* 0 if no login obtained the token. `token_login_key` is then unused. */
    struct u48 durations_ms[LIMIT_APPROVALS]; /* The duration of each approval, including the first, or 0. */
    struct u48 requested_duration_ms;         /* 0 unless an approval has a duration. */
    struct list_node nodes[LIMIT_APPROVALS - 1]; /* Links in the approvers' lists; derived, and written in place. */
};

struct extra_approvals_table {
    struct slabs items;
    struct table table; /* By slot. */
};

void extra_approvals_init(struct store *store);
void extra_approvals_free(struct store *store);
size_t extra_approvals_bytes(const struct store *store);
/* Returns the grant's entry, or NULL. The pointer is valid until any entry changes. */
const struct extra_approvals *extra_approvals_find(const struct store *store, uint32_t slot);
/* Returns the links of approval `i` in its approver's list. The approval must exist, and `i` must be at least 1. */
struct list_node *extra_approvals_node(const struct store *store, uint32_t slot, uint32_t i);
/* Removes the grant's entry, if any, and subtracts it from the digest. Call it when a grant is removed, before its
 * record and strings are freed. */
void extra_approvals_drop(struct store *store, uint32_t slot);

/* Adds an approval to a grant that has fewer than LIMIT_APPROVALS. `last` is true if this approval decides the request.
 * Call transition_edit() first, which subtracts the record's numeric fields from the store's digest. The caller sets
 * approved_revision and adds the approval to the index. */
void approvals_add(struct store *store, uint32_t slot, const struct grant_approval *approval, bool last);
/* Stores the requested duration of a grant. Call it after adding an approval that has a duration. */
void approvals_set_requested_duration(struct store *store, uint32_t slot, int64_t duration_ms);
/* Sets the durations of the grant's approvals, approved_duration_ms and requested_duration_ms. `extra` is the grant's
 * entry, or NULL. */
void approvals_read_durations(const struct extra_approvals *extra, struct grant *grant);
/* Returns approval `i` of a record in a store or in a view. `extra` is the record's entry, or NULL. */
struct approval approval_of(const struct grant_record *record, const struct extra_approvals *extra, uint32_t i);
struct approval approval_at(const struct store *store, uint32_t slot, uint32_t i);
/* Returns the position of this approver's approval, or n_approvals if there is none. */
uint32_t approval_by(const struct store *store, uint32_t slot, string_id approver);
/* Returns the revision at which this approver approved the grant, or 0. */
uint64_t approved_at(const struct store *store, uint32_t slot, string_id approver);

/* Stores the token's hash, which has 32 bytes, and the key and expiry of the login that obtained the token. Without a
 * login, `login_key` is empty and `until_ms` is 0. */
void extra_approvals_set_token(struct store *store, uint32_t slot, struct slice sha256, struct slice login_key,
                               int64_t until_ms);
/* Sets the grant's token_sha256, token_login_key and token_until_ms. `extra` is the grant's entry, or NULL. */
void extra_approvals_read_token(const struct extra_approvals *extra, struct grant *grant);
/* Returns the token's hash (32 bytes), or an empty slice. */
struct slice extra_approvals_token(const struct store *store, uint32_t slot);

/* The entries as seen by a snapshot in progress. The reader's thread sorts them by slot. */
struct extra_approvals_view {
    uint8_t **directory;
    uint32_t n_slabs, n_items;
    uint32_t *sorted; /* Items, sorted by slot. */
    uint32_t n;
};
void extra_approvals_freeze(struct store *store, struct extra_approvals_view *view);
void extra_approvals_thaw(struct store *store, struct extra_approvals_view *view);
void extra_approvals_view_sort(struct extra_approvals_view *view);
const struct extra_approvals *extra_approvals_view_find(const struct extra_approvals_view *view, uint32_t slot);

#endif
