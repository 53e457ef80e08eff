#include "client/lib/text/value.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/duration.h"

#define TEN_YEARS_MS (3653LL * 24 * 3600 * 1000)

static const struct unit {
    const char *name;
    int64_t ms;
} units[] = {{"w", 604800000}, {"d", 86400000}, {"h", 3600000}, {"m", 60000}, {"s", 1000}, {"ms", 1}};
#define N_UNITS (sizeof units / sizeof units[0])

static bool digits(const char **at, int64_t *value)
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

/* Parses a unit, which must be smaller than the last one. `from`: the first allowed index. */
static size_t unit_at(const char **at, size_t from)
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

bool value_parse_duration(const char *text, int64_t *ms)
{
    int64_t total = 0, value;
    size_t next = 0;
    const char *at = text;
    do {
        if (!digits(&at, &value))
            return false;
        size_t unit = unit_at(&at, next);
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

/* ---- RFC 3339 */

static bool fixed_digits(const char **at, int n, int low, int high, int *value)
{
    *value = 0;
    for (int i = 0; i < n; i++, (*at)++) {
        if (!isdigit((unsigned char)**at))
            return false;
        *value = *value * 10 + (**at - '0');
    }
    return *value >= low && *value <= high;
}

static bool expect(const char **at, char c)
{
    if (toupper((unsigned char)**at) != c)
        return false;
    (*at)++;
    return true;
}

static bool date_time(const char **at, struct tm *tm)
{
    bool ok = fixed_digits(at, 4, 1970, 9999, &tm->tm_year) && expect(at, '-') &&
              fixed_digits(at, 2, 1, 12, &tm->tm_mon) && expect(at, '-') && fixed_digits(at, 2, 1, 31, &tm->tm_mday) &&
              (expect(at, 'T') || expect(at, ' ')) && fixed_digits(at, 2, 0, 23, &tm->tm_hour) && expect(at, ':') &&
              fixed_digits(at, 2, 0, 59, &tm->tm_min) && expect(at, ':') && fixed_digits(at, 2, 0, 60, &tm->tm_sec);
    tm->tm_year -= 1900;
    tm->tm_mon -= 1;
    return ok;
}

static bool fraction(const char **at, int64_t *ms)
{
    int64_t scale = 100;
    *ms = 0;
    if (!expect(at, '.'))
        return true;
    if (!isdigit((unsigned char)**at))
        return false;
    for (; isdigit((unsigned char)**at); (*at)++, scale /= 10)
        *ms += (**at - '0') * scale;
    return true;
}

static bool offset(const char **at, int64_t *seconds)
{
    int hours, minutes, sign = **at == '-' ? -1 : 1;
    *seconds = 0;
    if (expect(at, 'Z'))
        return true;
    if (!expect(at, '+') && !expect(at, '-'))
        return false;
    if (!fixed_digits(at, 2, 0, 23, &hours) || !expect(at, ':') || !fixed_digits(at, 2, 0, 59, &minutes))
        return false;
    *seconds = sign * (hours * 3600 + minutes * 60);
    return true;
}

static bool parse_rfc3339(const char *text, int64_t *unix_ms)
{
    struct tm tm = {0};
    int64_t ms, seconds;
    const char *at = text;
    if (!date_time(&at, &tm) || !fraction(&at, &ms) || !offset(&at, &seconds) ||
        (*at != '\0' && strncmp(at, " (", 2) != 0)) /* how far away it is */
        return false;
    int day = tm.tm_mday;
    int64_t whole = timegm(&tm);
    if (tm.tm_mday != day) /* the 31st of February */
        return false;
    *unix_ms = (whole - seconds) * 1000 + ms;
    return *unix_ms > 0;
}

bool value_parse_time(const char *text, char sign, int64_t *time_ms)
{
    int64_t away_ms;
    if (parse_rfc3339(text, time_ms))
        return true;
    if (!value_parse_duration(text + (*text == sign), &away_ms))
        return false;
    *time_ms = -away_ms;
    return true;
}

bool value_parse_hex(const char *text, uint8_t *bytes, size_t size)
{
    for (size_t i = 0; i < size; i++) {
        char pair[3] = {0};
        if (i > 0 && *text == ':')
            text++;
        if (!isxdigit((unsigned char)text[0]) || !isxdigit((unsigned char)text[1]))
            return false;
        memcpy(pair, text, 2);
        bytes[i] = (uint8_t)strtoul(pair, NULL, 16);
        text += 2;
    }
    return *text == '\0';
}

/* ---- For people */

/* Writes the time to the second, then `rest`, then the zone. */
static bool rfc3339(int64_t unix_ms, bool utc, const char *rest, char out[VALUE_TIME_SIZE])
{
    time_t seconds = (time_t)(unix_ms / 1000);
    struct tm tm;
    char moment[24], zone[8] = "Z";
    if (unix_ms <= 0 || (utc ? gmtime_r(&seconds, &tm) : localtime_r(&seconds, &tm)) == NULL)
        return false;
    long minutes = labs(tm.tm_gmtoff) / 60;
    if (!utc)
        snprintf(zone, sizeof zone, "%c%02ld:%02ld", tm.tm_gmtoff < 0 ? '-' : '+', minutes / 60 % 24, minutes % 60);
    strftime(moment, sizeof moment, "%Y-%m-%dT%H:%M:%S", &tm);
    snprintf(out, VALUE_TIME_SIZE, "%s%s%s", moment, rest, zone);
    return true;
}

const char *value_format_moment(int64_t unix_ms, bool utc, char out[VALUE_TIME_SIZE])
{
    char rest[8];
    snprintf(rest, sizeof rest, ".%03d", (int)(unix_ms % 1000));
    if (!rfc3339(unix_ms, utc, rest, out))
        snprintf(out, VALUE_TIME_SIZE, "-");
    return out;
}

void value_format_time(int64_t unix_ms, int64_t now_ms, char *out, size_t size)
{
    char when[VALUE_TIME_SIZE], away[32];
    if (!rfc3339(unix_ms, false, "", when)) {
        snprintf(out, size, "-");
        return;
    }
    duration_format(unix_ms > now_ms ? unix_ms - now_ms : now_ms - unix_ms, away, sizeof away);
    if (unix_ms > now_ms)
        snprintf(out, size, "%s (in %s)", when, away);
    else
        snprintf(out, size, "%s (%s ago)", when, away);
}
