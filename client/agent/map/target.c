#include "client/agent/map/target.h"

#include "base/check.h"
#include "client/agent/limits.h"

/* Ambiguous characters in a decoded path. They start parameters, are a slash on Windows, or terminate a path. */
#define AMBIGUOUS_CHARACTERS ";\\#?"

/* Characters that some systems convert to different characters, through Windows' "best fit" or Unicode's compatibility
 * forms. */
static const struct lookalike {
    const char *text, *read_as;
} lookalikes[] = {
    {" ", ""},                                          /* Windows drops a space at the end of a name. */
    {"\u2024", "."},                                    /* one dot leader */
    {"\u2025", ".."}, {"\uFE52", "."},                  /* small full stop */
    {"\uFF0E", "."},                                    /* fullwidth full stop */
    {"\u2044", "/"},                                    /* fraction slash */
    {"\u2215", "/"},                                    /* division slash */
    {"\uFF0F", "/"},                                    /* fullwidth solidus */
    {"\u2216", "/"},                                    /* set minus, and further backslashes */
    {"\uFE68", "/"},  {"\uFF3C", "/"}, {"\u00A5", "/"}, /* yen and won: a backslash in Japanese and Korean code pages */
    {"\u20A9", "/"},
};

bool agent_percent_decode(struct slice text, bool form, char *out, size_t size, size_t *len)
{
    size_t n = 0;
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        if (n == size)
            return false;
        if (c == '%') {
            int high = i + 2 < text.len ? hex_digit_value(text.data[i + 1]) : -1;
            int low = i + 2 < text.len ? hex_digit_value(text.data[i + 2]) : -1;
            if (high < 0 || low < 0)
                return false;
            c = (uint8_t)(high << 4 | low);
            i += 2;
        } else if (form && c == '+') {
            c = ' ';
        }
        out[n++] = (char)c;
    }
    *len = n;
    return true;
}

/* Some software treats an encoded slash as a separator, and other software as part of a name. */
static bool has_encoded_slash(struct slice text)
{
    for (size_t i = 0; i + 2 < text.len; i++)
        if (text.data[i] == '%' && text.data[i + 1] == '2' && (text.data[i + 2] | 0x20) == 'f')
            return true;
    return false;
}

/* Returns the lookalike at the start of `rest`, or NULL. `rest` must not be empty. */
static const struct lookalike *lookalike_at(struct slice rest)
{
    if (rest.data[0] != ' ' && rest.data[0] < 0x80)
        return NULL;
    for (size_t i = 0; i < ARRAY_LEN(lookalikes); i++)
        if (rest.len >= strlen(lookalikes[i].text) &&
            memcmp(rest.data, lookalikes[i].text, strlen(lookalikes[i].text)) == 0)
            return &lookalikes[i];
    return NULL;
}

/* Percent-decodes `path` until no escape remains, and leaves malformed escapes unchanged. `out` needs `path.len` bytes.
 * A segment that is "." or ".." after any number of decodings is also one in the result. */
static struct slice decode_repeatedly(struct slice path, uint8_t *out)
{
    size_t n = 0;
    for (size_t i = 0; i < path.len; i++) {
        out[n++] = path.data[i];
        for (; n >= 3 && out[n - 3] == '%' && hex_digit_value(out[n - 2]) >= 0 && hex_digit_value(out[n - 1]) >= 0;
             n -= 2)
            out[n - 3] = (uint8_t)(hex_digit_value(out[n - 2]) << 4 | hex_digit_value(out[n - 1]));
    }
    return slice_of(out, n);
}

/* Returns true if the path has an encoding that some servers convert to any ASCII character: IIS's %u002e, or an
 * overlong UTF-8 sequence. */
static bool has_nonstandard_encoding(struct slice path)
{
    for (size_t i = 0; i + 1 < path.len; i++) {
        const uint8_t c = path.data[i], next = path.data[i + 1];
        if (c == 0xC0 || c == 0xC1 || ((c == 0xE0 || c == 0xF0 || c == 0xF8 || c == 0xFC) && (next & 0xFE) == 0x80))
            return true;
        if (c == '%' && (next | 0x20) == 'u' && i + 3 < path.len && hex_digit_value(path.data[i + 2]) >= 0 &&
            hex_digit_value(path.data[i + 3]) >= 0)
            return true;
    }
    return false;
}

/* Returns true if some system could find a "." or ".." segment in the path. Lookalikes are converted, and ambiguous
 * characters and control characters count as separators. "a b" is allowed, but ".. " and "..;x" are not. */
static bool has_dot_segment(struct slice path)
{
    size_t n_dots = 0, n_others = 0; /* The characters of the current segment. */
    for (size_t i = 0; i < path.len;) {
        const struct lookalike *found = lookalike_at(slice_of(path.data + i, path.len - i));
        const struct slice as = found == NULL ? slice_of(path.data + i, 1) : slice_str(found->read_as);
        i += found == NULL ? 1 : strlen(found->text);
        if (as.len == 0)
            continue;
        if (as.data[0] == '.')
            n_dots += as.len;
        else if (as.data[0] >= ' ' && strchr("/" AMBIGUOUS_CHARACTERS, as.data[0]) == NULL)
            n_others++;
        else if (n_others == 0 && (n_dots == 1 || n_dots == 2))
            return true;
        else
            n_dots = n_others = 0;
    }
    return n_others == 0 && (n_dots == 1 || n_dots == 2);
}

/* Detects double encoding. "100%.pdf" is a valid name, but "%2e" would become a dot if it were decoded again. */
static bool has_second_escape(struct slice path)
{
    for (size_t i = 0; i + 1 < path.len; i++) {
        uint8_t next = path.data[i + 1] | 0x20;
        if (path.data[i] == '%' && ((next >= 'a' && next <= 'z') || hex_digit_value(next) >= 0))
            return true;
    }
    return false;
}

