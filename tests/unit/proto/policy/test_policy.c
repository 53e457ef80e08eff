/* Tests the patterns for principals and for strings. */
#include <stdio.h>

#include "base/limits.h"
#include "proto/policy/limits.h"
#include "tests/unit/proto/policy/policy_fixture.h"
#include "tests/unit/unit.h"

/* --- principals --------------------------------------------------------------------------------------------------- */

struct principal_case {
    const char *pattern, *principal;
    bool matches;
};

static void check_principals(const struct principal_case *cases, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        expect_eq(principal_matches(S(cases[i].pattern), S(cases[i].principal)), cases[i].matches, "%s, %s",
                  cases[i].pattern, cases[i].principal);
        expect_eq(principal_matches_any(S(cases[i].pattern), S(cases[i].principal)),
                  cases[i].matches || cases[i].pattern[0] == '\0', "%s, %s", cases[i].pattern, cases[i].principal);
    }
}

Test(policy, a_principal_is_matched_by_name_or_prefix)
{
    static const struct principal_case cases[] = {
        {"user:dev1", "user:dev1", true},        {"user:dev1", "user:dev10", false},
        {"host:dev1", "user:dev1", false},       {"user:dev1*", "user:dev10", true},
        {"user:dev1*", "user:dev1", true},       {"user:dev1*", "user:dev", false},
        {"user:*", "user:dev1", true},           {"spiffe://a/host/*", "spiffe://a/host/db1", true},
        {"spiffe://a/*", "spiffe://b/x", false}, {"spiffe://a/*", "spiffe://ab/x", false},
    };
    check_principals(cases, sizeof cases / sizeof cases[0]);
}

Test(policy, an_asterisk_matches_every_principal_and_an_empty_name_never_matches)
{
    static const struct principal_case cases[] = {
        {"*", "user:dev1", true}, {"*", "spiffe://x/host/a", true}, {"*", "", false},
        {"user:dev1", "", false}, {"", "user:dev1", false},
    };
    check_principals(cases, sizeof cases / sizeof cases[0]);
    expect_not(principal_matches_any(S(""), S("")));
}

Test(policy, any_of_several_patterns_is_enough)
{
    struct slice patterns = S("user:a host:* user:b*");
    expect(principal_matches_any(patterns, S("user:a")));
    expect(principal_matches_any(patterns, S("host:x")));
    expect(principal_matches_any(patterns, S("user:b2")));
    expect_not(principal_matches_any(patterns, S("user:a2")));
    expect_not(principal_matches_any(patterns, S("user:c")));
}

/* --- strings ------------------------------------------------------------------------------------------------------ */

