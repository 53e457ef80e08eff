/* Canonicalizes names as described in principal.h. libutf8proc handles non-ASCII letters. */
#include "proto/grant/principal.h"

#include <stdlib.h>
#include <strings.h>

#include <utf8proc.h>

#include "base/check.h"
#include "base/text.h"
#include "proto/grant/grant.h"
#include "proto/grant/identifiers.h"

#define SCHEME "spiffe://"
#define USER_PATH "/user/"
#define USER "user:"
#define CERTIFIED "lapse:user:"
#define GROUP "group:"

/* A name, or a prefix of names if `open` is set. */
struct name {
    struct slice text;
    bool open;
};

enum name_kind {
    NO_PERSON,  /* A workload, or a name in another trust domain. The name stays unchanged. */
    PERSON,     /* A person. `name` has been stripped of prefixes such as "user:" and of a local domain. */
    MIXED,      /* A prefix that matches both people and other principals. */
    TWO_DOMAINS /* An invalid name such as user:a@b@c. */
};

static uint8_t lower_ascii(uint8_t c)
{
    return c >= 'A' && c <= 'Z' ? c + ('a' - 'A') : c;
}

/* Tests for a prefix, ignoring ASCII case. This function runs for every check at an enforcement point. */
static inline bool starts_with(struct slice text, const char *start)
{
    size_t i = 0;
    while (i < text.len && start[i] != '\0' && lower_ascii(text.data[i]) == (uint8_t)start[i])
        i++;
    return start[i] == '\0';
}

/* Removes the trailing dots of a complete domain. "corp.example." and "corp.example" are the same DNS name. */
static struct name trim_dots(struct name domain)
{
    while (!domain.open && domain.text.len > 0 && domain.text.data[domain.text.len - 1] == '.')
        domain.text.len--;
    return domain;
}

/* Returns true if `domain` is a local domain or, with `open`, a prefix of one. */
static bool is_local_domain(struct slice own, struct name domain)
{
    struct slice one;
    while (scope_next(&own, &one))
        if ((one.len == domain.text.len || (domain.open && one.len > domain.text.len)) &&
            strncasecmp((const char *)one.data, (const char *)domain.text.data, domain.text.len) == 0)
            return true;
    return false;
}

/* Strips a local or empty domain from `name`, which is the part after "user:". Any other domain loses only its trailing
 * dots. */
static enum name_kind strip_domain(struct name *name, struct slice own)
{
    size_t at = slice_find(name->text, '@');
    if (at == name->text.len)
        return PERSON;
    const struct name domain = trim_dots((struct name){slice_skip(name->text, at + 1), name->open});
    if (slice_find(domain.text, '@') < domain.text.len)
        return TWO_DOMAINS;
    name->text.len = at + 1 + domain.text.len;
    if (!is_local_domain(own, domain) && (domain.open || domain.text.len > 0))
        return PERSON;
    name->text.len = at;
    return name->open ? MIXED : PERSON;
}

static enum name_kind strip_path(struct name *name, struct slice own)
{
    struct slice user_path = slice_str(USER_PATH), rest = slice_skip(name->text, strlen(SCHEME));
    size_t slash = slice_find(rest, '/');
    struct slice path = slice_skip(rest, slash);
    if (!is_local_domain(own, trim_dots((struct name){slice_of(rest.data, slash), name->open && path.len == 0})))
        return NO_PERSON;
    if (!slice_starts_with(path, user_path))
        return name->open && slice_starts_with(user_path, path) ? MIXED : NO_PERSON;
    name->text = slice_skip(path, user_path.len);
    return strip_domain(name, own);
}

static enum name_kind split_name(struct name *name, struct slice own)
{
    if (starts_with(name->text, SCHEME))
        return strip_path(name, own);
    if (starts_with(name->text, USER))
        name->text = slice_skip(name->text, strlen(USER));
    else if (slice_find(name->text, ':') < name->text.len)
        return NO_PERSON;
    return strip_domain(name, own);
}

static struct name name_of(struct slice text)
{
    bool open = pattern_is_prefix(text);
    return (struct name){slice_of(text.data, text.len - open), open};
}

bool principal_is_under(struct slice text, struct slice domain)
{
    struct name before = name_of(text), after = before;
    enum name_kind was = split_name(&before, slice_of(NULL, 0));
    return text.len > 0 && (split_name(&after, domain) != was || !slice_equal(before.text, after.text));
}

/* --- Case folding ------------------------------------------------------------------------------------------------- */

static utf8proc_int32_t lower_codepoint(utf8proc_int32_t letter, void *data)
{
    (void)data;
    return utf8proc_tolower(letter);
}

/* Writes the lower-case form of `text` to `out`. Returns false if it does not fit or is not valid UTF-8. Characters
 * that this version of libutf8proc does not know are rejected, because a later version may assign them a lower case,
 * and two nodes would then compute different names. */
