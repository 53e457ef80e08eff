#include "client/audit/auditor/audit_event.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/base64.h"
#include "base/check.h"
#include "client/lib/api.h"
#include "proto/api/json.h"
#include "proto/api/schema_index.h"

json_t *audit_event_json(struct slice event, bool *newer, struct lapse_error *error)
{
    json_t *json = json_value_of_message("lapse.v1.Event", event, newer);
    if (json == NULL)
        (void)lapse_fail(error, LAPSE_DATA_LOSS, "the record does not contain a valid event");
    return json;
}

int audit_event_type(const char *name)
{
    const struct schema_enum *types = schema_find_enum(slice_str("lapse.v1.EventType"));
    CHECK(types != NULL);
    for (size_t i = 0; i < types->n_values; i++) {
        struct slice full = types->values[i].name;
        if (slice_equal(full, slice_str(name)) ||
            slice_equal(slice_of(full.data + types->prefix, full.len - types->prefix), slice_str(name)))
            return types->values[i].number;
    }
    return 0;
}

const char *audit_describe_membership(const json_t *event, char out[AUDIT_MEMBERSHIP_SIZE])
{
    const char *previous = audit_text(event, "membership.previous_address");
    (void)snprintf(out, AUDIT_MEMBERSHIP_SIZE, "node %" PRId64 " %s at %s%s%s",
                   audit_number(event, "membership.node_id"), audit_word(event, "membership.action"),
                   audit_text(event, "membership.address"), *previous != '\0' ? ", previously " : "", previous);
    return out;
}

json_t *audit_truncated_text(const char *text)
{
    size_t len = strlen(text);
    json_t *json = json_stringn(text, len);
    for (int dropped = 1; json == NULL && dropped < 4 && len > 0; dropped++)
        json = json_stringn(text, --len);
    return json != NULL ? json : json_string("\xEF\xBF\xBD");
}

/* --- Members ------------------------------------------------------------------------------------------------------ */

json_t *audit_member(const json_t *object, const char *path)
{
    const json_t *at = object;
    while (at != NULL) {
        size_t len = strcspn(path, ".");
        at = json_object_getn(at, path, len);
        if (path[len] == '\0')
            break;
        path += len + 1;
    }
    return (json_t *)(uintptr_t)at;
}

const char *audit_text(const json_t *object, const char *path)
{
    const char *text = json_string_value(audit_member(object, path));
    return text == NULL ? "" : text;
}

bool audit_equals(const json_t *object, const char *path, const char *expected)
{
    return strcmp(audit_text(object, path), expected) == 0;
}

int64_t audit_value(const json_t *number)
{
    return json_is_string(number) ? strtoll(json_string_value(number), NULL, 10) : json_integer_value(number);
}

int64_t audit_number(const json_t *object, const char *path)
{
    return audit_value(audit_member(object, path));
}

int64_t audit_moment(const json_t *event)
{
    const char *type = audit_text(event, "type");
    bool by_time = strcmp(type, "EVENT_EXPIRED") == 0 || strcmp(type, "EVENT_TIMED_OUT") == 0;
    return audit_number(event, by_time ? "grant.ended_ms" : "time_ms");
}

const char *audit_word(const json_t *object, const char *path)
{
    return schema_short_name(audit_text(object, path));
}

bool audit_contains(const json_t *array, const char *text)
{
    size_t i;
    json_t *item;
    json_array_foreach (array, i, item)
        if (json_is_string(item) && strcmp(json_string_value(item), text) == 0)
            return true;
    return false;
}

json_t *audit_values(json_t *object)
{
    json_t *array = json_array(), *value;
    const char *key;
    json_object_foreach (object, key, value)
        json_array_append(array, value);
    return array;
}

