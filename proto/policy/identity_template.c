#include "proto/policy/identity_template.h"

#include <stdio.h>
#include <strings.h>

#include "base/check.h"
#include "proto/grant/identifiers.h"

/* A part of a template, which is literal text followed by a claim. Only the last piece may have no claim. */
struct piece {
    struct slice text, claim;
    bool slashes;
};

/* Removes the next piece from `template`. Returns false at the end. An unclosed brace is treated as literal text, which
 * makes the path invalid. */
static bool next_piece(struct slice *template, struct piece *piece)
{
    size_t open = slice_find(*template, '{'), close = slice_find(*template, '}');
    *piece = (struct piece){.text = slice_of(template->data, open)};
    if (template->len == 0)
        return false;
    if (open > close || close == template->len) {
        piece->text = *template;
        *template = slice_skip(*template, template->len);
        return true;
    }
    piece->claim = slice_of(template->data + open + 1, close - open - 1);
    piece->slashes = piece->claim.len > 1 && piece->claim.data[piece->claim.len - 1] == '/';
    piece->claim.len -= piece->slashes;
    *template = slice_skip(*template, close + 1);
    return true;
}

/* --- Paths, as defined in section 2.2 of the SPIFFE ID specification ---------------------------------------------- */

static bool is_part(struct slice part)
{
    return part.len > 0 && slice_has_only(part, ASCII_ALPHANUMERIC ".-_") && !slice_equal(part, slice_str(".")) &&
           !slice_equal(part, slice_str(".."));
}

static bool is_path(struct slice path)
{
    while (slice_find(path, '/') < path.len)
        if (!is_part(slice_cut(&path, '/')))
            return false;
    return is_part(path);
}

static lapse_result check_path(struct slice path, struct lapse_error *error)
{
    if (is_path(path))
        return lapse_ok();
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                      "identity \"%.*s\" is not a valid SPIFFE ID path: use segments of letters, digits, \".\", \"-\" "
                      "and \"_\", separated by slashes",
                      (int)path.len, (const char *)path.data);
}

/* --- Validating templates ----------------------------------------------------------------------------------------- */

lapse_result claim_name_validate(struct slice name, const char *field, struct lapse_error *error)
{
    lapse_result result = printable_validate(name, LIMIT_CLAIM, field, error);
    if (lapse_is_ok(result) && name.len == 0)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                            "%s is missing; specify the name of a claim in the issuer's tokens", field);
    if (lapse_is_ok(result) && (slice_find(name, '{') < name.len || slice_find(name, '}') < name.len))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s contains a brace; write the claim's name without braces",
                            field);
    return result;
}

/* Checks the first segment. It must be literal, and must not be "user" or "lapse", which are reserved for people and
 * for Lapse's own components. */
static lapse_result check_first(struct slice template, struct lapse_error *error)
{
    static const char *const reserved[] = {"user", "lapse"};
    struct slice first = slice_of(template.data, slice_find(template, '/'));
    if (slice_find(first, '{') < first.len)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "identity begins with a claim, so a token could choose any identity; start with a literal "
                          "segment, such as ci/%.*s",
                          (int)template.len, (const char *)template.data);
    for (size_t i = 0; i < ARRAY_LEN(reserved); i++)
        if (first.len == strlen(reserved[i]) && strncasecmp((const char *)first.data, reserved[i], first.len) == 0)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "identity begins with %s/, which is reserved and not available to workloads; use another "
                              "first segment, such as ci/...",
                              reserved[i]);
    return lapse_ok();
}

static lapse_result check_piece(const struct piece *piece, bool first, bool slashes_before, struct lapse_error *error)
{
    if (piece->claim.len == 0)
        return lapse_ok();
    if (!first && slice_find(piece->text, '/') == piece->text.len)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "identity has two claims in one segment, so two workloads could get the same identity; put a "
                          "slash before {%.*s}",
                          (int)piece->claim.len, (const char *)piece->claim.data);
    if (piece->slashes && slashes_before)
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "identity has two claims with slashes, so two workloads could get the same identity; write {%.*s}",
            (int)piece->claim.len, (const char *)piece->claim.data);
    return claim_name_validate(piece->claim, "identity's claim", error);
}

/* Checks that the literal parts form a valid path, by substituting "x" for each claim. */
static lapse_result check_shape(struct slice template, struct lapse_error *error)
{
    char path[LIMIT_PRINCIPAL];
    size_t len = 0;
    struct piece piece;
    for (struct slice rest = template; next_piece(&rest, &piece);) {
        if (piece.text.len + 1 > sizeof path - len)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "identity is too long; a SPIFFE ID may have at most %d bytes", LIMIT_PRINCIPAL);
        memcpy(path + len, piece.text.data, piece.text.len);
        len += piece.text.len;
        if (piece.claim.len > 0)
            path[len++] = 'x';
    }
    return check_path(slice_of(path, len), error);
}

