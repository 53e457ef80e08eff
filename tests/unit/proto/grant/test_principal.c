/* Tests canonical names, which give each person exactly one name, and which names belong to a domain. */

#include "base/check.h"
#include "proto/grant/grant.h"
#include "proto/grant/principal.h"
#include "tests/unit/unit.h"

#define OWN "corp.example dev.lapse"

static struct slice text(const char *of)
{
    return slice_str(of);
}

static lapse_result canonicalize_name(const char *name, const char *own, char made[LIMIT_PRINCIPAL + 1],
                                      struct lapse_error *error)
{
    char room[LIMIT_PRINCIPAL];
    struct slice canonical;
    lapse_result result = principal_canonical(text(name), text(own), "subject", room, &canonical, error);
    if (lapse_is_ok(result))
        expect(slice_to_cstr(canonical, made, LIMIT_PRINCIPAL + 1));
    return result;
}

static void expect_canonical(const char *name, const char *expected)
{
    char made[LIMIT_PRINCIPAL + 1], again[LIMIT_PRINCIPAL + 1];
    struct lapse_error error = {0};
    expect(lapse_is_ok(canonicalize_name(name, OWN, made, &error)), "%s: %s", name, error.message);
    expect_str_eq(made, expected, "%s became %s, not %s", name, made, expected);
    expect(lapse_is_ok(canonicalize_name(made, OWN, again, &error)), "%s: %s", made, error.message);
    expect_str_eq(again, made, "made once more, %s became %s", made, again);
}

Test(principal, a_person_has_one_name_however_it_is_written)
{
    static const char *const same[] = {"user:dev1",
                                       "User:Dev1",
                                       "dev1",
                                       "DEV1@corp.example",
                                       "user:dev1@corp.example",
                                       "user:dev1@Corp.Example",
                                       "user:dev1@dev.lapse",
                                       "user:dev1@dev.lapse.",
                                       "spiffe://dev.lapse./user/dev1",
                                       "spiffe://corp.example/user/dev1",
                                       "spiffe://dev.lapse/user/Dev1",
                                       "SPIFFE://Dev.Lapse/user/dev1"};
    for (size_t i = 0; i < ARRAY_LEN(same); i++)
        expect_canonical(same[i], "user:dev1");
    expect_canonical("user:dev1@Partner.example..", "user:dev1@partner.example");
    char made[LIMIT_PRINCIPAL + 1];
    expect(lapse_is_ok(
        canonicalize_name("user:dev1@wor\u212A.example", "work.example", made, NULL))); /* The Kelvin sign. */
    expect_str_eq(made, "user:dev1");
}

Test(principal, composed_and_decomposed_letters_are_one_name)
{
    expect_canonical("user:J\xC3\xBCrgen", "user:j\xC3\xBCrgen");
    expect_canonical("user:ju\xCC\x88rgen", "user:j\xC3\xBCrgen");
    expect_canonical("user:JU\xCC\x88RGEN@corp.example", "user:j\xC3\xBCrgen");
    expect_canonical("user:\xCE\x91\xCE\xA9", "user:\xCE\xB1\xCF\x89");
    expect_canonical("user:stra\xC3\x9F"
                     "e",
                     "user:stra\xC3\x9F"
                     "e"); /* A different user than "strasse". */
}

Test(principal, a_group_has_one_name_however_it_is_typed)
{
    expect_canonical("group:Database Admins", "group:Database%20Admins");
    expect_canonical("group:Database%20Admins", "group:Database%20Admins");
    expect_canonical("group:CORP\\dba", "group:CORP%5Cdba");
    expect_canonical("group:CORP%5cdba", "group:CORP%5Cdba");
    expect_canonical("group:Database *", "group:Database%20*");
    expect_canonical("group:100%", "group:100%");
    expect_canonical("group:a%2520b", "group:a%2520b"); /* The group named "a%20b". */
    expect_canonical("group:dba", "group:dba");
}

Test(principal, confusable_group_names_are_rejected)
{
    static const char *const bad[] = {"group:dba ",  "group: dba",  "group:a  b",      "group:dba%20",
                                      "group:a%0Ab", "group:db%2A", "group:dba%C2%A0", "group:a\tb"};
    char made[LIMIT_PRINCIPAL + 1];
    struct lapse_error error = {0};
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        expect(!lapse_is_ok(canonicalize_name(bad[i], OWN, made, &error)) ||
                   !lapse_is_ok(principal_validate(text(made), "group", &error)),
               "%s became %s", bad[i], made);
}

Test(principal, realistic_names_are_accepted)
{
    expect_canonical("user:O'Neill@corp.example", "user:o'neill");
    expect_canonical("user:dev1+test@corp.example", "user:dev1+test");
    expect_canonical("dev7@hr.corp.example", "user:dev7@hr.corp.example");
}

