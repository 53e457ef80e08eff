/* Converts a YAML map to a struct and back, using a table of keys. The table is also used to suggest names for unknown
 * keys and to locate errors. It performs no I/O. */
#ifndef LAPSE_CLIENT_CLI_POLICY_YAML_KEYS_H
#define LAPSE_CLIENT_CLI_POLICY_YAML_KEYS_H

#include "client/cli/policy/yaml_tree.h"
#include "proto/policy/policy.h"

enum yaml_type {
    YAML_STRING,      /* struct slice */
    YAML_FLAG,        /* bool: true, false */
    YAML_NUMBER,      /* uint32_t */
    YAML_DURATION,    /* int64_t, milliseconds: 1h30m */
    YAML_STRINGS,     /* struct policy_patterns: a list of strings */
    YAML_CHOICE,      /* int (an enum): index of the choice */
    YAML_CHOICE_FLAG, /* bool: false for the first choice, true for the second */
    YAML_FLAGS,       /* consecutive bools, one for each choice: a list of choices */
    YAML_KEYS,        /* a nested map whose keys belong to the same struct */
    /* a list of at most `max` maps, stored in an array of `size`-byte elements; the count is at `n_offset` */
    YAML_STEPS,
    YAML_OWN /* read by the caller */
};

struct yaml_key {
    const char *name;   /* The key's name; NULL terminates a table. */
    const char *member; /* The name in struct policy_position; NULL: same as `name`. */
    enum yaml_type type;
    size_t offset;
    const char *choices; /* The allowed values, separated by spaces. */
    const struct yaml_key *keys;
    bool required;
    size_t size, n_offset; /* For YAML_STEPS, the size of an array element and the offset of the element count. */
    uint32_t max;
    bool is_positive; /* For YAML_NUMBER, 0 is rejected, because the cluster would read it as an omitted key. */
    bool has_names;   /* For YAML_STRING and YAML_STRINGS, each string names principals (written_name.h). */
};

/* Sets the members of `object` whose keys are present. The tree owns the strings. */
lapse_result yaml_decode(struct yaml_tree *tree, const struct yaml_at *map, const struct yaml_key *keys, void *object,
                         struct lapse_error *error) LAPSE_MUST_USE;
/* Returns the node of a member, given its name in the schema, or the node of its list item `item` unless that is -1.
 * Returns NULL if the member is not in the map. */
const struct yaml_at *yaml_field_location(const struct yaml_at *map, const struct yaml_key *keys, const char *member,
                                          int item);

/* Writes the key path of a member, such as "approval.self". Returns false if the member has no key. */
bool yaml_path(const struct yaml_key *keys, const char *member, char *out, size_t size);

/* Appends "key: value" lines, indented by `indent`, and omits empty values. yaml_decode parses them into an equal
 * object. */
lapse_result yaml_put(const struct yaml_key *keys, const void *object, unsigned indent, struct buf *out) LAPSE_MUST_USE;
/* Like yaml_put, for one key. */
lapse_result yaml_put_key(const struct yaml_key *key, const void *object, unsigned indent,
                          struct buf *out) LAPSE_MUST_USE;

#endif
