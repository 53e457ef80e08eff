/* Converts a YAML map to a struct and back, by a table of keys. The same table suggests names for unknown keys, and
 * finds the place of a fault. Pure. */
#ifndef LAPSE_CLIENT_CLI_POLICY_YAML_KEYS_H
#define LAPSE_CLIENT_CLI_POLICY_YAML_KEYS_H

#include "client/cli/policy/yaml_tree.h"
#include "proto/policy/policy.h"

enum yaml_type {
    YAML_TEXT,        /* struct slice */
    YAML_FLAG,        /* bool: true, false */
    YAML_NUMBER,      /* uint32_t */
    YAML_DURATION,    /* int64_t, milliseconds: 1h30m */
    YAML_TEXTS,       /* struct policy_patterns: a list of texts */
    YAML_CHOICE,      /* int (an enum): index of the choice */
    YAML_CHOICE_FLAG, /* bool: false for the first choice, true for the second */
    YAML_FLAGS,       /* a bool for each choice, side by side: a list of choices */
    YAML_KEYS,        /* a map with keys of its own, of the same struct */
    YAML_STEPS, /* a list of maps, into an array of `size` bytes each, at most `max`; their number at `n_offset` */
    YAML_OWN    /* read by the table's user */
};

struct yaml_key {
    const char *name;   /* NULL ends a table */
    const char *member; /* the name in struct policy_place; NULL: as `name` */
    enum yaml_type type;
    size_t offset;
    const char *choices; /* a space between each */
    const struct yaml_key *keys;
    bool required;
    size_t size, n_offset; /* YAML_STEPS */
    uint32_t max;
};

/* Sets the members of `object` whose keys are present. Texts belong to the tree. */
lapse_result yaml_take(struct yaml_tree *tree, const struct yaml_at *map, const struct yaml_key *keys, void *object,
                       struct lapse_error *error) LAPSE_MUST_USE;
/* The node of a member by the schema's name, or of its item (-1: all of it); NULL: not in the map. */
const struct yaml_at *yaml_place(const struct yaml_at *map, const struct yaml_key *keys, const char *member, int item);

/* The file's name for a member: "approval.self". Returns false for a member without a key. */
bool yaml_path(const struct yaml_key *keys, const char *member, char *out, size_t size);

/* Appends "key: value" lines, indented by `indent`, without empty values. yaml_take gives the same object again. */
lapse_result yaml_put(const struct yaml_key *keys, const void *object, unsigned indent, struct buf *out) LAPSE_MUST_USE;
/* The lines of one key. */
lapse_result yaml_put_key(const struct yaml_key *key, const void *object, unsigned indent,
                          struct buf *out) LAPSE_MUST_USE;

#endif
