/* Parses filters and paths (RFC 7644, 3.4.2.2 and 3.5.2) by recursive descent, into a fixed number of nodes.
 *
 *   any   = all *("or" all)
 *   all   = term *("and" term)
 *   term  = ["not"] "(" any ")" / name test / name "[" any "]" ["." name test]
 *   test  = "pr" / operator value
 *
 * Two extensions of the RFC are accepted because Entra sends them: a test after the brackets, and a value without
 * quotes. */
#include <stdlib.h>
#include <strings.h>

#include "base/check.h"
#include "node/identity/scim/limits.h"
#include "node/identity/scim/scim_message.h"

enum op { OP_EQ, OP_NE, OP_CO, OP_SW, OP_EW, OP_GT, OP_GE, OP_LT, OP_LE, OP_PR, OP_AND, OP_OR, OP_NOT, OP_WITHIN };
static const char *const operators[] = {"eq", "ne", "co", "sw", "ew", "gt", "ge", "lt", "le", "pr"};

struct node {
    enum op op;
    const struct node *left, *right;               /* NOT and WITHIN use only `left`. */
    const struct scim_attribute *attribute, *part; /* See struct scim_path. */
    json_t *value;                                 /* A string or null. */
};

struct scim_filter {
    const struct node *root;
    uint32_t n;
    struct node nodes[LIMIT_SCIM_FILTER_NODES];
};

/* --- Parsing ------------------------------------------------------------------------------------------------------ */

struct parser {
    struct scim_filter *filter;
    enum scim_type type;
    const char *at;
    uint32_t depth;
};

static struct node *add_node(struct parser *parser, struct node node)
{
    struct scim_filter *filter = parser->filter;
    if (filter->n == LIMIT_SCIM_FILTER_NODES) {
        json_decref(node.value);
        return NULL;
    }
    filter->nodes[filter->n] = node;
    return &filter->nodes[filter->n++];
}

static struct node *join_nodes(struct parser *parser, enum op op, const struct node *left, const struct node *right)
{
    return left == NULL || right == NULL ? NULL : add_node(parser, (struct node){op, left, right});
}

static bool take_char(struct parser *parser, char sign)
{
    parser->at += strspn(parser->at, " ");
    return *parser->at == sign && (sign == '\0' || parser->at++ != NULL);
}

static struct slice parse_word(struct parser *parser)
{
    const char *word = parser->at + strspn(parser->at, " ");
    parser->at = word + strcspn(word, " ()[]\"");
    return slice_of(word, (size_t)(parser->at - word));
}

static bool take_keyword(struct parser *parser, const char *keyword)
{
    const char *before = parser->at;
    const struct slice word = parse_word(parser);
    if (word.len == strlen(keyword) && strncasecmp((const char *)word.data, keyword, word.len) == 0)
        return true;
    parser->at = before;
    return false;
}

/* Parses NAME or NAME.PART, optionally after the schema's URN. Returns false if there is no name. */
static bool take_name(struct parser *parser, const struct scim_attribute *among, struct node *node)
{
    const char *urn = scim_schema_urn(parser->type);
    struct slice name = parse_word(parser);
    size_t skip = strlen(urn) + 1;
    if (name.len > skip && strncasecmp((const char *)name.data, urn, skip - 1) == 0 && name.data[skip - 1] == ':')
        name = slice_of(name.data + skip, name.len - skip);
    const uint8_t *dot = memchr(name.data, '.', name.len);
    size_t len = dot == NULL ? name.len : (size_t)(dot - name.data);
    node->attribute = scim_attribute_find(among, slice_of(name.data, len));
    node->part = NULL;
    if (dot != NULL && node->attribute != NULL) {
        node->part = scim_attribute_find(node->attribute->parts, slice_of(dot + 1, name.len - len - 1));
        node->attribute = node->part == NULL ? NULL : node->attribute;
    }
    return len > 0;
}

/* Booleans and numbers are compared as strings. */
static json_t *take_value(struct parser *parser)
{
    if (take_keyword(parser, "null"))
        return json_null();
    if (!take_char(parser, '"')) {
        const struct slice word = parse_word(parser);
        return word.len == 0 ? NULL : json_stringn((const char *)word.data, word.len);
    }
    const char *begin = parser->at - 1;
    while (*parser->at != '"' && *parser->at != '\0')
        parser->at += parser->at[0] == '\\' && parser->at[1] != '\0' ? 2 : 1;
    return take_char(parser, '"') ? json_loadb(begin, (size_t)(parser->at - begin), JSON_DECODE_ANY, NULL) : NULL;
}

