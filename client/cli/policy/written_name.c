#include "client/cli/policy/written_name.h"

#include "base/check.h"
#include "base/split.h"
#include "base/suggest.h"

#define GROUP "group:"
#define DISPLAYED_MAX 80

static bool starts_loosely_with(struct slice text, const char *prefix)
{
    return text.len >= strlen(prefix) && split_equal_loosely(slice_of(text.data, strlen(prefix)), slice_str(prefix));
}

static const char *const kinds[] = {"user:", GROUP, "spiffe:"};

static bool starts_with_kind(struct slice text)
{
    for (size_t i = 0; i < ARRAY_LEN(kinds); i++)
        if (starts_loosely_with(text, kinds[i]))
            return true;
    return false;
}

/* Returns true for a kind such as "users:" or "SPIFFE:". Of the three kinds, only "user:" may have any letter case. */
static bool has_misspelt_kind(struct slice name)
{
    char kind[sizeof "spiffes:"] = "";
    struct suggestion suggestion = {.typed = kind};
    const size_t len = slice_find(name, ':') + 1;
    if (len > name.len || len >= sizeof kind || starts_loosely_with(name, "user:"))
        return false;
    for (size_t i = 0; i < len; i++)
        kind[i] = (char)split_fold_case(name.data[i]);
    for (size_t i = 0; i < ARRAY_LEN(kinds); i++)
        suggest_offer(&suggestion, kinds[i]);
    return suggestion.distance <= 1 && !slice_starts_with(name, slice_str(suggestion.name));
}

/* An apostrophe can be part of a name, so only its position at the start makes it a quote. */
static bool has_quotes(struct slice name)
{
    static const char *const quotes[] = {"\u201C", "\u201D", "\u201E"};
    for (size_t i = 0; i < ARRAY_LEN(quotes) && name.len > 0; i++)
        if (memmem(name.data, name.len, quotes[i], strlen(quotes[i])) != NULL)
            return true;
    return split_starts_with_quote(name);
}

static bool is_list(struct slice name)
{
    const bool is_group = slice_starts_with(name, slice_str(GROUP));
    for (size_t i = 0; i < name.len; i++) {
        const struct slice rest = slice_skip(name, i + 1);
        const bool is_separator = name.data[i] == ',' || name.data[i] == ';';
        /* The name of a group can be a URN or a path, in which "group:" follows a colon or a slash. */
        const bool can_precede_kind = is_separator || name.data[i] == ' ' || name.data[i] == '|' ||
                                      (!is_group && (name.data[i] == '/' || name.data[i] >= 0x80));
        if ((is_separator && (!is_group || rest.len == 0)) || (can_precede_kind && starts_with_kind(rest)))
            return true;
    }
    return false;
}

lapse_result written_name_check(struct slice name, struct lapse_error *error)
{
    const char *problem = NULL;
    if (starts_loosely_with(name, GROUP) && !slice_starts_with(name, slice_str(GROUP)))
        problem = "is not a group; write \"" GROUP "\" in lower case";
    else if (has_quotes(name))
        problem = "contains its quotes; remove them, or use straight quotes";
    else if (is_list(name))
        problem = "is read as one name, which no principal has; write each name as an item of its own";
    else if (has_misspelt_kind(name))
        problem = "has a misspelt kind, so it matches no principal; write \"user:\", \"" GROUP "\" or \"spiffe:\"";
    if (problem == NULL)
        return lapse_ok();
    const bool is_displayed = name.len <= DISPLAYED_MAX && slice_is_text(name, false);
    const struct slice displayed = is_displayed ? name : slice_str("...");
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "\"%.*s\" %s", (int)displayed.len, (const char *)displayed.data,
                      problem);
}