Test(policy, text_patterns_match_the_whole_text)
{
    static const struct {
        const char *pattern, *text;
        bool matches;
    } cases[] = {
        {"", "anything", true},
        {"", "", true},
        {"abc", "abc", true},
        {"abc", "abcd", false},
        {"abc", "xabc", false},
        {"abc", "ab", false},
        {"a.c", "abc", true},
        {"a.c",
         "a\xC3\xA9"
         "c",
         true},
        {"a.c", "ac", false},
        {".", "\xF0\x9F\x94\x92", true},
        {"..", "\xF0\x9F\x94\x92", false},
        {".*", "line one\nline two", true},
        {"[A-Z]+-[0-9]+", "OPS-1234", true},
        {"[A-Z]+-[0-9]+", "OPS-", false},
        {"[A-Z]+-[0-9]+", "ops-1", false},
        {"[A-Z]+-[0-9]+", "OPS-12a", false},
        {"[A-Z]{2,4}-[0-9]{3}", "AB-123", true},
        {"[A-Z]{2,4}-[0-9]{3}", "ABCDE-123", false},
        {"[A-Z]{2,4}-[0-9]{3}", "A-123", false},
        {"[A-Z]{2,4}-[0-9]{3}", "ABCD-12", false},
        {"[A-Z]{2,4}-[0-9]{3}", "ABCD-1234", false},
        {"ab?c", "ac", true},
        {"ab?c", "abc", true},
        {"ab?c", "abbc", false},
        {"ab*c", "ac", true},
        {"ab*c", "abbbbc", true},
        {"ab*", "a", true},
        {"a*a*a*", "", true},
        {"x*y*", "xxyy", true},
        {"x*y*", "yx", false},
        {"a{0,2}b", "b", true},
        {"a{0,2}b", "aab", true},
        {"a{0,2}b", "aaab", false},
        {"[^0-9]*", "no digits", true},
        {"[^0-9]*", "one 1", false},
        {"[^a]", "\xC3\xA9", true},
        {"[\xC3\xA0-\xC3\xBF]", "\xC3\xA9", true},
        {"[\xC3\xA0-\xC3\xBF]", "e", false},
        {"\\.\\*\\[\\]\\\\", ".*[]\\", true},
        {"a\\.b", "axb", false},
        {"[a-]+", "a-a", true},
        {"[-a]+", "-a", true},
        {"[\\]\\-^]+", "]-^", true},
        {"a-b", "a-b", true},
        {"INC[0-9]{7}", "INC0012345", true},
        {".*[a-z].*", "12b34", true},
        {".*ab", "aab", true},
        {".*ab.*ab", "abab", true},
        {".*ab.*ab", "abb", false},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct lapse_error error = {0};
        expect(lapse_is_ok(text_pattern_validate(S(cases[i].pattern), &error)), "%s: %s", cases[i].pattern,
               error.message);
        expect_eq(text_matches(S(cases[i].pattern), S(cases[i].text)), cases[i].matches, "%s, %s", cases[i].pattern,
                  cases[i].text);
    }
}

/* One item of a random pattern over the letters a, b and c, in the form that the reference matcher uses. */
struct item {
    bool takes[3];
    uint32_t fewest, most; /* UINT32_MAX: any number */
};

#define ITEMS 6

static uint32_t draw_random(uint32_t *state, uint32_t n)
{
    *state = *state * 1664525u + 1013904223u;
    return (*state >> 16) % n;
}

static void draw_items(uint32_t *state, struct item items[ITEMS], char *pattern)
{
    static const struct {
        const char *text;
        bool takes[3];
    } kinds[] = {{"a", {1, 0, 0}}, {".", {1, 1, 1}}, {"[bc]", {0, 1, 1}}, {"[^b]", {1, 0, 1}}};
    for (uint32_t i = 0; i < ITEMS; i++) {
        uint32_t kind = draw_random(state, 4), fewest = draw_random(state, 3) * draw_random(state, 25);
        uint32_t most = fewest + draw_random(state, 2) * draw_random(state, 30);
        bool open = draw_random(state, 4) == 0;
        memcpy(items[i].takes, kinds[kind].takes, sizeof items[i].takes);
        items[i].fewest = open ? 0 : fewest;
        items[i].most = open ? UINT32_MAX : most == 0 ? 1 : most;
        pattern += open ? sprintf(pattern, "%s*", kinds[kind].text)
                        : sprintf(pattern, "%s{%u,%u}", kinds[kind].text, fewest, items[i].most);
    }
}

/* Reference matcher. Returns true if the items match the whole string. Tries every repeat count at every position, from
 * the last item to the first. */
static bool naive_matches(const struct item *items, const char *text)
{
    size_t len = strlen(text);
    bool rest[256] = {false}, here[256];
    rest[len] = true;
    for (int i = ITEMS - 1; i >= 0; i--) {
        for (size_t at = 0; at <= len; at++) {
            uint32_t n = 0;
            here[at] = items[i].fewest == 0 && rest[at];
            while (!here[at] && at + n < len && n < items[i].most && items[i].takes[text[at + n] - 'a'])
                here[at] = ++n >= items[i].fewest && rest[at + n];
        }
        memcpy(rest, here, len + 1);
    }
    return rest[0];
}

