#include <ctype.h>
#include <stdio.h>

#include "base/check.h"
#include "proto/grant/grant.h"
#include "tests/unit/unit.h"

#define OK(result) expect(lapse_is_ok(result))
#define REFUSED(result) expect_eq((result).code, LAPSE_INVALID_ARGUMENT)

Test(grant, id_digits_are_case_insensitive)
{
    static const char digits[] = "0123456789ABCDEFGHJKMNPQRSTVWXYZ";
    for (int value = 0; value < 32; value++) {
        char text[] = "00000000000000000000000000";
        struct grant_id id;
        text[25] = digits[value];
        expect(lapse_is_ok(grant_id_parse(slice_str(text), &id)));
        expect_eq(id.bytes[15], value);
        text[25] = (char)tolower(digits[value]);
        expect(lapse_is_ok(grant_id_parse(slice_str(text), &id)));
        expect_eq(id.bytes[15], value);
    }
}

Test(grant, an_id_is_a_ulid)
{
    static const uint8_t random[10] = {1, 2, 3, 4, 5, 6, 7, 8, 9, 10};
    char text[GRANT_ID_TEXT_SIZE];
    struct grant_id id = grant_id_make(1469918176385LL, random), parsed;
    grant_id_format(id, text);
    /* The expected prefix is the time part of the example in the ULID specification. */
    expect_eq(strncmp(text, "01ARYZ6S41", 10), 0, "%s", text);
    OK(grant_id_parse(slice_str(text), &parsed));
    expect_eq(grant_id_compare(id, parsed), 0);
    for (char *c = text; *c != '\0'; c++)
        if (*c >= 'A' && *c <= 'Z')
            *c = (char)(*c - 'A' + 'a');
    OK(grant_id_parse(slice_str(text), &parsed));
    expect_eq(grant_id_compare(id, parsed), 0);
}

Test(grant, invalid_ids_are_rejected)
{
    struct grant_id id = {{9}};
    OK(grant_id_parse(slice_str("7ZZZZZZZZZZZZZZZZZZZZZZZZZ"), &id));
    for (int i = 0; i < 16; i++)
        expect_eq(id.bytes[i], 0xFF);
    REFUSED(grant_id_parse(slice_str("8ZZZZZZZZZZZZZZZZZZZZZZZZZ"), &id));
    REFUSED(grant_id_parse(slice_str("01ARYZ6S41TSV4RRFFQ69G5FA"), &id));
    REFUSED(grant_id_parse(slice_str("01ARYZ6S41TSV4RRFFQ69G5FAVV"), &id));
    REFUSED(grant_id_parse(slice_str("01ARYZ6S41TSV4RRFFQ69G5FAI"), &id));
    REFUSED(grant_id_parse(slice_str("01ARYZ6S41TSV4RRFFQ69G5FA-"), &id));
    REFUSED(grant_id_parse(slice_of("01ARYZ6S41TSV4RRFFQ69G5FA\0", 26), &id));
    REFUSED(grant_id_parse((struct slice){0}, &id));
    expect_eq(id.bytes[0], 0xFF, "untouched on failure");
}

Test(grant, ids_sort_by_time)
{
    static const uint8_t low[10] = {0}, high[10] = {255};
    expect(grant_id_compare(grant_id_make(1000, high), grant_id_make(1001, low)) < 0);
    expect(grant_id_is_zero((struct grant_id){{0}}));
    expect_not(grant_id_is_zero(grant_id_make(1, low)));
}

