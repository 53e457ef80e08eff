/* Roles, eligibility, policies, issuers and domains as YAML files in a folder (docs/as-files.md).
 *
 *   files --> folder_read() --> folder_name() --> entries, sorted <-- folder_add() <-- a cluster's lists
 *     ^                                              |
 *     +------------- folder_entry_put() -------------+
 *
 * A file's keys say what it holds, not its name. Pure except for reading the files. */
#ifndef LAPSE_CLIENT_CLI_POLICY_FOLDER_H
#define LAPSE_CLIENT_CLI_POLICY_FOLDER_H

#include "base/arena.h"
#include "proto/policy/change_set.h"

struct folder_entry {
    /* Kind, name and value, without the store's members and a policy's source. `version` is the cluster's. */
    struct change_item item;
    struct slice member; /* of roles and eligibility, as `until_ms`; 0: it names no end */
    int64_t until_ms;
    const char *place; /* "FILE:LINE"; NULL: it is from a cluster */
};

/* A zeroed one is empty. */
struct folder {
    struct folder_entry *entries;
    uint32_t n, capacity;
    uint32_t kinds; /* 1 << enum item_kind for each kind that the files speak of, also by an empty list */
    uint32_t n_files;
    struct arena arena; /* has all texts */
};

/* Adds a file, or all *.yaml and *.yml below a directory but for hidden ones and policies' tests. NOT_FOUND: there is
 * no such path. INVALID_ARGUMENT: "FILE:LINE:COLUMN: ...". */
lapse_result folder_read(struct folder *folder, const char *path, struct lapse_error *error) LAPSE_MUST_USE;
/* Makes the names canonical, by these own domains and the folder's, and sorts. INVALID_ARGUMENT: an invalid name, or
 * one that is there twice. */
lapse_result folder_name(struct folder *folder, struct slice own, struct lapse_error *error) LAPSE_MUST_USE;

/* Adds an item as a file or a cluster has it, and copies it. `place` may be NULL. INVALID_ARGUMENT: its value is
 * malformed. */
lapse_result folder_add(struct folder *folder, const struct change_item *item, const char *place,
                        struct lapse_error *error) LAPSE_MUST_USE;
/* The roles of these bits of enum role, and this scope of at most LIMIT_SCOPE_PATTERNS, in their one order. The scope
 * lies in the folder. */
struct member_roles folder_roles(struct folder *folder, uint32_t bits, const struct slice *scope, uint32_t n_scope);
/* By kind, then by name. */
void folder_sort(struct folder *folder);
/* In a sorted folder. NULL: there is none. */
const struct folder_entry *folder_find(const struct folder *folder, enum item_kind kind, struct slice name);
void folder_free(struct folder *folder);

/* Appends a policy or an issuer as a file, and anything else as an item of its list. RESOURCE_EXHAUSTED at the buffer's
 * bound. */
lapse_result folder_entry_put(const struct folder_entry *entry, struct buf *out) LAPSE_MUST_USE;

#endif
