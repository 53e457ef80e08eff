/* Parses YAML to a tree whose nodes know their line and column, for policies, their tests and issuers.
 *
 *   bytes --> libyaml's events --> tree of texts, lists and maps --> yaml_keys.h, by a table of keys
 *
 * Accepts a plain subset of YAML: one document; no anchors, aliases, tags, merged or repeated keys; limited depth
 * and size. All scalars are texts: their keys decide what "no" or "010" means. Pure. */
#ifndef LAPSE_CLIENT_CLI_POLICY_YAML_TREE_H
#define LAPSE_CLIENT_CLI_POLICY_YAML_TREE_H

#include "base/bytes.h"

enum yaml_kind { YAML_IS_TEXT, YAML_IS_LIST, YAML_IS_MAP };

struct yaml_at {
    enum yaml_kind kind;
    bool plain;            /* a text without quotes */
    uint32_t line, column; /* from 1, in characters */
    struct slice text;
    struct yaml_at *key;   /* of a member of a map */
    struct yaml_at *first; /* items of a list or values of a map, in the file's order */
    struct yaml_at *next;
    uint32_t n; /* how many there are */
};

struct yaml_tree;

/* `file`: the name for messages. INVALID_ARGUMENT: "FILE:LINE:COLUMN: what is wrong". The tree owns its nodes and
 * texts. */
lapse_result yaml_parse(struct slice bytes, const char *file, struct yaml_tree **tree,
                        struct lapse_error *error) LAPSE_MUST_USE;
/* The same from a file. NOT_FOUND or INVALID_ARGUMENT: can't read it. */
lapse_result yaml_read_file(const char *file, struct yaml_tree **tree, struct lapse_error *error) LAPSE_MUST_USE;
void yaml_tree_free(struct yaml_tree *tree);
const struct yaml_at *yaml_root(const struct yaml_tree *tree);
const char *yaml_file(const struct yaml_tree *tree);
/* Zeroed memory that lives as long as the tree. */
void *yaml_memory(struct yaml_tree *tree, size_t size);

/* A map's value; NULL: no such key. */
const struct yaml_at *yaml_member(const struct yaml_at *map, const char *key);
/* Returns INVALID_ARGUMENT with the place in front. `at` NULL: the whole file. */
lapse_result yaml_fail(const struct yaml_tree *tree, const struct yaml_at *at, struct lapse_error *error,
                       const char *format, ...) LAPSE_PRINTF(4, 5);
/* "a text", "a list", "a map". */
const char *yaml_kind_name(enum yaml_kind kind);

#endif