static struct node *take_test(struct parser *parser, struct node node)
{
    for (node.op = OP_EQ; node.op <= OP_PR && !take_keyword(parser, operators[node.op]);)
        node.op++;
    if (node.op > OP_PR || (node.op != OP_PR && (node.value = take_value(parser)) == NULL))
        return NULL;
    if (node.attribute != NULL && node.part == NULL) /* "emails eq" compares the values of the emails. */
        node.part = scim_attribute_find(node.attribute->parts, slice_str("value"));
    return add_node(parser, node);
}

static struct node *take_any(struct parser *parser, const struct scim_attribute *among, char end);

static struct node *take_term(struct parser *parser, const struct scim_attribute *among)
{
    struct node node = {0}, inner = {0};
    bool negates = take_keyword(parser, "not");
    if (take_char(parser, '(')) {
        struct node *any = take_any(parser, among, ')');
        return negates && any != NULL ? add_node(parser, (struct node){OP_NOT, any}) : any;
    }
    if (negates || !take_name(parser, among, &node))
        return NULL;
    if (!take_char(parser, '['))
        return take_test(parser, node);
    const struct scim_attribute *parts = node.attribute == NULL ? NULL : node.attribute->parts;
    node.op = OP_WITHIN;
    node.left = take_any(parser, parts, ']');
    if (node.left != NULL && take_char(parser, '.'))
        node.left =
            join_nodes(parser, OP_AND, node.left, take_name(parser, parts, &inner) ? take_test(parser, inner) : NULL);
    return node.left == NULL ? NULL : add_node(parser, node);
}

/* Parses up to and including the character `end`. */
static struct node *take_any(struct parser *parser, const struct scim_attribute *among, char end)
{
    struct node *any = NULL;
    if (++parser->depth > LIMIT_SCIM_FILTER_DEPTH)
        return NULL;
    do {
        struct node *all = take_term(parser, among);
        while (all != NULL && take_keyword(parser, "and"))
            all = join_nodes(parser, OP_AND, all, take_term(parser, among));
        any = any == NULL ? all : join_nodes(parser, OP_OR, any, all);
    } while (any != NULL && take_keyword(parser, "or"));
    parser->depth--;
    return any != NULL && take_char(parser, end) ? any : NULL;
}

void scim_filter_free(struct scim_filter *filter)
{
    for (uint32_t i = 0; filter != NULL && i < filter->n; i++)
        json_decref(filter->nodes[i].value);
    free(filter);
}

struct scim_filter *scim_filter_parse(enum scim_type type, const char *text, struct scim_error *error)
{
    struct parser parser = {mem_calloc(1, sizeof *parser.filter), type, text};
    if (strlen(text) <= LIMIT_SCIM_FILTER && (parser.filter->root = take_any(&parser, scim_attributes(type), '\0')))
        return parser.filter;
    scim_filter_free(parser.filter);
    scim_fail(error, 400, "invalidFilter",
              "the filter is malformed, too long or too deeply nested at character %zu. An example of a valid filter "
              "is: userName eq \"dev1\"",
              (size_t)(parser.at - text) + 1);
    return NULL;
}

bool scim_path_parse(enum scim_type type, const char *text, struct scim_path *path, struct scim_error *error)
{
    struct parser parser = {NULL, type, text};
    struct node node = {0}, inner = {0};
    bool ok = strlen(text) <= LIMIT_SCIM_FILTER && take_name(&parser, scim_attributes(type), &node);
    if (ok && take_char(&parser, '[')) {
        const struct scim_attribute *parts = node.attribute == NULL ? NULL : node.attribute->parts;
        parser.filter = mem_calloc(1, sizeof *parser.filter);
        parser.filter->root = take_any(&parser, parts, ']');
        ok = parser.filter->root != NULL && node.part == NULL && (node.attribute == NULL || node.attribute->is_list);
        if (ok && take_char(&parser, '.')) {
            ok = take_name(&parser, parts, &inner);
            node.part = inner.attribute;
            node.attribute = node.part == NULL ? NULL : node.attribute;
        }
    }
    if (!ok || !take_char(&parser, '\0')) {
        scim_filter_free(parser.filter);
        return scim_fail(error, 400, "invalidPath", "this path is malformed or too long: %.100s", text);
    }
    *path = (struct scim_path){node.attribute, node.part, parser.filter};
    return true;
}

