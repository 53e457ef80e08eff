#include "client/integrations/proxy/pg_conninfo.h"

#include <ctype.h>
#include <stdlib.h>
#include <strings.h>

#include "base/check.h"

#define BLANKS " \t\n\r\f\v"
#define KEYWORD_SIZE 32 /* Exceeds the length of each secret's keyword. */

struct search {
    struct slice text;
    pg_conninfo_cb each;
    void *arg;
};

bool pg_conninfo_is_secret(struct slice keyword)
{
    static const char *const secrets[] = {"password", "sslpassword", "oauth_client_secret", "scram_client_key",
                                          "scram_server_key"};
    for (size_t i = 0; i < ARRAY_LEN(secrets); i++)
        if (strlen(secrets[i]) == keyword.len && strncasecmp(secrets[i], (const char *)keyword.data, keyword.len) == 0)
            return true;
    return false;
}

static bool is_one_of(struct slice text, size_t i, const char *set)
{
    return i < text.len && text.data[i] != '\0' && strchr(set, text.data[i]) != NULL;
}

/* Returns the position of the first byte from `i` on that is in `set`, or the length of the text. */
static size_t find_one_of(struct slice text, size_t i, const char *set)
{
    while (i < text.len && !is_one_of(text, i, set))
        i++;
    return i;
}

static size_t skip_blanks(struct slice text, size_t i)
{
    while (is_one_of(text, i, BLANKS))
        i++;
    return i;
}

static void report_range(const struct search *search, size_t begin, size_t end)
{
    if (begin < end)
        search->each(search->arg, begin, end);
}

/* --- KEYWORD=VALUE ------------------------------------------------------------------------------------------------ */

/* Reads the value at `i`, and returns the position after it. */
static size_t read_value(const struct search *search, size_t i, bool is_secret)
{
    const struct slice text = search->text;
    const bool is_quoted = is_one_of(text, i, "'");
    const size_t begin = i + is_quoted;
    for (i = begin; i < text.len && !is_one_of(text, i, is_quoted ? "'" : BLANKS);)
        i += text.data[i] == '\\' && i + 1 < text.len ? 2 : 1;
    if (is_secret)
        report_range(search, begin, i);
    return i + (is_quoted && i < text.len);
}

/* Skips later words without a value, because the log also records the statement of a mistyped string. */
static bool search_pairs(const struct search *search, size_t first)
{
    const struct slice text = search->text;
    for (size_t i = first; i < text.len; i = skip_blanks(text, i)) {
        const size_t begin = i;
        while (i < text.len && (isalnum(text.data[i]) || text.data[i] == '_'))
            i++;
        const size_t sign = skip_blanks(text, i);
        if (i > begin && is_one_of(text, sign, "="))
            i = read_value(search, skip_blanks(text, sign + 1),
                           pg_conninfo_is_secret(slice_of(text.data + begin, i - begin)));
        else if (begin == first)
            return false;
        else
            i = find_one_of(text, i, BLANKS);
    }
    return first < text.len;
}

/* --- URIs --------------------------------------------------------------------------------------------------------- */

/* A parameter's name can be percent-encoded. */
static bool is_secret_parameter(struct slice text, size_t i, size_t end)
{
    uint8_t name[KEYWORD_SIZE];
    size_t n = 0;
    for (; i < end && n < sizeof name; i++, n++) {
        name[n] = text.data[i];
        if (name[n] == '%' && i + 2 < end) {
            const char digits[] = {(char)text.data[i + 1], (char)text.data[i + 2], '\0'};
            name[n] = (uint8_t)strtoul(digits, NULL, 16);
            i += 2;
        }
    }
    return pg_conninfo_is_secret(slice_of(name, n));
}

/* Returns true if a URI's authority, which starts at `i`, can only be hosts with ports. */
static bool has_only_hosts(struct slice text, size_t i)
{
    i = find_one_of(text, i, ":[?");
    if (!is_one_of(text, i, ":"))
        return true;
    for (i++; is_one_of(text, i, "0123456789");)
        i++;
    return i == text.len || is_one_of(text, i, ",?");
}

/* `i` is the position after "://". Like libpq, it takes the text before an @ that precedes all slashes as the user and
 * the password. A truncated URI may have lost its @. A password may contain an @ by mistake, so the last one counts. */
static void search_uri(const struct search *search, size_t i)
{
    const struct slice text = search->text;
    size_t end = find_one_of(text, i, "@/");
    if (is_one_of(text, end, "@") || (end == text.len && !has_only_hosts(text, i))) {
        for (size_t next = end; is_one_of(text, next, "@"); next = find_one_of(text, next + 1, "@/?"))
            end = next;
        report_range(search, find_one_of(text, i, ":") + 1, end);
        i = end;
    }
    for (i = find_one_of(text, i, "?"); i < text.len; i = end) {
        const size_t sign = find_one_of(text, i + 1, "=&");
        end = find_one_of(text, sign, "&");
        if (is_secret_parameter(text, i + 1, sign))
            report_range(search, sign + 1, end);
    }
}

bool pg_conninfo_find_passwords(struct slice text, pg_conninfo_cb each, void *arg)
{
    static const char *const schemes[] = {"postgresql://", "postgres://"};
    const struct search search = {text, each, arg};
    const size_t first = skip_blanks(text, 0);
    for (size_t i = 0; i < ARRAY_LEN(schemes) && first < text.len; i++)
        if (slice_starts_with(slice_of(text.data + first, text.len - first), slice_str(schemes[i]))) {
            search_uri(&search, first + strlen(schemes[i]));
            return true;
        }
    return search_pairs(&search, first);
}
