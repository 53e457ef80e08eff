#include "client/cli/policy/issuer_yaml.h"

#include "base/arena.h"
#include "base/check.h"

#define TESTS_MAX 16
/* Characters that are literal in a plain pattern, and must be escaped in a regular expression. */
#define ESCAPED ".\\+{}]()|^$"

/* The arrays are embedded in the structs, as YAML_STEPS requires. */
struct tests {
    struct claim_test items[TESTS_MAX];
    uint32_t n;
};

struct workload_form {
    struct slice name, identity, responsible;
    struct policy_patterns keep;
    struct tests when;
    bool new_key, outlives_token;
};

struct issuer_form {
    struct issuer issuer;
    struct tests when;
    struct workload_form workloads[LIMIT_STEPS * 4];
    uint32_t n_workloads;
};

#define ISSUER(member_) offsetof(struct issuer_form, issuer.member_)
#define WORKLOAD(member_) offsetof(struct workload_form, member_)
#define END {.name = NULL}

static const struct yaml_key test_keys[] = {
    {"claim", NULL, YAML_STRING, offsetof(struct claim_test, claim), .required = true},
    {"pattern", NULL, YAML_STRING, offsetof(struct claim_test, pattern), .required = true},
    END,
};
#define WHEN(at)                                                                                                       \
    {"when",                                                                                                           \
     NULL,                                                                                                             \
     YAML_STEPS,                                                                                                       \
     (at) + offsetof(struct tests, items),                                                                             \
     .keys = test_keys,                                                                                                \
     .size = sizeof(struct claim_test),                                                                                \
     .n_offset = (at) + offsetof(struct tests, n),                                                                     \
     .max = TESTS_MAX}
static const struct yaml_key person_keys[] = {
    {"name", NULL, YAML_STRING, ISSUER(person.name), .required = true},
    {"id", NULL, YAML_STRING, ISSUER(person.id)},
    {"groups", NULL, YAML_STRING, ISSUER(person.groups)},
    {"only_groups", NULL, YAML_STRINGS, ISSUER(person.only_groups)},
    WHEN(offsetof(struct issuer_form, when)),
    END,
};
static const struct yaml_key workload_keys[] = {
    {"name", NULL, YAML_STRING, WORKLOAD(name), .required = true},
    WHEN(WORKLOAD(when)),
    {"identity", NULL, YAML_STRING, WORKLOAD(identity), .required = true},
    {"new_key", NULL, YAML_FLAG, WORKLOAD(new_key)},
    {"outlives_token", NULL, YAML_FLAG, WORKLOAD(outlives_token)},
    {"keep", NULL, YAML_STRINGS, WORKLOAD(keep)},
    {"responsible", NULL, YAML_STRING, WORKLOAD(responsible)},
    END,
};
static const struct yaml_key issuer_keys[] = {
    {"issuer", "name", YAML_STRING, ISSUER(name), .required = true},
    {"description", NULL, YAML_STRING, ISSUER(description)},
    {"url", NULL, YAML_STRING, ISSUER(url), .required = true},
    {"client_id", NULL, YAML_STRING, ISSUER(client_id), .required = true},
    {"person", NULL, YAML_KEYS, .keys = person_keys},
    {"workloads", NULL, YAML_STEPS, offsetof(struct issuer_form, workloads), .keys = workload_keys,
     .size = sizeof(struct workload_form), .n_offset = offsetof(struct issuer_form, n_workloads),
     .max = LIMIT_STEPS * 4},
    {"login", "login_ms", YAML_DURATION, ISSUER(login_ms)},
    {"certificate", "certificate_ms", YAML_DURATION, ISSUER(certificate_ms)},
    {"scopes", NULL, YAML_STRING, ISSUER(scopes)},
    {"device", NULL, YAML_FLAG, ISSUER(device)},
    {"consent", NULL, YAML_FLAG, ISSUER(consent)},
    {"authorization_parameters", NULL, YAML_STRINGS, ISSUER(authorization_parameters)},
    END,
};

/* --- Patterns ----------------------------------------------------------------------------------------------------- */

