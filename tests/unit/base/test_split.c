/* Tests the trimming and splitting of typed text. */
#include "base/split.h"
#include "tests/unit/unit.h"

static bool trims_to(const char *text, const char *expected)
{
    return slice_equal(split_trim(slice_str(text)), slice_str(expected));
}

Test(split, trimming_removes_only_spaces_and_invisible_characters)
{
    expect(trims_to("\uFEFF \ta b\u00A0\u200B\r\n", "a b"));
    expect(trims_to(" \u00A0", ""));
    expect(trims_to(NULL, ""));
    expect(trims_to("voil\u00E0", "voil\u00E0")); /* Its last byte is also that of a no-break space. */
    expect(trims_to("\033a \xA0", "\033a \xA0"));
    expect(trims_to("\x80\x80", "\x80\x80"));
}

Test(split, a_list_keeps_its_empty_items)
{
    char joined[16] = "";
    for (struct slice rest = slice_str("a , ,b,"), item; split_next(&rest, ',', &item);)
        cstr_append(joined, sizeof joined, "<%.*s>", (int)item.len, (const char *)item.data);
    expect_str_eq(joined, "<a><><b><>");
}