Test(principal, workload_names_are_not_changed)
{
    static const char *const kept[] = {"spiffe://partner.example/user/Dev1",
                                       "spiffe://corp.example/ci/Build",
                                       "spiffe://corp.example/users/dev1",
                                       "spiffe://corp.example",
                                       "spiffe://corp.example.net/user/dev1",
                                       "host:DB1",
                                       "",
                                       "*"};
    for (size_t i = 0; i < ARRAY_LEN(kept); i++)
        expect_canonical(kept[i], kept[i]);
    /* A name in another domain still denotes a person, so it is converted to lower case. */
    expect_canonical("user:Dev1@Partner.example", "user:dev1@partner.example");
}

Test(principal, user_patterns_have_a_canonical_form_too)
{
    expect_canonical("user:Lead-*", "user:lead-*");
    expect_canonical("spiffe://corp.example/user/*", "user:*");
    expect_canonical("spiffe://corp.example/user/lead-*", "user:lead-*");
    expect_canonical("spiffe://corp.example/ci/*", "spiffe://corp.example/ci/*");
    expect_canonical("spiffe://partner.example/*", "spiffe://partner.example/*");
    expect_canonical("user:x@partner*", "user:x@partner*");
}

static void expect_rejected(const char *name, const char *says)
{
    char made[LIMIT_PRINCIPAL + 1];
    struct lapse_error error = {0};
    expect_eq(canonicalize_name(name, OWN, made, &error).code, LAPSE_INVALID_ARGUMENT, "%s", name);
    expect_not_null(strstr(error.message, says), "%s: \"%s\" lacks \"%s\"", name, error.message, says);
}

Test(principal, a_logins_certificate_names_the_same_person)
{
    expect_canonical("lapse:user:dev1%40partner.example", "user:dev1@partner.example");
    expect_canonical("lapse:user:dev1%40corp.example", "user:dev1");
    expect_canonical("lapse:user:J%C3%BCrgen", "user:j\xC3\xBCrgen");
    expect_canonical("lapse:user:a%252fb", "user:a%2fb");
    expect_canonical("lapse:user:..", "user:..");
    expect_rejected("lapse:user:", "has an empty user name");
    /* An empty user name is rejected whether or not corp.example is a local domain. */
    expect_rejected("lapse:user:%40corp.example", "has an empty user name");
    expect_rejected("lapse:user:%40partner.example", "has an empty user name");
    expect_rejected("lapse:user:a%40b%40c", "two domains");
    expect_rejected("lapse:user:%FF", "unprintable");
    expect_rejected("lapse:user:a%20b", "has a space");
    expect_rejected("lapse:user:%2A", "asterisk");
    expect_rejected("lapse:user:dev*", "asterisk");
}

Test(principal, ambiguous_names_are_rejected_with_an_error)
{
    char longest[LIMIT_PRINCIPAL + 1] = "user:";
    expect_rejected("user:a@b@corp.example", "two domains");
    expect_rejected("user:@corp.example", "has an empty user name");
    expect_rejected("user:", "has an empty user name");
    expect_rejected("spiffe://corp.example/*", "write user:*");
    expect_rejected("spiffe://corp.example/us*", "write user:*");
    expect_rejected("spiffe://corp*", "write user:*");
    expect_rejected("spiffe://*", "write user:*");
    expect_rejected("user:x@corp*", "write user:*");
    expect_rejected("user:\xFF", "assigned Unicode characters");
    memset(longest + 5, 'a', LIMIT_PRINCIPAL - 5);
    expect_canonical(longest, longest);
    longest[LIMIT_PRINCIPAL - 1] = '\xC3'; /* A truncated last character. */
    expect_rejected(longest, "assigned Unicode characters");
    /* Removes the prefix "user:", which canonicalization adds back. */
    memmove(longest, longest + 5, LIMIT_PRINCIPAL - 5);
    longest[LIMIT_PRINCIPAL - 6] = 'a';
    expect_rejected(longest, "longer than");
}

Test(principal, names_of_other_domains_keep_their_domain)
{
    static const struct {
        const char *name;
        bool is;
    } cases[] = {{"user:dev1@corp.example", true},
                 {"spiffe://corp.example/user/dev1", true},
                 {"spiffe://corp.example/*", true},
                 {"spiffe://corp.example/user/*", true},
                 {"user:x@*", true},
                 {"user:dev1", false},
                 {"user:*", false},
                 {"*", false},
                 {"", false},
                 {"spiffe://corp.example/ci/build", false},
                 {"spiffe://corp.example/ci/*", false},
                 {"user:dev1@hr.corp.example", false},
                 {"host:corp.example", false}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        expect_eq(principal_is_under(text(cases[i].name), text("corp.example")), cases[i].is, "%s", cases[i].name);
}

Test(principal, a_domain_list_is_accepted_only_in_canonical_form)
{
    static const char *const bad[] = {"b.example a.example", "a.example a.example", "A.example", " a.example",
                                      "a.example ",          "a..example",          "-a.example"};
    struct local_domain_set domains = {0};
    expect(local_domains_restore(&domains, text("a.example b.example"), 7));
    expect(slice_equal(local_domains_list(&domains), text("a.example b.example")));
    expect_eq(domains.revision, 7);
    expect_not(local_domains_restore(&domains, text("a.example"), 0));
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        expect_not(local_domains_restore(&domains, text(bad[i]), 7), "%s", bad[i]);
}
