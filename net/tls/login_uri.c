#include "net/tls/login_uri.h"

#include <stdio.h>
#include <strings.h>

#include "base/text.h"
#include "net/tls/tls.h"

#define PERSON "user:"
#define PERSON_URI "lapse:user:"
#define ANY_DOMAIN "x"

static struct slice strip_prefix(struct slice text, const char *start)
{
    return slice_of(text.data + strlen(start), text.len - strlen(start));
}

static bool starts_with(struct slice text, const char *start)
{
    return slice_starts_with(text, slice_str(start));
}

static bool has_upper_case(struct slice text)
{
    for (size_t i = 0; i < text.len; i++)
        if (text.data[i] >= 'A' && text.data[i] <= 'Z')
            return true;
    return false;
}

/* Returns true for a character that a URI need not escape (RFC 3986, section 2.3). */
static bool is_unreserved(uint8_t c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || strchr("-._~", c) != NULL;
}

static lapse_result fail_too_long(struct lapse_error *error)
{
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                      "the name is too long for a certificate: its escaped URI exceeds %d bytes", LIMIT_PRINCIPAL);
}

static lapse_result escape_person_name(struct slice name, char uri[LIMIT_PRINCIPAL + 1], struct lapse_error *error)
{
    char formatted[LIMIT_PRINCIPAL + 4] = PERSON_URI; /* Has space for one escape beyond the limit. */
    size_t len = strlen(PERSON_URI);
    for (size_t i = 0; i < name.len && len <= LIMIT_PRINCIPAL; i++)
        if (is_unreserved(name.data[i]))
            formatted[len++] = (char)name.data[i];
        else
            len += (size_t)snprintf(formatted + len, 4, "%%%02X", name.data[i]);
    return slice_to_cstr(slice_of(formatted, len), uri, LIMIT_PRINCIPAL + 1) ? lapse_ok() : fail_too_long(error);
}

static bool fits_spiffe(struct slice name)
{
    char probe[LIMIT_PRINCIPAL + 1];
    struct slice domain, path;
    int len =
        snprintf(probe, sizeof probe, "spiffe://" ANY_DOMAIN "/user/%.*s", (int)name.len, (const char *)name.data);
    return lapse_is_ok(spiffe_id_parse(slice_of(probe, (size_t)len), &domain, &path, NULL));
}

static lapse_result format_person_uri(struct slice name, const char *domain, char uri[LIMIT_PRINCIPAL + 1],
                                      struct lapse_error *error)
{
    char formatted[LIMIT_PRINCIPAL + 1];
    if (name.len == 0 || !slice_is_text(name, false) || has_upper_case(name))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "invalid principal: a person's name must have the form user:NAME, in lower case");
    if (name.len > LIMIT_PRINCIPAL - strlen("spiffe://" ANY_DOMAIN "/user/"))
        return fail_too_long(error);
    if (!fits_spiffe(name))
        return escape_person_name(name, uri, error);
    int len =
        snprintf(formatted, sizeof formatted, "spiffe://%s/user/%.*s", domain, (int)name.len, (const char *)name.data);
    return len >= 0 && slice_to_cstr(slice_of(formatted, (size_t)len), uri, sizeof formatted) ? lapse_ok()
                                                                                              : fail_too_long(error);
}

/* Returns true if `path` is `folder` or is inside it. The comparison ignores case, so that names that differ only in
 * case cannot be confused. */
static bool is_below(struct slice path, const char *folder)
{
    size_t len = strlen(folder);
    return path.len >= len && strncasecmp((const char *)path.data, folder, len) == 0 &&
           (path.len == len || path.data[len] == '/');
}

static lapse_result format_workload_uri(struct slice principal, const char *domain, char uri[LIMIT_PRINCIPAL + 1],
                                        struct lapse_error *error)
{
    struct slice host, path;
    lapse_result result = spiffe_id_parse(principal, &host, &path, error);
    if (lapse_is_ok(result) &&
        (!slice_equal(host, slice_str(domain)) || is_below(path, "lapse") || is_below(path, "user")))
        result = lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "invalid principal: a workload that logs in must be named spiffe://%s/PATH, and not below lapse/ or user/",
            domain);
    if (lapse_is_ok(result))
        (void)slice_to_cstr(principal, uri, LIMIT_PRINCIPAL + 1);
    return result;
}

lapse_result login_uri_make(struct slice principal, const char *domain, char uri[LIMIT_PRINCIPAL + 1],
                            struct lapse_error *error)
{
    return starts_with(principal, PERSON) ? format_person_uri(strip_prefix(principal, PERSON), domain, uri, error)
                                          : format_workload_uri(principal, domain, uri, error);
}

/* Returns the principal of a URI: "user:NAME" in `buffer` for a person, and otherwise the URI itself. */
static struct slice principal_of(struct slice uri, const char *domain, uint8_t buffer[LIMIT_PRINCIPAL])
{
    char users[LIMIT_PRINCIPAL + 1];
    size_t start = strlen(PERSON);
    memcpy(buffer, PERSON, start);
    (void)snprintf(users, sizeof users, "spiffe://%s/user/", domain);
    if (starts_with(uri, PERSON_URI))
        return slice_of(buffer, start + text_unescape(strip_prefix(uri, PERSON_URI), buffer + start).len);
    if (!starts_with(uri, users))
        return uri;
    struct slice name = strip_prefix(uri, users);
    memcpy(buffer + start, name.data, name.len);
    return slice_of(buffer, start + name.len);
}

bool login_uri_is_canonical(struct slice uri, const char *domain)
{
    uint8_t buffer[LIMIT_PRINCIPAL];
    char expected[LIMIT_PRINCIPAL + 1];
    return uri.len <= LIMIT_PRINCIPAL &&
           lapse_is_ok(login_uri_make(principal_of(uri, domain, buffer), domain, expected, NULL)) &&
           slice_equal(slice_str(expected), uri);
}

bool login_uri_is_person(struct slice uri)
{
    return starts_with(uri, PERSON_URI) && login_uri_is_canonical(uri, ANY_DOMAIN);
}
