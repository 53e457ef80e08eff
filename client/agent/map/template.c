#include "client/agent/map/template.h"

#include <stdlib.h>

#include "base/check.h"
#include "client/agent/limits.h"
#include "proto/grant/grant.h"

#define SEGMENTS_MAX 32

static const struct {
    const char *name; /* The variable's name. It ends in a colon if an argument follows, as in "header:". */
    enum agent_variable variable;
} variables[] = {
    {"method", AGENT_METHOD},
    {"host", AGENT_HOST},
    {"path", AGENT_PATH},
    {"path:", AGENT_SEGMENT},
    {"query:", AGENT_QUERY},
    {"header:", AGENT_HEADER},
    {"client.ip", AGENT_CLIENT_IP},
    {"client.certificate.sha256", AGENT_CERTIFICATE_SHA256},
    {"client.certificate.spiffe-id", AGENT_CERTIFICATE_SPIFFE_ID},
    {"source.principal", AGENT_SOURCE_PRINCIPAL},
};

/* --- Parsing ------------------------------------------------------------------------------------------------------ */

static lapse_result add_piece(struct agent_template *template, struct agent_piece piece, struct lapse_error *error)
{
    if (template->n_pieces == LIMIT_AGENT_PIECES)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the template has more than %u parts (variables and literal strings)", LIMIT_AGENT_PIECES);
    template->pieces[template->n_pieces++] = piece;
    return lapse_ok();
}

static bool parse_segment(struct slice text, uint32_t *segment)
{
    char number[4];
    if (text.len == 0 || !slice_to_cstr(text, number, sizeof number) || strspn(number, "0123456789") != text.len)
        return false;
    *segment = (uint32_t)atoi(number);
    return *segment >= 1 && *segment <= SEGMENTS_MAX;
}

/* `name` is the string between the braces. */
static bool parse_variable(struct slice name, struct agent_piece *piece)
{
    for (size_t i = 0; i < ARRAY_LEN(variables); i++) {
        struct slice known = slice_str(variables[i].name);
        bool takes_name = known.data[known.len - 1] == ':';
        if (name.len < known.len || memcmp(name.data, known.data, known.len) != 0 ||
            (takes_name ? name.len == known.len : name.len != known.len))
            continue;
        piece->variable = variables[i].variable;
        piece->text = slice_of(name.data + known.len, name.len - known.len);
        return piece->variable != AGENT_SEGMENT || parse_segment(piece->text, &piece->segment);
    }
    return false;
}

lapse_result agent_template_parse(const char *text, struct agent_template *template, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    *template = (struct agent_template){0};
    if (*text == '\0' || !slice_to_cstr(slice_str(text), template->text, sizeof template->text))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "a template must be 1 to %u bytes long", LIMIT_AGENT_TEMPLATE);
    for (const char *at = template->text; *at != '\0' && lapse_is_ok(result);) {
        struct agent_piece piece = {.variable = AGENT_TEXT};
        const char *begin = strstr(at, "${"), *end = begin == at ? strchr(at, '}') : NULL;
        if (begin == at) {
            struct slice name = slice_of(at + 2, end == NULL ? strlen(at + 2) : (size_t)(end - at - 2));
            if (end == NULL || !parse_variable(name, &piece))
                return lapse_fail(
                    error, LAPSE_INVALID_ARGUMENT,
                    "unknown variable ${%.*s}; accepted: ${method}, ${host}, ${path}, ${path:N} (N from 1 to %d), "
                    "${query:NAME}, ${header:NAME}, ${client.ip}, ${client.certificate.sha256}, "
                    "${client.certificate.spiffe-id}, ${source.principal}",
                    (int)(name.len > 40 ? 40 : name.len), (const char *)name.data, SEGMENTS_MAX);
            at = end + 1;
        } else {
            piece.text = slice_of(at, begin == NULL ? strlen(at) : (size_t)(begin - at));
            at += piece.text.len;
        }
        result = add_piece(template, piece, error);
    }
    return result;
}

/* --- Expansion ---------------------------------------------------------------------------------------------------- */

