/* Reads YAML using a table of keys; see yaml_keys.h. */
#include "base/time_parse.h"
#include "client/cli/policy/written_name.h"
#include "client/cli/policy/yaml_keys.h"
#include "base/suggest.h"

#include <stdio.h>

#define DISPLAYED_MAX 60

/* --- Scalars ------------------------------------------------------------------------------------------------------ */

/* Returns `text` for use in a message, or "..." if it is too long or has control characters. */
static const char *format_for_message(struct slice text, char out[DISPLAYED_MAX + 1])
{
    if (!slice_is_text(text, false) || text.len > DISPLAYED_MAX)
        return "...";
    return slice_to_cstr(text, out, DISPLAYED_MAX + 1) ? out : "...";
}

static lapse_result no_value(const struct yaml_tree *tree, const struct yaml_at *at, struct lapse_error *error)
{
    return yaml_fail(tree, at, error, "the key has no value; add a value, or remove the key");
}

static lapse_result kind_check(const struct yaml_tree *tree, const struct yaml_at *at, enum yaml_kind kind,
                               struct lapse_error *error)
{
    char key[DISPLAYED_MAX + 1];
    if (at->kind == kind)
        return lapse_ok();
    if (at->kind == YAML_IS_STRING && at->plain && at->text.len == 0)
        return no_value(tree, at, error);
    return yaml_fail(tree, at, error, "%s%s%s must be %s, not %s", at->key == NULL ? "" : "\"",
                     at->key == NULL ? "this" : format_for_message(at->key->text, key), at->key == NULL ? "" : "\"",
                     yaml_kind_name(kind), yaml_kind_name(at->kind));
}

static bool is_word(const struct yaml_at *at, const char *word)
{
    return slice_equal(at->text, slice_str(word));
}

/* Returns true for one of the three spellings that YAML's core schema defines for a keyword. */
static bool is_keyword(const struct yaml_at *at, const char *lower, const char *capitalized, const char *upper)
{
    return is_word(at, lower) || is_word(at, capitalized) || is_word(at, upper);
}

/* Validates a string. An empty or null value is always a mistake in these files. */
static lapse_result text_check(const struct yaml_tree *tree, const struct yaml_at *at, struct lapse_error *error)
{
    lapse_result result = kind_check(tree, at, YAML_IS_STRING, error);
    if (!lapse_is_ok(result))
        return result;
    if (at->text.len == 0 || (at->plain && (is_word(at, "~") || is_keyword(at, "null", "Null", "NULL"))))
        return no_value(tree, at, error);
    if (memchr(at->text.data, '\0', at->text.len) != NULL)
        return yaml_fail(tree, at, error, "a string must not contain a NUL character");
    return lapse_ok();
}

/* Returns the node's string, which the tree stores with a terminating NUL. */
static const char *scalar_cstr(const struct yaml_at *at)
{
    return (const char *)at->text.data;
}

static lapse_result parse_flag(const struct yaml_tree *tree, const struct yaml_at *at, bool *value,
                               struct lapse_error *error)
{
    char text[DISPLAYED_MAX + 1];
    const bool is_true = is_keyword(at, "true", "True", "TRUE");
    if (!at->plain || (!is_true && !is_keyword(at, "false", "False", "FALSE")))
        return yaml_fail(tree, at, error, "\"%s\" is neither true nor false", format_for_message(at->text, text));
    *value = is_true;
    return lapse_ok();
}

static lapse_result parse_number(const struct yaml_tree *tree, const struct yaml_at *at, const struct yaml_key *key,
                                 uint32_t *value, struct lapse_error *error)
{
    char text[DISPLAYED_MAX + 1];
    uint64_t number = 0;
    bool valid = at->plain && at->text.len <= 10 && (at->text.len == 1 || at->text.data[0] != '0');
    for (size_t i = 0; i < at->text.len && valid; i++) {
        valid = at->text.data[i] >= '0' && at->text.data[i] <= '9';
        number = number * 10 + (uint64_t)(at->text.data[i] - '0');
    }
    if (!valid || number > UINT32_MAX)
        return yaml_fail(tree, at, error, "\"%s\" is not a whole number from 0 to 4294967295",
                         format_for_message(at->text, text));
    if (number == 0 && key->is_positive)
        return yaml_fail(
            tree, at, error,
            "\"%s: 0\" would have the same effect as omitting the key; write a number from 1, or remove the key",
            key->name);
    *value = (uint32_t)number;
    return lapse_ok();
}

static lapse_result parse_duration(const struct yaml_tree *tree, const struct yaml_at *at, int64_t *value,
                                   struct lapse_error *error)
{
    char text[DISPLAYED_MAX + 1];
    if (!time_parse_duration(scalar_cstr(at), value))
        return yaml_fail(tree, at, error, "\"%s\" is not a duration like 30s, 15m, 8h or 1h30m",
                         format_for_message(at->text, text));
    return lapse_ok();
}