static bool is_one_of(const char *set, uint8_t c)
{
    return c != '\0' && strchr(set, c) != NULL;
}

/* Returns whether a regular expression's class, escape or repetition starts at `i`. Names may contain dots and plus
 * signs. */
static bool is_special(struct slice text, size_t i)
{
    uint8_t c = text.data[i], next = i + 1 < text.len ? text.data[i + 1] : '\0';
    return c == '[' || c == '?' || (c == '{' && next >= '0' && next <= '9') || (c == '.' && is_one_of("*+?{", next)) ||
           (c == '\\' && is_one_of(".[]\\*+?{}()|^$-", next));
}

static bool is_expression(struct slice text)
{
    size_t i = 0;
    while (i < text.len && !is_special(text, i))
        i++;
    return i < text.len;
}

/* Converts a pattern to the cluster's regular expression. */
static lapse_result convert_pattern(struct issuer_file *file, const struct yaml_at *at, struct slice *pattern,
                                    struct lapse_error *error)
{
    struct slice text = *pattern;
    uint8_t *regex = yaml_memory(file->tree, 2 * text.len + 1);
    size_t n = 0;
    if (is_expression(text))
        return yaml_fail(
            file->tree, at, error,
            "invalid pattern \"%.*s\": regular expressions are not supported; write a literal string, or a "
            "prefix followed by an asterisk",
            (int)text.len, (const char *)text.data);
    for (size_t i = 0; i < text.len; i++) {
        bool open = text.data[i] == '*';
        if (open && i + 1 < text.len)
            return yaml_fail(file->tree, at, error,
                             "a pattern may have only one asterisk, at its end, which matches any suffix");
        if (open || is_one_of(ESCAPED, text.data[i]))
            regex[n++] = open ? '.' : '\\';
        regex[n++] = text.data[i];
    }
    *pattern = slice_of(regex, n);
    return lapse_ok();
}

static lapse_result convert_tests(struct issuer_file *file, const struct yaml_at *map, struct tests *tests,
                                  struct lapse_error *error)
{
    const struct yaml_at *when = yaml_member(map, "when"), *at = when == NULL ? NULL : when->first;
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; i < tests->n && lapse_is_ok(result); i++, at = at->next)
        result = convert_pattern(file, yaml_member(at, "pattern"), &tests->items[i].pattern, error);
    return result;
}

static lapse_result convert_patterns(struct issuer_file *file, struct issuer_form *form, struct lapse_error *error)
{
    const struct yaml_at *root = yaml_root(file->tree), *person = yaml_member(root, "person"),
                         *workloads = yaml_member(root, "workloads"),
                         *groups = person == NULL ? NULL : yaml_member(person, "only_groups"),
                         *at = groups == NULL ? NULL : groups->first;
    struct policy_patterns *only = &form->issuer.person.only_groups;
    lapse_result result = person == NULL ? lapse_ok() : convert_tests(file, person, &form->when, error);
    for (uint32_t i = 0; i < only->n && lapse_is_ok(result); i++, at = at->next)
        result = convert_pattern(file, at, &only->items[i], error);
    at = workloads == NULL ? NULL : workloads->first;
    for (uint32_t i = 0; i < form->n_workloads && lapse_is_ok(result); i++, at = at->next)
        result = convert_tests(file, at, &form->workloads[i].when, error);
    return result;
}

/* Converts the parsed file to an issuer. The YAML tree owns the issuer's arrays. */
static struct issuer issuer_of(struct yaml_tree *tree, struct issuer_form *form)
{
    struct issuer issuer = form->issuer;
    issuer.person.when = form->when.items;
    issuer.person.n_when = form->when.n;
    issuer.n_workloads = form->n_workloads;
    issuer.workloads = yaml_memory(tree, (form->n_workloads + 1) * sizeof *issuer.workloads);
    for (uint32_t i = 0; i < form->n_workloads; i++) {
        struct workload_form *workload = &form->workloads[i];
        issuer.workloads[i] = (struct workload_rule){.name = workload->name,
                                                     .when = workload->when.items,
                                                     .n_when = workload->when.n,
                                                     .identity = workload->identity,
                                                     .new_key = workload->new_key,
                                                     .outlives_token = workload->outlives_token,
                                                     .keep = workload->keep,
                                                     .responsible = workload->responsible};
    }
    return issuer;
}

