/* Tests of base64 and base64url. */
#include "base/base64.h"
#include "base/check.h"
#include "tests/unit/unit.h"

Test(base64, encodes_and_decodes_each_length_of_padding)
{
    static const struct {
        const char *bytes, *base64, *base64url;
    } cases[] = {{"", "", ""},
                 {"f", "Zg==", "Zg"},
                 {"fo", "Zm8=", "Zm8"},
                 {"foo", "Zm9v", "Zm9v"},
                 {"foob", "Zm9vYg==", "Zm9vYg"},
                 {"\xfb\xff", "+/8=", "-_8"}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const struct slice bytes = slice_str(cases[i].bytes);
        char text[BASE64_SIZE(4)];
        uint8_t decoded[6];
        size_t len;
        expect_eq(base64_encode(bytes, text), strlen(cases[i].base64));
        expect_str_eq(text, cases[i].base64);
        expect(base64_decode(slice_str(text), decoded, &len));
        expect(slice_equal(slice_of(decoded, len), bytes));
        expect_eq(base64url_encode(bytes, text), strlen(cases[i].base64url));
        expect_str_eq(text, cases[i].base64url);
    }
}

Test(base64, the_decoder_rejects_everything_but_the_canonical_form)
{
    static const char *const invalid[] = {
        "Zg",       "Zg=",      "Zh==",         "Zm9=",     "Z===", "====",     "Zm=v",   "Zg==Zm9v",
        "Z=9vZm9v", "    Zm9v", "Zm9v\r\n\r\n", "Zm 9vYg=", "-_8=", "Zm9v----", "Zm9\xf6"};
    uint8_t decoded[6];
    size_t len;
    for (size_t i = 0; i < ARRAY_LEN(invalid); i++)
        expect_not(base64_decode(slice_str(invalid[i]), decoded, &len), "%s", invalid[i]);
}

Test(base64, base64url_is_canonical_only_with_zero_trailing_bits)
{
    static const char alphabet[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    for (size_t value = 0; value < 64; value++) {
        const char text[] = {'A', 'A', 'A', alphabet[value]};
        expect(base64url_is_canonical(slice_of(text, 4)));
        expect_eq(base64url_is_canonical(slice_of(text + 1, 3)), value % 4 == 0);
        expect_eq(base64url_is_canonical(slice_of(text + 2, 2)), value % 16 == 0);
        expect(base64url_is_valid(slice_of(text + 2, 2)));
        expect_not(base64url_is_valid(slice_of(text + 3, 1)));
    }
    expect_not(base64url_is_valid(slice_str("Zg==")));
    expect_not(base64url_is_valid(slice_str("+/8")));
}

Test(base64, append_changes_nothing_at_the_limit_of_the_buffer)
{
    struct buf out;
    buf_init(&out, 8);
    expect(lapse_is_ok(base64_append(&out, slice_str("f"))) && lapse_is_ok(base64url_append(&out, slice_str(""))));
    expect_not(lapse_is_ok(base64_append(&out, slice_str("foob"))));
    expect_eq(out.len, 4);
    expect_str_eq((const char *)out.data, "Zg==");
    buf_free(&out);
}