static const char *find_ambiguous_segment(struct slice path)
{
    while (path.len > 0) {
        const struct slice segment = slice_cut(&path, '/');
        if (segment.len == 0)
            return "the path has an empty segment";
        if (segment.data[0] == ' ' || segment.data[segment.len - 1] == ' ')
            return "the path has a segment that starts or ends with a space";
    }
    return NULL;
}

/* Returns the reason why servers could interpret the path differently, or NULL. `path` is `raw` after decoding. */
static const char *find_ambiguity(struct slice raw, struct slice path)
{
    if (has_encoded_slash(raw))
        return "the path has an encoded slash";
    for (size_t i = 0; i < path.len; i++)
        if (strchr(AMBIGUOUS_CHARACTERS, path.data[i]) != NULL)
            return "the path contains one of the characters " AMBIGUOUS_CHARACTERS;
    if (has_second_escape(path))
        return "the path has an encoded percent sign before a letter or digit";
    return find_ambiguous_segment(path);
}

static const char *parse_path(struct slice raw, struct agent_target *out)
{
    uint8_t buffer[LIMIT_AGENT_PATH];
    if (memchr(raw.data, '#', raw.len) != NULL)
        return "the path has a fragment";
    if (!agent_percent_decode(raw, false, out->path, LIMIT_AGENT_PATH, &out->path_len))
        return "the path is too long, or has a percent sign without two hexadecimal digits";
    const struct slice path = slice_of(out->path, out->path_len), decoded = decode_repeatedly(path, buffer);
    if (!slice_is_text(path, false) || has_nonstandard_encoding(decoded))
        return "the path has a control character, or is not UTF-8";
    if (has_dot_segment(decoded))
        return "the path has a segment that some systems interpret as \".\" or \"..\"";
    out->ambiguity = find_ambiguity(raw, path);
    out->resembles_host = decoded.len > 0 && (decoded.data[0] == '/' || decoded.data[0] == '\\');
    return NULL;
}

const char *agent_target_parse(struct slice target, struct agent_target *out)
{
    if (target.len == 0)
        return "the proxy did not pass the original request URI";
    if (target.data[0] != '/')
        return "the request URI does not begin with a slash";
    out->query = slice_of(target.data + 1, target.len - 1);
    const char *fault = parse_path(slice_cut(&out->query, '?'), out);
    if (fault != NULL)
        return fault;
    if (out->path_len > 0 && out->path[out->path_len - 1] == '/')
        out->path_len--;
    out->path[out->path_len] = '\0';
    return NULL;
}

struct slice agent_target_segment(const struct agent_target *target, uint32_t n)
{
    struct slice rest = slice_of(target->path, target->path_len);
    while (rest.len > 0) {
        const struct slice segment = slice_cut(&rest, '/');
        if (--n == 0)
            return segment;
    }
    return slice_of(NULL, 0);
}

/* Returns true if a parameter's decoded name equals `name`. A long or malformed name does not match. */
static bool name_equals(struct slice encoded, struct slice name)
{
    char decoded[128];
    size_t len = 0;
    return agent_percent_decode(encoded, true, decoded, sizeof decoded, &len) &&
           slice_equal(slice_of(decoded, len), name);
}

/* Consumes and decodes one character. Returns -1 at the end. */
static int next_character(struct slice *encoded)
{
    size_t len = encoded->len > 2 && encoded->data[0] == '%' ? 3 : 1;
    char decoded = 0;
    if (encoded->len == 0)
        return -1;
    if (!agent_percent_decode(slice_of(encoded->data, len), true, &decoded, 1, &(size_t){0}))
        decoded = (char)encoded->data[0];
    *encoded = slice_of(encoded->data + len, encoded->len - len);
    return (uint8_t)decoded;
}

static int fold_character(int c)
{
    return c >= 'A' && c <= 'Z' ? c | 0x20 : c == '.' || c == ' ' || c == '[' ? '_' : c;
}

/* Returns true if some applications would treat the parameter `encoded` as the parameter `name`, so that it could
 * override the checked value. PHP reads " team", "team[]" and "team%00x" as "team", and "a.b" as "a_b". Other
 * applications ignore case. */
static bool name_resembles(struct slice encoded, struct slice name)
{
    int c = next_character(&encoded);
    while (c == ' ')
        c = next_character(&encoded);
    for (size_t i = 0; i < name.len; i++, c = next_character(&encoded))
        if (fold_character(c) != fold_character(name.data[i]))
            return false;
    return c == -1 || c == '[' || c == '\0';
}

enum agent_query_found agent_target_query(const struct agent_target *target, struct slice name, char *out, size_t size,
                                          size_t *len)
{
    struct slice query = target->query, found = {NULL, 0};
    size_t n = 0, n_alike = 0;
    if (query.len > 0 && memchr(query.data, ';', query.len) != NULL)
        return AGENT_QUERY_AMBIGUOUS;
    while (query.len > 0) {
        struct slice value = slice_cut(&query, '&');
        const struct slice key = slice_cut(&value, '=');
        n_alike += name_resembles(key, name);
        if (!name_equals(key, name))
            continue;
        found = value;
        n++;
    }
    if (n == 0)
        return AGENT_QUERY_NONE;
    bool clear = n == 1 && n_alike == 1 && agent_percent_decode(found, true, out, size - 1, len);
    if (clear)
        out[*len] = '\0';
    return clear ? AGENT_QUERY_ONE : AGENT_QUERY_AMBIGUOUS;
}