lapse_result issuer_yaml_read(const char *path, struct issuer_file *file, struct lapse_error *error)
{
    struct yaml_tree *tree;
    struct lapse_error fault;
    lapse_result result = yaml_read_file(path, &tree, error);
    if (!lapse_is_ok(result))
        return result;
    struct issuer_form *form = yaml_memory(tree, sizeof *form);
    result = yaml_decode(tree, yaml_root(tree), issuer_keys, form, error);
    struct issuer_file taken = {.tree = tree};
    if (lapse_is_ok(result))
        result = convert_patterns(&taken, form, error);
    if (lapse_is_ok(result)) {
        taken.issuer = issuer_of(tree, form);
        result = issuer_validate(&taken.issuer, &fault);
        if (!lapse_is_ok(result))
            result = yaml_fail(tree, yaml_root(tree), error, "%s", fault.message);
    }
    if (lapse_is_ok(result))
        *file = taken;
    else
        issuer_file_free(&taken);
    return result;
}

void issuer_file_free(struct issuer_file *file)
{
    yaml_tree_free(file->tree);
    *file = (struct issuer_file){0};
}

/* --- Writing ------------------------------------------------------------------------------------------------------ */

/* Reverses convert_pattern(). */
struct slice issuer_yaml_pattern(struct slice pattern, struct arena *arena)
{
    uint8_t *plain = arena_alloc(arena, pattern.len + 1);
    size_t n = 0;
    for (size_t i = 0; i < pattern.len; i++) {
        const uint8_t c = pattern.data[i], next = i + 1 < pattern.len ? pattern.data[i + 1] : '\0';
        if ((c == '\\' && is_one_of(ESCAPED, next)) || (c == '.' && next == '*' && i + 2 == pattern.len))
            i++;
        else if (c == '*' || is_one_of(ESCAPED, c))
            return pattern;
        plain[n++] = pattern.data[i];
    }
    return is_expression(slice_of(plain, n)) ? pattern : slice_of(plain, n);
}

static bool tests_in_file(const struct claim_test *when, uint32_t n, struct tests *tests, struct arena *arena)
{
    for (; tests->n < n && tests->n < TESTS_MAX; tests->n++)
        tests->items[tests->n] =
            (struct claim_test){when[tests->n].claim, issuer_yaml_pattern(when[tests->n].pattern, arena)};
    return n <= TESTS_MAX;
}

lapse_result issuer_yaml_put(const struct issuer *issuer, struct buf *out)
{
    struct arena arena = {0};
    struct issuer_form *form = arena_alloc(&arena, sizeof *form);
    const struct policy_patterns *groups = &issuer->person.only_groups;
    form->issuer = *issuer;
    form->issuer.person.only_groups.items = arena_alloc(&arena, (groups->n + 1) * sizeof groups->items[0]);
    for (uint32_t i = 0; i < groups->n; i++)
        form->issuer.person.only_groups.items[i] = issuer_yaml_pattern(groups->items[i], &arena);
    bool fits = tests_in_file(issuer->person.when, issuer->person.n_when, &form->when, &arena) &&
                issuer->n_workloads <= ARRAY_LEN(form->workloads);
    for (; fits && form->n_workloads < issuer->n_workloads; form->n_workloads++) {
        const struct workload_rule *rule = &issuer->workloads[form->n_workloads];
        struct workload_form *workload = &form->workloads[form->n_workloads];
        *workload =
            (struct workload_form){rule->name, rule->identity,           rule->responsible,
                                   rule->keep, .new_key = rule->new_key, .outlives_token = rule->outlives_token};
        fits = tests_in_file(rule->when, rule->n_when, &workload->when, &arena);
    }
    lapse_result result = fits ? yaml_put(issuer_keys, form, 0, out) : lapse_failed(LAPSE_RESOURCE_EXHAUSTED);
    arena_free(&arena);
    return result;
}