Test(policy, random_patterns_agree_with_a_brute_force_matcher)
{
    uint32_t state = 7, matched = 0;
    for (int i = 0; i < 20000; i++) {
        struct item items[ITEMS];
        char pattern[256], text[200];
        draw_items(&state, items, pattern);
        if (!lapse_is_ok(text_pattern_validate(S(pattern), NULL)))
            continue; /* too many states */
        uint32_t len = draw_random(&state, 2) * draw_random(&state, 150) + draw_random(&state, 40),
                 mostly = draw_random(&state, 3);
        for (uint32_t c = 0; c < len; c++)
            text[c] = (char)('a' + (draw_random(&state, 20) == 0 ? draw_random(&state, 3) : mostly));
        text[len] = '\0';
        bool matches = text_matches(S(pattern), S(text));
        expect_eq(matches, naive_matches(items, text), "%s %s", pattern, text);
        matched += matches;
    }
    expect_gt(matched, 500, "both answers are common");
}

Test(policy, invalid_utf8_matches_no_pattern)
{
    expect_not(text_matches(S(".*"), S("a\xC3")));
    expect_not(text_matches(S("[^a]"), S("\xFF")));
}

Test(policy, invalid_patterns_are_rejected_with_the_position)
{
    static const struct {
        const char *pattern, *says;
    } cases[] = {
        {"(a|b)", "character 1: \"(\" is not supported"},
        {"a|b", "character 2: \"|\""},
        {"^a", "\"^\" is not supported"},
        {"a$", "\"$\" is not supported"},
        {"*a", "character 1: \"*\" has nothing to repeat"},
        {"a**", "character 3: \"*\" has nothing to repeat"},
        {"a+?", "nothing to repeat"},
        {"{3}", "nothing to repeat"},
        {"a{", "{3} or {2,5}"},
        {"a{3", "{3} or {2,5}"},
        {"a{}", "{3} or {2,5}"},
        {"a{,3}", "{3} or {2,5}"},
        {"a{3,}", "{3} or {2,5}"},
        {"a{5,2}", "{3} or {2,5}"},
        {"a{0}", "{3} or {2,5}"},
        {"a}", "\"}\" is not supported"},
        {"a]", "\"]\" is not supported"},
        {"[]", "class is empty"},
        {"[^]", "class is empty"},
        {"[a", "has no closing \"]\""},
        {"[", "has no closing \"]\""},
        {"[^", "has no closing \"]\""},
        {"[z-a]", "ends before it begins"},
        {"[[:alpha:]]", "needs a backslash"},
        {"[a-[]", "needs a backslash"},
        {"\\d+", "a backslash may escape only one of"},
        {"a\\", "a backslash may escape only one of"},
        {"[\\w]", "a backslash may escape only one of"},
        {"[a\\", "a backslash may escape only one of"},
        {"a{257}", "more than 256 characters"},
        {"a{99999999999999999999}", "more than 256 characters"},
        {"a{200}b{57}", "more than 256 characters"},
        {"a\nb", "one line of UTF-8"},
        {"\xC3", "one line of UTF-8"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct lapse_error error = {0};
        lapse_result result = text_pattern_validate(S(cases[i].pattern), &error);
        expect_eq(result.code, LAPSE_INVALID_ARGUMENT, "%s", cases[i].pattern);
        expect_not_null(strstr(error.message, cases[i].says), "%s: %s", cases[i].pattern, error.message);
    }
}

Test(policy, a_pattern_has_a_maximum_length)
{
    char longest[LIMIT_TEXT_PATTERN + 2];
    memset(longest, 'a', sizeof longest);
    expect(lapse_is_ok(text_pattern_validate(slice_of(longest, LIMIT_TEXT_PATTERN), NULL)));
    expect_eq(text_pattern_validate(slice_of(longest, LIMIT_TEXT_PATTERN + 1), NULL).code, LAPSE_INVALID_ARGUMENT);
    expect(lapse_is_ok(text_pattern_validate(S("a{200}b{56}"), NULL)));
}

/* A backtracking matcher would take exponential time on this pattern. */
Test(policy, the_worst_pattern_takes_time_linear_in_the_text, .timeout = 20)
{
    char text[LIMIT_JUSTIFICATION + 1];
    memset(text, 'a', LIMIT_JUSTIFICATION);
    text[LIMIT_JUSTIFICATION] = '\0';
    struct slice pattern = S("a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*b");
    for (int i = 0; i < 100; i++)
        expect_not(text_matches(pattern, S(text)));
}