static bool fold_unicode(struct slice text, char *out, size_t size, size_t *len)
{
    utf8proc_uint8_t *folded = NULL;
    utf8proc_ssize_t n =
        utf8proc_map_custom(text.data, (utf8proc_ssize_t)text.len, &folded,
                            UTF8PROC_STABLE | UTF8PROC_COMPOSE | UTF8PROC_REJECTNA, lower_codepoint, NULL);
    bool is_valid = n >= 0 && (size_t)n <= size;
    if (is_valid)
        memcpy(out, folded, (size_t)n);
    *len = is_valid ? (size_t)n : 0;
    free(folded);
    return is_valid;
}

static bool fold_case(struct slice text, char *out, size_t size, size_t *len)
{
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        if (c >= 0x80)
            return fold_unicode(text, out, size, len);
        if (i == size)
            return false;
        out[i] = (char)lower_ascii(c);
    }
    *len = text.len;
    return true;
}

/* --- Canonical form ----------------------------------------------------------------------------------------------- */

static lapse_result refuse_name(enum name_kind name_kind, const char *field, struct slice text,
                                struct lapse_error *error)
{
    int len = text.len > 100 ? 100 : (int)text.len;
    if (name_kind == TWO_DOMAINS)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s \"%.*s\" has two domains; write user:NAME@DOMAIN", field,
                          len, (const char *)text.data);
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                      "%s \"%.*s\" also matches users in the cluster's local domains, whose names have the form "
                      "user:NAME; write user:* for them, and a more specific pattern for other users",
                      field, len, (const char *)text.data);
}

/* Returns true if the name is already canonical, which is the common case. */
static bool is_canonical(struct slice text, const struct name *name)
{
    size_t start = strlen(USER);
    bool is_unchanged = name->text.data == text.data + start && name->text.len + start + name->open == text.len &&
                        name->text.len > 0 && memcmp(text.data, USER, start) == 0;
    for (size_t i = 0; is_unchanged && i < name->text.len; i++)
        is_unchanged = name->text.data[i] < 0x80 && lower_ascii(name->text.data[i]) == name->text.data[i];
    return is_unchanged;
}

static lapse_result write_person(struct name name, struct slice own, const char *field, char buf[LIMIT_PRINCIPAL],
                                 struct slice *canonical, struct lapse_error *error)
{
    size_t start = strlen(USER), len = 0;
    if (name.text.len == 0 && !name.open)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s has an empty user name; write user:NAME", field);
    memcpy(buf, USER, start);
    if (!fold_case(name.text, buf + start, LIMIT_PRINCIPAL - start - name.open, &len))
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "%s is longer than %d bytes or cannot be normalized; a name must consist of assigned Unicode characters",
            field, LIMIT_PRINCIPAL);
    /* Folding can turn the domain into a local one. For example, the Kelvin sign becomes "k". */
    struct name folded = {slice_of(buf + start, len), name.open};
    if (!name.open && strip_domain(&folded, own) == PERSON && folded.text.len > 0)
        len = folded.text.len;
    if (name.open)
        buf[start + len++] = '*';
    *canonical = slice_of(buf, start + len);
    return lapse_ok();
}

static lapse_result canonicalize_name(struct slice text, struct slice own, const char *field, char buf[LIMIT_PRINCIPAL],
                                      struct slice *canonical, struct lapse_error *error)
{
    struct name name = name_of(text);
    *canonical = text;
    if (name.text.len == 0)
        return lapse_ok();
    enum name_kind name_kind = split_name(&name, own);
    if (name_kind == NO_PERSON || (name_kind == PERSON && text.len <= LIMIT_PRINCIPAL && is_canonical(text, &name)))
        return lapse_ok();
    return name_kind == PERSON ? write_person(name, own, field, buf, canonical, error)
                               : refuse_name(name_kind, field, text, error);
}

/* Decodes and canonicalizes the name in a login's certificate. No later step validates the name, so it is fully
 * validated here, including the check for asterisks. Its validity must not depend on the local domains, which may
 * change while a connection is open. */
static lapse_result canonicalize_certified(struct slice text, struct slice own, const char *field,
                                           char buf[LIMIT_PRINCIPAL], struct slice *canonical,
                                           struct lapse_error *error)
{
    uint8_t plain[LIMIT_PRINCIPAL];
    char canonical_buf[LIMIT_PRINCIPAL];
    struct slice made;
    size_t start = strlen(USER);
    if (text.len > LIMIT_PRINCIPAL)
        return length_validate(text, LIMIT_PRINCIPAL, field, error);
    memcpy(plain, USER, start);
    struct slice name = text_unescape(slice_skip(text, strlen(CERTIFIED)), plain + start);
    lapse_result result = principal_validate(slice_of(plain, start + name.len), field, error);
    if (lapse_is_ok(result) && (name.len == 0 || name.data[0] == '@'))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s has an empty user name; write user:NAME", field);
    if (lapse_is_ok(result))
        result = canonicalize_name(slice_of(plain, start + name.len), own, field, canonical_buf, &made, error);
    if (!lapse_is_ok(result))
        return result;
    memcpy(buf, made.data, made.len);
    *canonical = slice_of(buf, made.len);
    return result;
}

/* --- Groups ------------------------------------------------------------------------------------------------------- */

