#include "base/time_parse.h"

#include <ctype.h>
#include <string.h>
#include <time.h>

#define TEN_YEARS_MS (3653LL * 24 * 3600 * 1000)

static const struct unit {
    const char *name;
    int64_t ms;
} units[] = {{"w", 604800000}, {"d", 86400000}, {"h", 3600000}, {"m", 60000}, {"s", 1000}, {"ms", 1}};
#define N_UNITS (sizeof units / sizeof units[0])

static bool read_digits(const char **at, int64_t *value)
{
    if (!isdigit((unsigned char)**at))
        return false;
    for (*value = 0; isdigit((unsigned char)**at); (*at)++) {
        *value = *value * 10 + (**at - '0');
        if (*value > TEN_YEARS_MS)
            return false;
    }
    return true;
}

/* Parses a unit and returns its index, or N_UNITS. Units must descend, so `from` is the first allowed index. */
static size_t read_unit(const char **at, size_t from)
{
    size_t len = strspn(*at, "wdhms");
    /* The unit is all letters up to the next digit, as in "1m500ms". */
    for (size_t i = from; i < N_UNITS; i++) {
        if (strlen(units[i].name) == len && strncmp(*at, units[i].name, len) == 0) {
            *at += len;
            return i;
        }
    }
    return N_UNITS;
}

bool time_parse_duration(const char *text, int64_t *ms)
{
    int64_t total = 0, value;
    size_t next = 0;
    const char *at = text;
    do {
        if (!read_digits(&at, &value))
            return false;
        size_t unit = read_unit(&at, next);
        if (unit == N_UNITS || value > TEN_YEARS_MS / units[unit].ms)
            return false;
        total += value * units[unit].ms;
        next = unit + 1;
    } while (*at != '\0');
    if (total <= 0 || total > TEN_YEARS_MS)
        return false;
    *ms = total;
    return true;
}

/* --- RFC 3339 ----------------------------------------------------------------------------------------------------- */

static bool read_fixed_digits(const char **at, int n, int low, int high, int *value)
{
    *value = 0;
    for (int i = 0; i < n; i++, (*at)++) {
        if (!isdigit((unsigned char)**at))
            return false;
        *value = *value * 10 + (**at - '0');
    }
    return *value >= low && *value <= high;
}

static bool skip_character(const char **at, char c)
{
    if (toupper((unsigned char)**at) != c)
        return false;
    (*at)++;
    return true;
}

static bool read_date_time(const char **at, struct tm *tm)
{
    bool ok = read_fixed_digits(at, 4, 1970, 9999, &tm->tm_year) && skip_character(at, '-') &&
              read_fixed_digits(at, 2, 1, 12, &tm->tm_mon) && skip_character(at, '-') &&
              read_fixed_digits(at, 2, 1, 31, &tm->tm_mday) && (skip_character(at, 'T') || skip_character(at, ' ')) &&
              read_fixed_digits(at, 2, 0, 23, &tm->tm_hour) && skip_character(at, ':') &&
              read_fixed_digits(at, 2, 0, 59, &tm->tm_min) && skip_character(at, ':') &&
              read_fixed_digits(at, 2, 0, 60, &tm->tm_sec);
    tm->tm_year -= 1900;
    tm->tm_mon -= 1;
    return ok;
}

static bool read_fraction(const char **at, int64_t *ms)
{
    int64_t scale = 100;
    *ms = 0;
    if (!skip_character(at, '.'))
        return true;
    if (!isdigit((unsigned char)**at))
        return false;
    for (; isdigit((unsigned char)**at); (*at)++, scale /= 10)
        *ms += (**at - '0') * scale;
    return true;
}

static bool read_offset(const char **at, int64_t *seconds)
{
    int hours, minutes, sign = **at == '-' ? -1 : 1;
    *seconds = 0;
    if (skip_character(at, 'Z'))
        return true;
    if (!skip_character(at, '+') && !skip_character(at, '-'))
        return false;
    if (!read_fixed_digits(at, 2, 0, 23, &hours) || !skip_character(at, ':') ||
        !read_fixed_digits(at, 2, 0, 59, &minutes))
        return false;
    *seconds = sign * (hours * 3600 + minutes * 60);
    return true;
}

static bool parse_rfc3339(const char *text, int64_t *unix_ms)
{
    struct tm tm = {0};
    int64_t ms, seconds;
    const char *at = text;
    if (!read_date_time(&at, &tm) || !read_fraction(&at, &ms) || !read_offset(&at, &seconds) ||
        (*at != '\0' && strncmp(at, " (", 2) != 0)) /* Ignore a trailing remark such as " (in 14m)". */
        return false;
    int day = tm.tm_mday;
    int64_t whole = timegm(&tm);
    if (tm.tm_mday != day) /* The date does not exist, such as February 31. */
        return false;
    *unix_ms = (whole - seconds) * 1000 + ms;
    return *unix_ms > 0;
}

bool time_parse_moment(const char *text, char sign, int64_t *time_ms)
{
    int64_t away_ms;
    if (parse_rfc3339(text, time_ms))
        return true;
    if (!time_parse_duration(text + (*text == sign), &away_ms))
        return false;
    *time_ms = -away_ms;
    return true;
}