/* --- Choices ------------------------------------------------------------------------------------------------------ */

static lapse_result parse_choice(const struct yaml_tree *tree, const struct yaml_at *at, const char *choices,
                                 int *choice_index, struct lapse_error *error)
{
    char word[DISPLAYED_MAX + 1], text[DISPLAYED_MAX + 1];
    lapse_result result = text_check(tree, at, error);
    int i = 0;
    if (!lapse_is_ok(result))
        return result;
    for (const char *next = choices; *next != '\0'; i++) {
        size_t len = strcspn(next, " ");
        snprintf(word, sizeof word, "%.*s", (int)len, next);
        next += len + (next[len] == ' ');
        if (is_word(at, word)) {
            *choice_index = i;
            return lapse_ok();
        }
    }
    return yaml_fail(tree, at, error, "\"%s\" is not one of: %s", format_for_message(at->text, text), choices);
}

static lapse_result parse_flags(const struct yaml_tree *tree, const struct yaml_at *list, const char *choices,
                                bool *flags, struct lapse_error *error)
{
    int choice_index;
    lapse_result result = kind_check(tree, list, YAML_IS_LIST, error);
    for (const struct yaml_at *at = list->first; at != NULL && lapse_is_ok(result); at = at->next) {
        result = parse_choice(tree, at, choices, &choice_index, error);
        if (lapse_is_ok(result) && flags[choice_index])
            result = yaml_fail(tree, at, error, "\"%s\" is listed twice", scalar_cstr(at));
        if (lapse_is_ok(result))
            flags[choice_index] = true;
    }
    return result;
}

/* --- Lists and maps ----------------------------------------------------------------------------------------------- */

static lapse_result check_name(const struct yaml_tree *tree, const struct yaml_at *at, const struct yaml_key *key,
                               struct lapse_error *error)
{
    struct lapse_error cause;
    if (!key->has_names || lapse_is_ok(written_name_check(at->text, &cause)))
        return lapse_ok();
    return yaml_fail(tree, at, error, "%s: %s", key->name, cause.message);
}

static lapse_result parse_strings(struct yaml_tree *tree, const struct yaml_at *list, const struct yaml_key *key,
                                  struct policy_patterns *patterns, struct lapse_error *error)
{
    struct policy_patterns taken = {0};
    lapse_result result = kind_check(tree, list, YAML_IS_LIST, error);
    if (lapse_is_ok(result) && list->n == 0)
        result = yaml_fail(tree, list, error, "the list is empty; remove the key");
    if (!lapse_is_ok(result))
        return result;
    taken.items = yaml_memory(tree, list->n * sizeof *taken.items);
    for (const struct yaml_at *at = list->first; at != NULL; at = at->next) {
        result = text_check(tree, at, error);
        if (lapse_is_ok(result))
            result = check_name(tree, at, key, error);
        if (!lapse_is_ok(result))
            return result;
        taken.items[taken.n++] = at->text;
    }
    *patterns = taken;
    return lapse_ok();
}

static lapse_result parse_steps(struct yaml_tree *tree, const struct yaml_at *list, const struct yaml_key *key,
                                void *object, struct lapse_error *error)
{
    uint32_t *n = (uint32_t *)((char *)object + key->n_offset);
    char *step = (char *)object + key->offset;
    lapse_result result = kind_check(tree, list, YAML_IS_LIST, error);
    if (lapse_is_ok(result) && (list->n == 0 || list->n > key->max))
        result =
            yaml_fail(tree, list, error,
                      list->n == 0 ? "the list is empty; remove the key" : "the list has more than %u items", key->max);
    *n = 0;
    for (const struct yaml_at *at = list->first; at != NULL && lapse_is_ok(result); at = at->next, step += key->size) {
        result = yaml_decode(tree, at, key->keys, step, error);
        ++*n;
    }
    return result;
}