/* --- Matching ----------------------------------------------------------------------------------------------------- */

static bool compare_value(const struct node *node, const json_t *value)
{
    const char *have = json_is_boolean(value) ? (json_is_true(value) ? "true" : "false") : json_string_value(value);
    const char *want = json_string_value(node->value);
    if (node->op == OP_PR) /* An empty string is not present (RFC 7644, 3.4.2.2). */
        return value != NULL && (have == NULL || *have != '\0');
    if (want == NULL && node->op <= OP_NE)
        return (value != NULL) == (node->op != OP_EQ);
    if (have == NULL || want == NULL)
        return node->op == OP_NE;
    bool is_exact = (node->part != NULL ? node->part : node->attribute)->is_exact;
    int (*const order_of)(const char *, const char *, size_t) = is_exact ? strncmp : strncasecmp;
    size_t have_len = strlen(have), want_len = strlen(want);
    int order = order_of(have, want, want_len + 1);
    switch (node->op) {
    case OP_CO:
        return (is_exact ? strstr(have, want) : strcasestr(have, want)) != NULL;
    case OP_SW:
        return order_of(have, want, want_len) == 0;
    case OP_EW:
        return have_len >= want_len && order_of(have + have_len - want_len, want, want_len) == 0;
    default:
        return order == 0  ? node->op == OP_EQ || node->op == OP_GE || node->op == OP_LE
               : order > 0 ? node->op == OP_NE || node->op == OP_GT || node->op == OP_GE
                           : node->op == OP_NE || node->op == OP_LT || node->op == OP_LE;
    }
}

static bool node_matches(const struct node *node, const json_t *object)
{
    if (node->op == OP_AND)
        return node_matches(node->left, object) && node_matches(node->right, object);
    if (node->op == OP_OR)
        return node_matches(node->left, object) || node_matches(node->right, object);
    if (node->op == OP_NOT)
        return !node_matches(node->left, object);
    const json_t *value = node->attribute == NULL ? NULL : json_object_get(object, node->attribute->name);
    if (json_is_array(value) && json_array_size(value) == 0)
        value = NULL; /* An empty list is unassigned (RFC 7643, 2.5). */
    /* A list matches if one of its elements does. */
    for (size_t i = 0; i < (json_is_array(value) ? json_array_size(value) : 1); i++) {
        const json_t *one = json_is_array(value) ? json_array_get(value, i) : value;
        if (node->op == OP_WITHIN
                ? one != NULL && node_matches(node->left, one)
                : compare_value(node, node->part == NULL ? one : json_object_get(one, node->part->name)))
            return true;
    }
    return false;
}

bool scim_filter_matches(const struct scim_filter *filter, const json_t *value)
{
    return node_matches(filter->root, value);
}

static const char *find_required(const struct node *node, const char *attribute)
{
    if (node->op == OP_AND) {
        const char *text = find_required(node->left, attribute);
        return text != NULL ? text : find_required(node->right, attribute);
    }
    bool is_it = node->op == OP_EQ && node->attribute != NULL && strcmp(node->attribute->name, attribute) == 0;
    return is_it ? json_string_value(node->value) : NULL;
}

const char *scim_filter_requires(const struct scim_filter *filter, const char *attribute)
{
    return find_required(filter->root, attribute);
}

bool scim_filter_mentions(const struct scim_filter *filter, const char *attribute)
{
    for (uint32_t i = 0; i < filter->n; i++)
        if (filter->nodes[i].attribute != NULL && strcmp(filter->nodes[i].attribute->name, attribute) == 0)
            return true;
    return false;
}

bool scim_filter_values(const struct scim_filter *filter, json_t *strings)
{
    for (const struct node *node = filter->nodes; node < ARRAY_END(filter->nodes, filter->n); node++)
        if (node->op == OP_EQ && find_required(node, "value") != NULL)
            json_array_append(strings, node->value);
        else if (node->op != OP_OR)
            return false;
    return true;
}