lapse_result identity_template_validate(struct slice template, struct lapse_error *error)
{
    lapse_result result = printable_validate(template, LIMIT_REASON, "identity", error);
    if (lapse_is_ok(result) && template.len == 0)
        result =
            lapse_fail(error, LAPSE_INVALID_ARGUMENT, "identity is missing; specify a path, such as ci/{repository/}");
    if (lapse_is_ok(result))
        result = check_first(template, error);
    bool first = true, slashes = false;
    struct piece piece;
    for (struct slice rest = template; lapse_is_ok(result) && next_piece(&rest, &piece); first = false) {
        result = check_piece(&piece, first, slashes, error);
        slashes |= piece.slashes;
    }
    return lapse_is_ok(result) ? check_shape(template, error) : result;
}

/* --- Filling in claims -------------------------------------------------------------------------------------------- */

static lapse_result fill_claim(const struct piece *piece, const struct claims *claims, struct buf *out,
                               struct lapse_error *error)
{
    int len = (int)piece->claim.len;
    const char *name = (const char *)piece->claim.data;
    struct claim claim;
    if (!claims->value(claims->source, piece->claim, 0, &claim))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the token has no claim %.*s, which the identity template requires", len, name);
    if (claim.type == CLAIM_NESTED || claim.listed)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the token's claim %.*s is not a single string, which the identity template requires", len,
                          name);
    if (!piece->slashes && slice_find(claim.text, '/') < claim.text.len)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the token's claim %.*s has a slash; to allow slashes, write {%.*s/} in the issuer's rule",
                          len, name, len, name);
    if (!is_path(claim.text))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the token's claim %.*s cannot be used in a SPIFFE ID: it is empty, or has characters other "
                          "than letters, digits, \".\", \"-\" and \"_\"",
                          len, name);
    return buf_append(out, claim.text.data, claim.text.len);
}

lapse_result identity_template_fill(struct slice template, const struct claims *claims, struct buf *out,
                                    struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    size_t start = out->len;
    struct piece piece;
    while (lapse_is_ok(result) && next_piece(&template, &piece)) {
        result = buf_append(out, piece.text.data, piece.text.len);
        if (lapse_is_ok(result) && piece.claim.len > 0)
            result = fill_claim(&piece, claims, out, error);
    }
    if (result.code == LAPSE_RESOURCE_EXHAUSTED)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the token's identity would be longer than %d bytes",
                          LIMIT_PRINCIPAL);
    /* Check the whole path, because a claim and the adjacent text could combine to "..". */
    return lapse_is_ok(result) ? check_path(slice_of(out->data + start, out->len - start), error) : result;
}

/* --- Templates for people ----------------------------------------------------------------------------------------- */

/* Writes the template to `name`, with `value` in place of its claim, if it has one. */
static lapse_result format_person_name(struct slice template, struct slice value, char name[LIMIT_PRINCIPAL + 1],
                                       struct lapse_error *error)
{
    struct piece piece;
    (void)next_piece(&template, &piece);
    int len = snprintf(name, LIMIT_PRINCIPAL + 1, "%.*s%.*s%.*s", (int)piece.text.len, (const char *)piece.text.data,
                       (int)value.len, (const char *)value.data, (int)template.len, (const char *)template.data);
    if (len > LIMIT_PRINCIPAL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "responsible is too long; a name may have at most %d bytes",
                          LIMIT_PRINCIPAL);
    if (strpbrk(name, "{}") != NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "responsible may contain at most one claim; write user:{CLAIM}");
    return person_validate(slice_str(name), "responsible", error);
}

lapse_result person_template_validate(struct slice template, struct lapse_error *error)
{
    char name[LIMIT_PRINCIPAL + 1];
    struct slice rest = template;
    struct piece piece;
    (void)next_piece(&rest, &piece);
    lapse_result result = printable_validate(template, LIMIT_REASON, "responsible", error);
    bool has_claim = piece.text.len < template.len;
    if (lapse_is_ok(result) && has_claim)
        result = claim_name_validate(piece.claim, "responsible's claim", error);
    return lapse_is_ok(result) ? format_person_name(template, slice_str(has_claim ? "x" : ""), name, error) : result;
}

lapse_result person_template_fill(struct slice template, const struct claims *claims, char name[LIMIT_PRINCIPAL + 1],
                                  struct lapse_error *error)
{
    struct claim claim = {.text = slice_str("")};
    struct slice rest = template;
    struct piece piece;
    (void)next_piece(&rest, &piece);
    if (piece.claim.len > 0 &&
        (!claims->value(claims->source, piece.claim, 0, &claim) || claim.type == CLAIM_NESTED || claim.listed ||
         claim.text.len == 0 || !lapse_is_ok(printable_validate(claim.text, LIMIT_PRINCIPAL, "claim", NULL)) ||
         slice_find(claim.text, ':') < claim.text.len || slice_find(claim.text, '/') < claim.text.len))
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "the token's claim %.*s must name the responsible person, but it is missing or not a valid user name",
            (int)piece.claim.len, (const char *)piece.claim.data);
    return format_person_name(template, claim.text, name, error);
}