static lapse_result parse_value(struct yaml_tree *tree, const struct yaml_at *at, const struct yaml_key *key,
                                void *object, struct lapse_error *error)
{
    void *value = (char *)object + key->offset;
    int choice_index = 0;
    const bool is_scalar =
        key->type == YAML_STRING || key->type == YAML_FLAG || key->type == YAML_NUMBER || key->type == YAML_DURATION;
    lapse_result result = is_scalar ? text_check(tree, at, error) : lapse_ok();
    if (!lapse_is_ok(result))
        return result;
    switch (key->type) {
    case YAML_STRING:
        *(struct slice *)value = at->text;
        return check_name(tree, at, key, error);
    case YAML_FLAG:
        return parse_flag(tree, at, value, error);
    case YAML_NUMBER:
        return parse_number(tree, at, key, value, error);
    case YAML_DURATION:
        return parse_duration(tree, at, value, error);
    case YAML_STRINGS:
        return parse_strings(tree, at, key, value, error);
    case YAML_CHOICE:
        return parse_choice(tree, at, key->choices, value, error);
    case YAML_CHOICE_FLAG:
        result = parse_choice(tree, at, key->choices, &choice_index, error);
        *(bool *)value = choice_index == 1;
        return result;
    case YAML_FLAGS:
        return parse_flags(tree, at, key->choices, value, error);
    case YAML_KEYS:
        return yaml_decode(tree, at, key->keys, object, error);
    case YAML_STEPS:
        return parse_steps(tree, at, key, object, error);
    case YAML_OWN:
        return result;
    }
    return result;
}

/* --- Keys --------------------------------------------------------------------------------------------------------- */

static lapse_result unknown_key(const struct yaml_tree *tree, const struct yaml_at *key, const struct yaml_key *keys,
                                struct lapse_error *error)
{
    char text[DISPLAYED_MAX + 1], known[200] = "";
    struct suggestion suggestion = {.typed = scalar_cstr(key)};
    for (; keys->name != NULL; keys++) {
        suggest_offer(&suggestion, keys->name);
        cstr_append(known, sizeof known, "%s%s", *known == '\0' ? "" : ", ", keys->name);
    }
    const char *best = suggest_name(&suggestion);
    if (best != NULL)
        return yaml_fail(tree, key, error, "unknown key \"%s\"; did you mean \"%s\"?",
                         format_for_message(key->text, text), best);
    return yaml_fail(tree, key, error, "unknown key \"%s\"; valid keys: %s", format_for_message(key->text, text),
                     known);
}

lapse_result yaml_decode(struct yaml_tree *tree, const struct yaml_at *map, const struct yaml_key *keys, void *object,
                         struct lapse_error *error)
{
    lapse_result result = kind_check(tree, map, YAML_IS_MAP, error);
    if (lapse_is_ok(result) && map->n == 0)
        result = yaml_fail(tree, map, error, "the map is empty; remove the key");
    for (const struct yaml_at *at = map->first; at != NULL && lapse_is_ok(result); at = at->next) {
        const struct yaml_key *key = keys;
        while (key->name != NULL && !slice_equal(at->key->text, slice_str(key->name)))
            key++;
        result =
            key->name == NULL ? unknown_key(tree, at->key, keys, error) : parse_value(tree, at, key, object, error);
    }
    for (const struct yaml_key *key = keys; key->name != NULL && lapse_is_ok(result); key++)
        if (key->required && yaml_member(map, key->name) == NULL)
            result = yaml_fail(tree, map, error, "\"%s\" is missing", key->name);
    return result;
}

/* --- Locating members --------------------------------------------------------------------------------------------- */

static const struct yaml_at *item_of(const struct yaml_at *list, int item)
{
    const struct yaml_at *at = list->kind == YAML_IS_LIST && item >= 0 ? list->first : NULL;
    for (; at != NULL && item > 0; item--)
        at = at->next;
    return at == NULL ? list : at;
}

/* Returns whether the key represents `member`. For example, "bind_network" is one of the flags of "bind_spiffe_id". */
static bool is_member(const struct yaml_key *key, const char *member)
{
    const char *own = key->member == NULL ? key->name : key->member;
    if (key->type == YAML_FLAGS)
        return strncmp(own, member, strcspn(own, "_") + 1) == 0;
    return strcmp(own, member) == 0;
}

const struct yaml_at *yaml_field_location(const struct yaml_at *map, const struct yaml_key *keys, const char *member,
                                          int item)
{
    for (const struct yaml_key *key = keys; key->name != NULL && map->kind == YAML_IS_MAP; key++) {
        const struct yaml_at *at = yaml_member(map, key->name), *below = NULL;
        if (at != NULL && (is_member(key, member) || strcmp(key->name, member) == 0))
            return item_of(at, item);
        if (at != NULL && key->type == YAML_KEYS)
            below = yaml_field_location(at, key->keys, member, item);
        if (below != NULL)
            return below;
    }
    return NULL;
}

bool yaml_path(const struct yaml_key *keys, const char *member, char *out, size_t size)
{
    for (const struct yaml_key *key = keys; key->name != NULL; key++) {
        char below[64];
        if (is_member(key, member)) {
            snprintf(out, size, "%s", key->name);
            return true;
        }
        if (key->type == YAML_KEYS && yaml_path(key->keys, member, below, sizeof below)) {
            snprintf(out, size, "%s.%s", key->name, below);
            return true;
        }
    }
    return false;
}