static enum agent_expansion expand_query(const struct agent_piece *piece, const struct request_attributes *attributes,
                                         char *scratch, size_t size, struct slice *value)
{
    size_t len = 0;
    switch (agent_target_query(&attributes->target, piece->text, scratch, size, &len)) {
    case AGENT_QUERY_ONE:
        *value = slice_of(scratch, len);
        return AGENT_EXPANDED;
    case AGENT_QUERY_AMBIGUOUS:
        return AGENT_AMBIGUOUS;
    default:
        return AGENT_MISSING;
    }
}

static enum agent_expansion expand_piece(const struct agent_piece *piece, const struct request_attributes *attributes,
                                         char *scratch, size_t size, struct slice *value)
{
    switch (piece->variable) {
    case AGENT_TEXT:
        *value = piece->text;
        return AGENT_EXPANDED;
    case AGENT_METHOD:
        *value = slice_str(attributes->method);
        return AGENT_EXPANDED;
    case AGENT_HOST:
        *value = slice_str(attributes->host);
        return AGENT_EXPANDED;
    case AGENT_PATH:
        *value = slice_of(attributes->target.path, attributes->target.path_len);
        return AGENT_EXPANDED;
    case AGENT_SEGMENT:
        *value = agent_target_segment(&attributes->target, piece->segment);
        return AGENT_EXPANDED;
    case AGENT_QUERY:
        return expand_query(piece, attributes, scratch, size, value);
    case AGENT_HEADER:
        return agent_request_header(attributes->request, piece->text, value) > 1 ? AGENT_AMBIGUOUS : AGENT_EXPANDED;
    case AGENT_CLIENT_IP:
        *value = slice_str(attributes->address);
        return AGENT_EXPANDED;
    case AGENT_CERTIFICATE_SHA256:
        *value = slice_str(attributes->certificate_sha256);
        return AGENT_EXPANDED;
    case AGENT_CERTIFICATE_SPIFFE_ID:
        *value = slice_str(attributes->spiffe_id);
        return AGENT_EXPANDED;
    case AGENT_SOURCE_PRINCIPAL:
        *value = attributes->request->principal;
        return AGENT_EXPANDED;
    }
    return AGENT_MISSING;
}

/* Returns the string between the braces, for error messages. */
static struct slice variable_name(const struct agent_template *template, const struct agent_piece *piece)
{
    for (size_t i = 0; i < ARRAY_LEN(variables); i++) {
        size_t len = strlen(variables[i].name);
        if (variables[i].variable != piece->variable)
            continue;
        if (piece->text.len == 0)
            return slice_str(variables[i].name);
        /* The prefix, such as "header:", directly precedes the name in the template's source. */
        CHECK((const char *)piece->text.data - len >= template->text);
        return slice_of(piece->text.data - len, len + piece->text.len);
    }
    return slice_str("text");
}

static bool append_value(struct slice value, bool spells, char *out, size_t size, size_t *len)
{
    if (spells)
        return resource_spell(value, out, size, len);
    if (!slice_to_cstr(value, out + *len, size - *len))
        return false;
    *len += value.len;
    return true;
}

enum agent_expansion agent_template_expand(const struct agent_template *template,
                                           const struct request_attributes *attributes, char *out, size_t size,
                                           struct slice *what)
{
    char scratch[LIMIT_AGENT_TEMPLATE];
    size_t len = 0;
    for (uint32_t i = 0; i < template->n_pieces; i++) {
        const struct agent_piece *piece = &template->pieces[i];
        struct slice value = {NULL, 0};
        enum agent_expansion expansion = expand_piece(piece, attributes, scratch, sizeof scratch, &value);
        bool segment_only = template->n_pieces > 1 && piece->variable != AGENT_TEXT && piece->variable != AGENT_PATH;
        if (expansion == AGENT_EXPANDED && value.len == 0)
            expansion = AGENT_MISSING;
        else if (expansion == AGENT_EXPANDED &&
                 (!slice_is_text(value, false) || (segment_only && memchr(value.data, '/', value.len) != NULL)))
            expansion = AGENT_AMBIGUOUS;
        else if (expansion == AGENT_EXPANDED &&
                 !append_value(value, template->spells && piece->variable != AGENT_TEXT, out, size, &len))
            expansion = AGENT_TOO_LONG;
        if (expansion != AGENT_EXPANDED) {
            *what = variable_name(template, piece);
            return expansion;
        }
    }
    return AGENT_EXPANDED;
}
