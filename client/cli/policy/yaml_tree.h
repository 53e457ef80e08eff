/* Parses YAML into a tree whose nodes record their line and column, for policies, policy tests and issuers.
 *
 *   bytes --> libyaml's events --> tree of scalars, lists and maps --> yaml_keys.h, using a table of keys
 *
 * Only a subset of YAML is accepted: one document of limited depth and size, without anchors, aliases, tags, merge keys
 * or duplicate keys. All scalars are strings, and the key determines what "no" or "010" means. The only I/O is in
 * yaml_read_file. */
#ifndef LAPSE_CLIENT_CLI_POLICY_YAML_TREE_H
#define LAPSE_CLIENT_CLI_POLICY_YAML_TREE_H

#include "base/bytes.h"

enum yaml_kind { YAML_IS_STRING, YAML_IS_LIST, YAML_IS_MAP };

struct yaml_at {
    enum yaml_kind kind;
    bool plain;            /* The scalar has no quotes. */
    uint32_t line, column; /* 1-based, in characters. */
    struct slice text;
    struct yaml_at *key;   /* The key, if this node is a value in a map. */
    struct yaml_at *first; /* Items of a list or values of a map, in file order. */
    struct yaml_at *next;
    uint32_t n; /* Number of items or values. */
};

struct yaml_tree;

/* Parses `bytes`. `file` is the name used in messages. Returns INVALID_ARGUMENT with "FILE:LINE:COLUMN: ...". The tree
 * owns its nodes and strings. */
lapse_result yaml_parse(struct slice bytes, const char *file, struct yaml_tree **tree,
                        struct lapse_error *error) LAPSE_MUST_USE;
/* Like yaml_parse, for a file. Returns NOT_FOUND or INVALID_ARGUMENT if the file cannot be read. */
lapse_result yaml_read_file(const char *file, struct yaml_tree **tree, struct lapse_error *error) LAPSE_MUST_USE;
void yaml_tree_free(struct yaml_tree *tree);
const struct yaml_at *yaml_root(const struct yaml_tree *tree);
const char *yaml_file(const struct yaml_tree *tree);
/* Allocates zeroed memory that is freed with the tree. */
void *yaml_memory(struct yaml_tree *tree, size_t size);

/* Returns the value of `key` in a map, or NULL if the key is missing. */
const struct yaml_at *yaml_member(const struct yaml_at *map, const char *key);
/* Returns INVALID_ARGUMENT with a message that starts with the position of `at`. If `at` is NULL, it names only the
 * file. */
lapse_result yaml_fail(const struct yaml_tree *tree, const struct yaml_at *at, struct lapse_error *error,
                       const char *format, ...) LAPSE_PRINTF(4, 5);
/* Returns the name of a kind for messages, such as "a list". */
const char *yaml_kind_name(enum yaml_kind kind);

#endif