json_t *audit_sort(json_t *array, int (*compare)(const void *, const void *))
{
    const size_t n = json_array_size(array);
    json_t **all = mem_calloc(n + 1, sizeof *all);
    for (size_t i = 0; i < n; i++)
        all[i] = json_incref(json_array_get(array, i));
    qsort(all, n, sizeof *all, compare);
    for (size_t i = 0; i < n; i++)
        json_array_set_new(array, i, all[i]);
    free(all);
    return array;
}

char *audit_join(const json_t *array, const char *between)
{
    char *text = NULL;
    size_t i, size;
    json_t *item;
    FILE *out = open_memstream(&text, &size);
    CHECK(out != NULL);
    json_array_foreach (array, i, item) {
        const char *word = json_string_value(item);
        fprintf(out, "%s%s", i == 0 ? "" : between, word == NULL ? "" : word);
    }
    CHECK(fclose(out) == 0);
    return text;
}

const char *audit_hex(const json_t *object, const char *path, char out[AUDIT_HEX_SIZE])
{
    const struct slice text = slice_str(audit_text(object, path));
    uint8_t bytes[LAPSE_AUDIT_HASH_BYTES + 2];
    size_t len;
    *out = '\0';
    if (text.len < BASE64_SIZE(LAPSE_AUDIT_HASH_BYTES) && base64_decode(text, bytes, &len) &&
        len <= LAPSE_AUDIT_HASH_BYTES)
        slice_to_hex(slice_of(bytes, len), out);
    return out;
}

json_t *audit_base64(struct lapse_bytes bytes)
{
    char *text = base64_encode_new(slice_of(bytes.data, bytes.len));
    json_t *json = json_string(text);
    free(text);
    return json;
}

/* --- Formatting --------------------------------------------------------------------------------------------------- */

struct audit_map_key audit_map_key_of(int64_t number)
{
    struct audit_map_key key;
    snprintf(key.text, sizeof key.text, "%" PRId64, number);
    return key;
}

const char *audit_clock(int64_t unix_ms, char out[AUDIT_CLOCK_SIZE])
{
    if (unix_ms != AUDIT_BOOTSTRAP_TIME_MS)
        return value_format_moment(unix_ms, true, out);
    snprintf(out, AUDIT_CLOCK_SIZE, "(bootstrap)");
    return out;
}

const char *audit_period(int64_t from_ms, int64_t to_ms, char out[AUDIT_PERIOD_SIZE])
{
    char from[AUDIT_CLOCK_SIZE], to[AUDIT_CLOCK_SIZE];
    if (from_ms == 0)
        snprintf(out, AUDIT_PERIOD_SIZE, "until %s", audit_clock(to_ms, to));
    else
        snprintf(out, AUDIT_PERIOD_SIZE, "%s to %s", audit_clock(from_ms, from), audit_clock(to_ms, to));
    return out;
}

const char *audit_duration(int64_t ms, char out[AUDIT_CLOCK_SIZE])
{
    int64_t s = ms / 1000, min = s / 60, h = min / 60, d = h / 24;
    if (ms < 1000)
        snprintf(out, AUDIT_CLOCK_SIZE, "%" PRId64 " ms", ms);
    else if (s < 10)
        snprintf(out, AUDIT_CLOCK_SIZE, "%" PRId64 ".%" PRId64 " s", s, ms % 1000 / 100);
    else if (s < 60)
        snprintf(out, AUDIT_CLOCK_SIZE, "%" PRId64 " s", s);
    else if (min < 60)
        snprintf(out, AUDIT_CLOCK_SIZE, s % 60 == 0 ? "%" PRId64 " min" : "%" PRId64 " min %" PRId64 " s", min, s % 60);
    else if (h < 48)
        snprintf(out, AUDIT_CLOCK_SIZE, min % 60 == 0 ? "%" PRId64 " h" : "%" PRId64 " h %" PRId64 " min", h, min % 60);
    else
        snprintf(out, AUDIT_CLOCK_SIZE, h % 24 == 0 ? "%" PRId64 " d" : "%" PRId64 " d %" PRId64 " h", d, h % 24);
    return out;
}
