#include "proto/api/claims.h"

/* Looks up a claim by a dotted name. It descends at the longest prefix that is a member, so "kubernetes.io" can be one
 * name. It never backtracks to a shorter prefix, because a token must not be able to choose which claim is used. */
static const json_t *find_claim(const json_t *object, struct slice name)
{
    size_t len = name.len;
    while (len > 0) {
        const json_t *value = json_object_getn(object, (const char *)name.data, len);
        if (value != NULL && len == name.len)
            return value;
        if (value != NULL) {
            object = value;
            name = slice_of(name.data + len + 1, name.len - len - 1);
            len = name.len;
            continue;
        }
        while (--len > 0 && name.data[len] != '.')
            continue;
    }
    return NULL;
}

static bool value_at(const void *source, struct slice name, uint32_t i, struct claim *claim)
{
    const json_t *value = find_claim(source, name);
    claim->listed = json_is_array(value);
    if (claim->listed)
        value = json_array_get(value, i);
    else if (i > 0)
        return false;
    claim->type = CLAIM_NESTED;
    claim->text = slice_of("", 0);
    if (json_is_string(value)) {
        claim->type = CLAIM_TEXT;
        claim->text = slice_of(json_string_value(value), json_string_length(value));
    } else if (json_is_number(value) || json_is_boolean(value)) {
        size_t len = json_dumpb(value, claim->buf, sizeof claim->buf, JSON_ENCODE_ANY);
        claim->type = CLAIM_SCALAR;
        claim->text = slice_of(claim->buf, len < sizeof claim->buf ? len : sizeof claim->buf);
    }
    return value != NULL;
}

struct claims claims_of_json(const json_t *object)
{
    return (struct claims){.source = object, .value = value_at};
}