/* Returns true if byte `i` is a space between two other characters. */
static bool is_blank_between(struct slice name, size_t i, bool open)
{
    return name.data[i] == ' ' && i > 0 && name.data[i - 1] != ' ' &&
           (i + 1 < name.len ? name.data[i + 1] != ' ' : open);
}

static bool is_escaped(struct slice name, size_t i, bool open)
{
    uint8_t byte = name.data[i], plain[3];
    if (byte == '%') /* Escape a percent sign only if it could be read as the start of an escape sequence. */
        return name.len - i > 2 && text_unescape(slice_of(name.data + i, 3), plain).len == 1;
    return byte == '"' || byte == '\\' || byte == '`' || is_blank_between(name, i, open);
}

bool group_spell(struct slice name, bool open, char *out, size_t size, size_t *len)
{
    static const char digits[] = "0123456789ABCDEF";
    size_t n = strlen(GROUP);
    if (n > size)
        return false;
    memcpy(out, GROUP, n);
    for (size_t i = 0; i < name.len; i++) {
        bool escaped = is_escaped(name, i, open);
        if (size - n < (escaped ? 3 : 1))
            return false;
        if (escaped) {
            out[n++] = '%';
            out[n++] = digits[name.data[i] >> 4];
        }
        out[n++] = escaped ? digits[name.data[i] & 15] : (char)name.data[i];
    }
    *len = n;
    return true;
}

/* Canonicalizes a group's name, which may be in the provider's spelling or already percent-encoded. */
static lapse_result canonicalize_group(struct slice text, const char *field, char buf[LIMIT_PRINCIPAL],
                                       struct slice *canonical, struct lapse_error *error)
{
    uint8_t plain[LIMIT_PRINCIPAL];
    struct name name = name_of(text);
    size_t len = 0;
    if (text.len > LIMIT_PRINCIPAL || !group_spell(text_unescape(slice_skip(name.text, strlen(GROUP)), plain),
                                                   name.open, buf, LIMIT_PRINCIPAL - name.open, &len))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s is longer than %d bytes", field, LIMIT_PRINCIPAL);
    if (name.open)
        buf[len++] = '*';
    *canonical = slice_of(buf, len);
    return lapse_ok();
}

lapse_result principal_canonical(struct slice text, struct slice own, const char *field, char buf[LIMIT_PRINCIPAL],
                                 struct slice *canonical, struct lapse_error *error)
{
    if (slice_starts_with(text, slice_str(GROUP)))
        return canonicalize_group(text, field, buf, canonical, error);
    return starts_with(text, CERTIFIED) ? canonicalize_certified(text, own, field, buf, canonical, error)
                                        : canonicalize_name(text, own, field, buf, canonical, error);
}

lapse_result principal_canonicalize(char name[LIMIT_PRINCIPAL + 1], const struct local_domain_set *own,
                                    const char *field, struct lapse_error *error)
{
    char buf[LIMIT_PRINCIPAL];
    struct slice canonical;
    lapse_result result = principal_canonical(slice_str(name), local_domains_list(own), field, buf, &canonical, error);
    if (lapse_is_ok(result))
        CHECK(slice_to_cstr(canonical, name, LIMIT_PRINCIPAL + 1));
    return result;
}

/* --- Domains ------------------------------------------------------------------------------------------------------ */

struct slice principal_trust_domain(struct slice name)
{
    struct slice rest = starts_with(name, SCHEME) ? slice_skip(name, strlen(SCHEME)) : (struct slice){0};
    return slice_of(rest.data, slice_find(rest, '/'));
}

lapse_result domain_validate(struct slice domain, struct lapse_error *error)
{
    bool is_valid = domain.len > 0 && domain.len <= LIMIT_DOMAIN;
    for (size_t i = 0; is_valid && i < domain.len; i++) {
        uint8_t c = domain.data[i], before = i == 0 ? '.' : domain.data[i - 1];
        bool letter = (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '_';
        is_valid = letter || (c == '-' && before != '.') || (c == '.' && before != '.' && i + 1 < domain.len);
    }
    return is_valid ? lapse_ok()
                    : lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                                 "domain must be a DNS name in lower case, such as corp.example, of at most %d bytes",
                                 LIMIT_DOMAIN);
}

bool local_domains_restore(struct local_domain_set *domains, struct slice list, uint64_t revision)
{
    struct slice rest = list, one, last = {0};
    uint32_t n = 0;
    bool is_valid = list.len <= sizeof domains->text && (list.len == 0 || revision > 0) &&
                    (list.len == 0 || list.data[list.len - 1] != ' ');
    while (is_valid && scope_next(&rest, &one)) {
        is_valid =
            ++n <= LIMIT_LOCAL_DOMAINS && lapse_is_ok(domain_validate(one, NULL)) && slice_compare(last, one) < 0;
        last = one;
    }
    if (is_valid && list.len > 0)
        memcpy(domains->text, list.data, list.len);
    domains->len = is_valid ? list.len : 0;
    domains->revision = revision;
    return is_valid;
}