Test(grant, a_pattern_covers_resources_strictly_below_it)
{
    static const struct {
        const char *pattern, *path;
        bool covers;
    } cases[] = {
        {"db/prod/orders", "db/prod/orders", true},
        {"db/prod/orders", "db/prod/order", false},
        {"db/prod/orders", "db/prod/orders/x", false},
        {"db/prod/*", "db/prod/orders", true},
        {"db/prod/*", "db/prod/orders/x", true},
        {"db/prod/*", "db/prod", false},
        {"db/prod/*", "db/prod/", false},
        {"db/prod/*", "db/production", false},
        {"db/prod/*", "db/prod/*", true},
        {"db/*", "db/prod/*", true},
        {"db/prod/*", "db/*", false},
        {"*", "anything", true},
        {"*", "", false},
        {"", "", false},
        {"db/prod*", "db/prod/orders", false},
        {"db/*", "*", false},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        expect_eq(resource_covers(slice_str(cases[i].pattern), slice_str(cases[i].path)), cases[i].covers, "%s %s",
                  cases[i].pattern, cases[i].path);
}

Test(grant, resources_are_clean_paths)
{
    static const char *const good[] = {"db",
                                       "db/prod/orders",
                                       "k8s/ns-1/pod_2",
                                       "a.b/c~d/e+f=g@h:1",
                                       "...",
                                       "a/.b",
                                       "files/My%20report%20%281%29.pdf",
                                       "files/%C3%BC",
                                       "a%2A/b",
                                       "100%25",
                                       "%25"};
    static const char *const bad[] = {"",     "/db",   "db/",     "db//x",  "db/./x",      "db/../x",      ".",
                                      "..",   "a b",   "a\tb",    "a%2fb",  "db/\xC3\xA9", "a\\b",         "a*",
                                      "*/a",  "a/*b",  "**",      "/*",     "a%2Fb",       "a%5Cb",        "a%00",
                                      "a%0A", "a%7F",  "a%C2%85", "%C3",    "%FF",         "%C0%AE%C0%AE", "%",
                                      "a%2",  "a%",    "%41",     "%2E%2E", "%c3%bc",      "%20",          "a%20",
                                      "%20a", "..%20", "a%2g"};
    struct lapse_error error;
    char longest[LIMIT_PATH + 2];
    for (size_t i = 0; i < ARRAY_LEN(good); i++)
        OK(resource_validate(slice_str(good[i]), false, &error));
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        REFUSED(resource_validate(slice_str(bad[i]), true, &error));
        expect_not_null(strstr(error.message, "resource"));
    }
    OK(resource_validate(slice_str("db/*"), true, &error));
    OK(resource_validate(slice_str("*"), true, &error));
    REFUSED(resource_validate(slice_str("db/*"), false, &error));
    REFUSED(resource_validate(slice_str("*"), false, &error));
    memset(longest, 'x', sizeof longest);
    OK(resource_validate(slice_of(longest, LIMIT_RESOURCE), true, &error));
    REFUSED(resource_validate(slice_of(longest, LIMIT_RESOURCE + 1), true, &error));
    OK(resource_validate(slice_of(longest, LIMIT_PATH), false, &error));
    REFUSED(resource_validate(slice_of(longest, LIMIT_PATH + 1), false, &error));
}

Test(grant, a_noncanonical_name_is_rejected_with_its_canonical_form)
{
    static const char *const cases[][2] = {
        {"files/My report (1).pdf", "write files/My%20report%20%281%29.pdf"},
        {"files/My%20report%20(1).pdf", "write files/My%20report%20%281%29.pdf"},
        {"files/\xC3\xBC/*", "write files/%C3%BC/*"},
        {"files/%c3%bc", "write files/%C3%BC"},
    };
    struct lapse_error error;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        REFUSED(resource_validate(slice_str(cases[i][0]), true, &error));
        expect_not_null(strstr(error.message, cases[i][1]), "%s", error.message);
    }
    REFUSED(resource_validate(slice_str("db/prod*"), true, &error));
    expect_null(strstr(error.message, "%2A"), "%s", error.message);
}

Test(grant, every_string_has_a_unique_encoding)
{
    char spelled[64];
    size_t len = 0;
    expect(resource_spell(slice_str("a/50% \xC3\xBC*"), spelled, sizeof spelled, &len));
    expect_str_eq(spelled, "a/50%25%20%C3%BC%2A");
    expect(resource_spell(slice_str("+x"), spelled, sizeof spelled, &len));
    expect_str_eq(spelled, "a/50%25%20%C3%BC%2A+x");
    for (size_t size = 1; size <= 3; size++) {
        len = 0;
        expect_not(resource_spell(slice_str(" "), spelled, size, &len), "%zu", size);
        expect_eq(len, 0);
    }
}

