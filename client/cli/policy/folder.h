/* Roles, eligibility, policies, issuers and domains as YAML files in a folder (docs/guides/access-as-files.md).
 *
 *   files --> folder_read() --> folder_name() --> entries, sorted <-- folder_add() <-- a cluster's lists
 *     ^                                              |
 *     +------------- folder_entry_put() -------------+
 *
 * The keys in a file determine its kind; its name does not. The only I/O is reading the files. */
#ifndef LAPSE_CLIENT_CLI_POLICY_FOLDER_H
#define LAPSE_CLIENT_CLI_POLICY_FOLDER_H

#include "base/arena.h"
#include "proto/policy/change_set.h"

struct folder_entry {
    /* Kind, name and value, without the fields that the store adds and without a policy's source. `version` is the
     * cluster's. */
    struct change_item item;
    /* The member that has the roles or the eligibility; empty for other kinds. `until_ms` applies to the same kinds,
     * and is 0 if no expiry is specified. */
    struct slice member;
    int64_t until_ms;
    const char *source_location; /* "FILE:LINE"; NULL if the entry is from a cluster. */
};

/* A set of entries. A zeroed struct is empty. */
struct folder {
    struct folder_entry *entries;
    uint32_t n, capacity;
    /* Has the bit 1 << enum item_kind for each kind that appears in the files, even as an empty list. */
    uint32_t kinds;
    uint32_t n_files;
    struct arena arena; /* Owns all strings. */
};

/* Adds a file, or all *.yaml and *.yml files below a directory except hidden files and policy tests. The suffix may
 * be in any letter case, and configuration under another suffix is an error. Returns NOT_FOUND if the path does not
 * exist, or INVALID_ARGUMENT with "FILE:LINE:COLUMN: ...". */
lapse_result folder_read(struct folder *folder, const char *path, struct lapse_error *error) LAPSE_MUST_USE;
/* Canonicalizes the names, using the local domains `own` and those in the folder, and sorts the entries. Returns
 * INVALID_ARGUMENT for an invalid or duplicate name. */
lapse_result folder_name(struct folder *folder, struct slice own, struct lapse_error *error) LAPSE_MUST_USE;

/* Adds a copy of an item from a file or a cluster. `source_location` may be NULL. Returns INVALID_ARGUMENT if its value
 * is malformed. */
lapse_result folder_add(struct folder *folder, const struct change_item *item, const char *source_location,
                        struct lapse_error *error) LAPSE_MUST_USE;
/* Returns the roles in `bits` (enum role) and the scope, both in canonical order. `n_scope` is at most
 * LIMIT_SCOPE_PATTERNS. The folder owns the returned scope. */
struct member_roles folder_roles(struct folder *folder, uint32_t bits, const struct slice *scope, uint32_t n_scope);
/* Sorts the entries by kind, then by name. */
void folder_sort(struct folder *folder);
/* Returns an entry of a sorted folder, or NULL if there is none. */
const struct folder_entry *folder_find(const struct folder *folder, enum item_kind kind, struct slice name);
void folder_free(struct folder *folder);

/* Appends a policy or an issuer as a whole file, and any other entry as a list item. Returns RESOURCE_EXHAUSTED if the
 * buffer is full. */
lapse_result folder_entry_put(const struct folder_entry *entry, struct buf *out) LAPSE_MUST_USE;

#endif
