#include "client/lib/text/value.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/bytes.h"
#include "base/duration.h"

bool value_parse_hex(const char *text, uint8_t *bytes, size_t size)
{
    for (size_t i = 0; i < size; i++) {
        if (i > 0 && *text == ':')
            text++;
        const int high = hex_digit_value((uint8_t)text[0]), low = high < 0 ? -1 : hex_digit_value((uint8_t)text[1]);
        if (low < 0)
            return false;
        bytes[i] = (uint8_t)(high << 4 | low);
        text += 2;
    }
    return *text == '\0';
}

/* --- Formatting --------------------------------------------------------------------------------------------------- */

/* Writes the time with a precision of seconds, followed by `rest` and the time zone. */
static bool format_rfc3339(int64_t unix_ms, bool utc, const char *rest, char out[VALUE_TIME_SIZE])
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
    if (!format_rfc3339(unix_ms, utc, rest, out))
        snprintf(out, VALUE_TIME_SIZE, "-");
    return out;
}

void value_format_time(int64_t unix_ms, int64_t now_ms, char *out, size_t size)
{
    char when[VALUE_TIME_SIZE], away[32];
    if (!format_rfc3339(unix_ms, false, "", when)) {
        snprintf(out, size, "-");
        return;
    }
    duration_format(unix_ms > now_ms ? unix_ms - now_ms : now_ms - unix_ms, away, sizeof away);
    if (unix_ms > now_ms)
        snprintf(out, size, "%s (in %s)", when, away);
    else
        snprintf(out, size, "%s (%s ago)", when, away);
}
