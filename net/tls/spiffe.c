/* The only parser of SPIFFE IDs (https://github.com/spiffe/spiffe/blob/main/standards/SPIFFE-ID.md, section 2).
 *
 * It is strict because IDs are later compared byte by byte, so each must have exactly one spelling. Percent-encoding,
 * upper-case domains, empty and dot segments, ports and queries are rejected instead of being normalized. */
#include "net/tls/tls.h"

#include <stdlib.h>

#define SCHEME "spiffe://"
/* Maximum length of a trust domain (SPIFFE-ID, section 2.1). */
#define DOMAIN_MAX 255

static lapse_result check_domain(struct slice domain, struct lapse_error *error)
{
    if (domain.len == 0 || domain.len > DOMAIN_MAX)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the trust domain of a SPIFFE ID must have 1 to %d characters",
                          DOMAIN_MAX);
    if (!slice_has_only(domain, "abcdefghijklmnopqrstuvwxyz0123456789.-_"))
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "the trust domain of a SPIFFE ID may contain only a-z, 0-9, '.', '-' and '_' (no port or user)");
    return lapse_ok();
}

static lapse_result check_segment(struct slice segment, struct lapse_error *error)
{
    if (segment.len == 0 || (segment.len == 1 && segment.data[0] == '.') ||
        (segment.len == 2 && segment.data[0] == '.' && segment.data[1] == '.'))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the path of a SPIFFE ID must not contain an empty, '.' or '..' segment");
    if (!slice_has_only(segment, ASCII_ALPHANUMERIC ".-_"))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the path of a SPIFFE ID may contain only letters, digits, '.', '-', '_' and '/'");
    return lapse_ok();
}

static lapse_result check_path(struct slice path, struct lapse_error *error)
{
    size_t start = 0;
    for (size_t i = 0; i <= path.len; i++) {
        if (i < path.len && path.data[i] != '/')
            continue;
        lapse_result result = check_segment(slice_of(path.data + start, i - start), error);
        if (!lapse_is_ok(result))
            return result;
        start = i + 1;
    }
    return lapse_ok();
}

lapse_result spiffe_id_parse(struct slice text, struct slice *domain, struct slice *path, struct lapse_error *error)
{
    if (text.len > LIMIT_PRINCIPAL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the principal is longer than %d bytes", LIMIT_PRINCIPAL);
    if (!slice_starts_with(text, slice_str(SCHEME)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the principal must be a SPIFFE ID: spiffe://DOMAIN/PATH");

    struct slice tail = slice_skip(text, strlen(SCHEME));
    if (slice_find(tail, '/') == tail.len)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "a principal's SPIFFE ID needs a path: spiffe://DOMAIN/PATH");
    const struct slice host = slice_cut(&tail, '/');

    lapse_result result = check_domain(host, error);
    if (lapse_is_ok(result))
        result = check_path(tail, error);
    if (lapse_is_ok(result)) {
        *domain = host;
        *path = tail;
    }
    return result;
}

uint64_t spiffe_node_id(const char *principal)
{
    static const char prefix[] = "lapse/node/";
    struct slice domain, path;
    if (!lapse_is_ok(spiffe_id_parse(slice_str(principal), &domain, &path, NULL)) ||
        !slice_starts_with(path, slice_str(prefix)))
        return 0;
    const char *digits = (const char *)path.data + strlen(prefix);
    return digits[strspn(digits, "0123456789")] == '\0' ? strtoull(digits, NULL, 10) : 0;
}