Test(grant, principals_are_printable_and_unmistakable)
{
    static const char *const good[] = {"user:dev1@example.com", "spiffe://example.org/ci/deploy", "user:j\xC3\xB6rg"};
    static const char *const bad[] = {"",
                                      "user dev1",
                                      "user:\"x\"",
                                      "user:x\\y",
                                      "user:*",
                                      "user:\x01",
                                      "user:\x7F",
                                      "user:\xFF",
                                      "user:\xC2\xA0x",
                                      "user:x\xE2\x80\x8B",
                                      "user:\xEF\xBB\xBFx",
                                      "user:\xE2\x80\xAEx",
                                      "user:`x`",
                                      "user:\xC0\xAF"};
    struct lapse_error error;
    for (size_t i = 0; i < ARRAY_LEN(good); i++)
        OK(principal_validate(slice_str(good[i]), "subject", &error));
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        REFUSED(principal_validate(slice_str(bad[i]), "subject", &error));
        expect_not_null(strstr(error.message, "subject"));
    }
    REFUSED(principal_validate(slice_of("a\0b", 3), "subject", &error));
}

Test(grant, actions_are_lower_case_words)
{
    struct lapse_error error;
    OK(action_validate(slice_str("read"), &error));
    OK(action_validate(slice_str("x-1.y_2"), &error));
    REFUSED(action_validate(slice_str(""), &error));
    REFUSED(action_validate(slice_str("Read"), &error));
    REFUSED(action_validate(slice_str("1read"), &error));
    REFUSED(action_validate(slice_str("-read"), &error));
    REFUSED(action_validate(slice_str("a/b"), &error));
    REFUSED(action_validate(slice_str("abcdefghijklmnopqrstuvwxyzabcdefg"), &error));
}

Test(grant, networks_are_canonical_cidr)
{
    static const char *const good[] = {"10.0.0.0/8", "0.0.0.0/0", "192.0.2.1/32", "2001:db8::/32", "::/0", "::1/128"};
    static const char *const bad[] = {
        "",       "10.0.0.0",      "10.0.0.0/33",     "10.0.0.1/8",     "10.0.0.0/08", "10.0.0.0/",
        "10.0/8", "2001:DB8::/32", "2001:db8:0::/32", "2001:db8::/129", "10.0.0.0/8 ", "x/8",
        "/8"};
    struct lapse_error error;
    for (size_t i = 0; i < ARRAY_LEN(good); i++)
        OK(network_validate(slice_str(good[i]), &error));
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        REFUSED(network_validate(slice_str(bad[i]), &error));
}

static struct grant active_grant(void)
{
    struct grant grant = {.state = GRANT_ACTIVE, .not_before_ms = 100, .deadline_ms = 200, .max_uses = 2, .uses = 1};
    grant.subject = slice_str("user:dev1");
    grant.resource = slice_str("db/prod/*");
    grant.actions[0] = slice_str("read");
    grant.n_actions = 1;
    return grant;
}

static struct grant_query build_query(void)
{
    return (struct grant_query){
        .subject = slice_str("user:dev1"), .resource = slice_str("db/prod/orders"), .action = slice_str("read")};
}

Test(grant, the_first_failed_condition_is_the_verdict)
{
    struct grant grant = active_grant();
    struct grant_query query = build_query();
    expect_eq(grant_allows(&grant, &query, 100), GRANT_ALLOWS);
    grant.uses = 2;
    expect_eq(grant_allows(&grant, &query, 150), GRANT_USED_UP);
    expect_eq(grant_allows(&grant, &query, 200), GRANT_PAST_DEADLINE);
    expect_eq(grant_allows(&grant, &query, 99), GRANT_NOT_YET);
    for (int state = 0; state <= GRANT_TIMED_OUT; state++) {
        grant.state = (enum grant_state)state;
        expect_eq(grant_allows(&grant, &query, 99) == GRANT_NOT_ACTIVE, state != GRANT_ACTIVE);
    }
    query.action = slice_str("write");
    expect_eq(grant_allows(&grant, &query, 150), GRANT_OTHER_ACTION);
    query.resource = slice_str("db/test");
    expect_eq(grant_allows(&grant, &query, 150), GRANT_OTHER_RESOURCE);
    query.subject = slice_str("user:dev2");
    expect_eq(grant_allows(&grant, &query, 150), GRANT_OTHER_SUBJECT);
}

