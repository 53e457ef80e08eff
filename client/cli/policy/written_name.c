#include "client/cli/policy/written_name.h"

#include "base/check.h"
#include "base/split.h"

#define GROUP "group:"
#define DISPLAYED_MAX 80

static bool starts_loosely_with(struct slice text, const char *prefix)
{
    return text.len >= strlen(prefix) && split_equal_loosely(slice_of(text.data, strlen(prefix)), slice_str(prefix));
}

static bool starts_with_kind(struct slice text)
{
    static const char *const kinds[] = {"user:", GROUP, "spiffe:"};
    for (size_t i = 0; i < ARRAY_LEN(kinds); i++)
        if (starts_loosely_with(text, kinds[i]))
            return true;
    return false;
}

static bool is_list(struct slice name)
{
    const bool is_group = slice_starts_with(name, slice_str(GROUP));
    for (size_t i = 0; i < name.len; i++) {
        const struct slice rest = slice_skip(name, i + 1);
        const bool is_separator = name.data[i] == ',' || name.data[i] == ';';
        if ((is_separator && (!is_group || rest.len == 0)) ||
            ((is_separator || name.data[i] == ' ') && starts_with_kind(rest)))
            return true;
    }
    return false;
}

lapse_result written_name_check(struct slice name, struct lapse_error *error)
{
    const char *problem = NULL;
    if (starts_loosely_with(name, GROUP) && !slice_starts_with(name, slice_str(GROUP)))
        problem = "is not a group; write \"" GROUP "\" in lower case";
    else if (is_list(name))
        problem = "is read as one name, which no principal has; write each name as an item of its own";
    else if (split_starts_with_quote(name))
        problem = "contains its quotes; remove them, or use straight quotes";
    if (problem == NULL)
        return lapse_ok();
    const bool is_displayed = name.len <= DISPLAYED_MAX && slice_is_text(name, false);
    const struct slice displayed = is_displayed ? name : slice_str("...");
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "\"%.*s\" %s", (int)displayed.len, (const char *)displayed.data,
                      problem);
}
