/* A misread ID locks its user out, because the move removes the old account. An ambiguous row is thus rejected. */
#include "client/cli/account_ids.h"

#include <fnmatch.h>

#include "base/check.h"
#include "base/limits.h"
#include "base/line_file.h"
#include "base/split.h"
#include "base/text.h"

#define ID_SIZE (LIMIT_PRINCIPAL + 1)
#define EXPECTED "expected OLD-ID,NEW-ID"

struct rows {
    json_t *new_ids, *old_ids; /* Each maps the IDs of the other column to those of its own. */
};

/* Removes the next column from `row`. Only double quotes can enclose an ID that contains a separator or a space. */
static lapse_result parse_column(struct slice *row, char id[ID_SIZE], struct lapse_error *error)
{
    struct slice text, after = {0};
    *row = split_trim(*row);
    const bool is_quoted = slice_starts_with(*row, slice_str("\""));
    if (is_quoted) {
        *row = slice_skip(*row, 1);
        if (slice_find(*row, '"') == row->len)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the closing quote is missing; " EXPECTED);
        text = split_trim(slice_cut(row, '"'));
        after = split_trim(slice_cut(row, ','));
    } else {
        text = split_trim(slice_cut(row, ','));
    }
    const bool has_separator = text_has_space(text) || slice_find(text, ';') < text.len;
    if (text.len == 0 || after.len > 0 || (!is_quoted && (has_separator || split_starts_with_quote(text))))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          EXPECTED "; put double quotes around an ID that contains a space, comma or semicolon");
    if (!slice_to_cstr(text, id, ID_SIZE))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "an ID is longer than %d bytes; " EXPECTED, LIMIT_PRINCIPAL);
    if (fnmatch("[0-9]*[Ee]+[0-9][0-9]", id, 0) == 0 && slice_has_only(text, "0123456789.,Ee+"))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "a spreadsheet has rounded the ID %s; import the column as text, and export it again", id);
    return lapse_ok();
}

static lapse_result add_mapping(json_t *map, const char *from, const char *to, struct lapse_error *error)
{
    const char *earlier = json_string_value(json_object_get(map, from));
    if (earlier != NULL && strcmp(earlier, to) != 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "an earlier row pairs %.80s with %.80s; remove one of the two rows", from, earlier);
    CHECK(json_object_set_new(map, from, json_string(to)) == 0); /* line_file_read passes only UTF-8. */
    return lapse_ok();
}

static lapse_result parse_row(void *arg, struct slice row, unsigned number, struct lapse_error *error)
{
    const struct rows *rows = arg;
    char old_id[ID_SIZE], new_id[ID_SIZE];
    (void)number;
    if (slice_has_only(row, ", \t"))
        return lapse_ok(); /* A spreadsheet saves an empty row as commas. */
    lapse_result result = parse_column(&row, old_id, error);
    if (lapse_is_ok(result))
        result = parse_column(&row, new_id, error);
    if (lapse_is_ok(result) && !slice_has_only(row, ", \t"))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the row has more than two columns; " EXPECTED);
    if (lapse_is_ok(result))
        result = add_mapping(rows->new_ids, old_id, new_id, error);
    return lapse_is_ok(result) ? add_mapping(rows->old_ids, new_id, old_id, error) : result;
}

lapse_result account_ids_read(const char *path, json_t **ids, struct lapse_error *error)
{
    struct rows rows = {json_object(), json_object()};
    const lapse_result result = line_file_read(path, parse_row, &rows, LAPSE_INVALID_ARGUMENT, error);
    if (lapse_is_ok(result))
        *ids = json_incref(rows.new_ids);
    json_decref(rows.new_ids);
    json_decref(rows.old_ids);
    return result;
}