Test(grant, G3_nothing_is_allowed_at_or_after_the_deadline)
{
    struct grant grant = active_grant();
    struct grant_query query = build_query();
    expect_eq(grant_allows(&grant, &query, 199), GRANT_ALLOWS);
    expect_eq(grant_allows(&grant, &query, 200), GRANT_PAST_DEADLINE);
    expect_eq(grant_allows(&grant, &query, INT64_MAX), GRANT_PAST_DEADLINE);
    grant.deadline_ms = 0;
    expect_eq(grant_allows(&grant, &query, 150), GRANT_PAST_DEADLINE, "no deadline is no grant");
}

Test(grant, another_name_of_the_subject_is_another_subject)
{
    struct grant grant = active_grant();
    struct grant_query query = build_query();
    query.subject = slice_str("spiffe://evil.example/user/dev1");
    expect_eq(grant_allows(&grant, &query, 150), GRANT_OTHER_SUBJECT);
}

Test(grant, a_binding_must_be_presented)
{
    struct grant grant = active_grant();
    struct grant_query query = build_query();
    uint8_t thumb[32] = {1}, other[32] = {2};
    grant.binding.spiffe_id = slice_str("spiffe://example.org/laptop/1");
    expect_eq(grant_allows(&grant, &query, 150), GRANT_BINDING_MISSING);
    query.spiffe_id = grant.binding.spiffe_id;
    expect_eq(grant_allows(&grant, &query, 150), GRANT_ALLOWS);
    grant.binding.certificate_sha256 = slice_of(thumb, 32);
    query.certificate_sha256 = slice_of(other, 32);
    expect_eq(grant_allows(&grant, &query, 150), GRANT_BINDING_MISSING);
    query.certificate_sha256 = slice_of(thumb, 32);
    expect_eq(grant_allows(&grant, &query, 150), GRANT_ALLOWS);
}

Test(grant, an_address_must_be_in_one_of_the_networks)
{
    static const struct {
        const char *address;
        enum grant_verdict verdict;
    } cases[] = {
        {"10.1.2.3", GRANT_ALLOWS},
        {"::ffff:10.1.2.3", GRANT_ALLOWS},
        {"11.0.0.1", GRANT_BINDING_MISSING},
        {"2001:db8:7f::1", GRANT_ALLOWS},
        {"2001:db8:80::1", GRANT_BINDING_MISSING},
        {"", GRANT_BINDING_MISSING},
        {"nonsense", GRANT_BINDING_MISSING},
        {"10.1.2.3/8", GRANT_BINDING_MISSING},
        {"0.0.0.0", GRANT_BINDING_MISSING},
    };
    struct grant grant = active_grant();
    grant.binding.networks[0] = slice_str("10.0.0.0/8");
    grant.binding.networks[1] = slice_str("2001:db8::/41");
    grant.binding.n_networks = 2;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct grant_query query = build_query();
        query.address = slice_str(cases[i].address);
        expect_eq(grant_allows(&grant, &query, 150), cases[i].verdict, "%s", cases[i].address);
    }
}

Test(grant, every_state_and_verdict_has_a_name)
{
    expect_str_eq(grant_state_name(GRANT_PENDING), "PENDING");
    expect_str_eq(grant_state_name(GRANT_TIMED_OUT), "TIMED_OUT");
    expect_str_eq(grant_state_name((enum grant_state)0), "UNKNOWN");
    expect_str_eq(grant_state_name((enum grant_state)11), "UNKNOWN");
    expect_str_eq(grant_verdict_name(GRANT_BINDING_MISSING), "BINDING_MISSING");
    expect_str_eq(grant_verdict_name((enum grant_verdict)99), "UNKNOWN");
    expect_not(grant_state_is_ended(GRANT_ACTIVE));
    expect(grant_state_is_ended(GRANT_EXPIRED));
}
