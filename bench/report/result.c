#include "bench/report/result.h"

#include <math.h>
#include <stdio.h>
#include <string.h>

json_t *result_get(const json_t *json, const char *path)
{
    const size_t len = strcspn(path, ".");
    json_t *member = json_object_getn(json, path, len);
    if (path[len] == '.')
        return result_get(member, path + len + 1);
    return json_is_null(member) ? NULL : member;
}

double result_number(const json_t *json, const char *path)
{
    return json_number_value(result_get(json, path));
}

const char *result_string(const json_t *value)
{
    return json_is_string(value) ? json_string_value(value) : "";
}

const char *result_text(const json_t *json, const char *path)
{
    return result_string(result_get(json, path));
}

bool result_is(const json_t *json, const char *path, const char *text)
{
    return strcmp(result_text(json, path), text) == 0;
}

const char *result_main_stage(const json_t *row)
{
    return result_is(row, "system", "lapse") ? "enforced" : "first";
}

bool result_is_running_cluster(const json_t *result)
{
    return result_is(json_array_get(result_get(result, "rows"), 0), "profile", RESULT_RUNNING_CLUSTER);
}

bool result_has_distance(const json_t *row)
{
    return result_is(row, "profile", "production") || result_is(row, "profile", "capacity");
}

bool result_starts_group(const json_t *result, const json_t *row)
{
    const json_t *first;
    RESULT_FOREACH (result, "rows", first)
        if (result_is(first, "label", result_text(row, "label")))
            break;
    return first == row;
}

const char *result_format_count(double count, char out[RESULT_TEXT_SIZE])
{
    char digits[24], *at = out;
    const int n = snprintf(digits, sizeof digits, "%lld", llround(count));
    for (int i = 0; i < n; i++) {
        if (i > 0 && (n - i) % 3 == 0)
            *at++ = ',';
        *at++ = digits[i];
    }
    *at = '\0';
    return out;
}

const char *result_format_ms(double ms, char out[RESULT_TEXT_SIZE])
{
    if (ms >= 9.95)
        return result_format_count(ms, out);
    snprintf(out, RESULT_TEXT_SIZE, "%.1f", ms);
    return out;
}

const char *result_format_system(const json_t *row, char out[RESULT_TEXT_SIZE])
{
    if (result_is(row, "system", "lapse"))
        snprintf(out, RESULT_TEXT_SIZE, "Lapse, %s", result_text(row, "profile"));
    else
        snprintf(out, RESULT_TEXT_SIZE, "%s %s, %s", result_text(row, "system"), result_text(row, "version"),
                 result_text(row, "tuning"));
    return out;
}
