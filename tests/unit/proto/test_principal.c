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

static lapse_result make(const char *name, const char *own, char made[LIMIT_PRINCIPAL + 1], struct lapse_error *error)
{
    char room[LIMIT_PRINCIPAL];
    struct slice canonical;
    lapse_result result = principal_canonical(text(name), text(own), "subject", room, &canonical, error);
    if (lapse_is_ok(result))
        expect(slice_to_cstr(canonical, made, LIMIT_PRINCIPAL + 1));
    return result;
}

static void becomes(const char *name, const char *expected)
{
    char made[LIMIT_PRINCIPAL + 1], again[LIMIT_PRINCIPAL + 1];
    struct lapse_error error = {0};
    expect(lapse_is_ok(make(name, OWN, made, &error)), "%s: %s", name, error.message);
    expect_str_eq(made, expected, "%s became %s, not %s", name, made, expected);
    expect(lapse_is_ok(make(made, OWN, again, &error)), "%s: %s", made, error.message);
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
                                       "spiffe://corp.example/user/dev1",
                                       "spiffe://dev.lapse/user/Dev1",
                                       "SPIFFE://Dev.Lapse/user/dev1"};
    for (size_t i = 0; i < ARRAY_LEN(same); i++)
        becomes(same[i], "user:dev1");
}

Test(principal, composed_and_decomposed_letters_are_one_name)
{
    becomes("user:J\xC3\xBCrgen", "user:j\xC3\xBCrgen");
    becomes("user:ju\xCC\x88rgen", "user:j\xC3\xBCrgen");
    becomes("user:JU\xCC\x88RGEN@corp.example", "user:j\xC3\xBCrgen");
    becomes("user:\xCE\x91\xCE\xA9", "user:\xCE\xB1\xCF\x89");
    becomes("user:stra\xC3\x9F"
            "e",
            "user:stra\xC3\x9F"
            "e"); /* A different user than "strasse". */
}

Test(principal, a_group_has_one_name_however_it_is_typed)
{
    becomes("group:Database Admins", "group:Database%20Admins");
    becomes("group:Database%20Admins", "group:Database%20Admins");
    becomes("group:CORP\\dba", "group:CORP%5Cdba");
    becomes("group:CORP%5cdba", "group:CORP%5Cdba");
    becomes("group:Database *", "group:Database%20*");
    becomes("group:100%", "group:100%");
    becomes("group:a%2520b", "group:a%2520b"); /* The group named "a%20b". */
    becomes("group:dba", "group:dba");
}

Test(principal, confusable_group_names_are_rejected)
{
    static const char *const bad[] = {"group:dba ",  "group: dba",  "group:a  b",      "group:dba%20",
                                      "group:a%0Ab", "group:db%2A", "group:dba%C2%A0", "group:a\tb"};
    char made[LIMIT_PRINCIPAL + 1];
    struct lapse_error error = {0};
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        expect(!lapse_is_ok(make(bad[i], OWN, made, &error)) ||
                   !lapse_is_ok(principal_validate(text(made), "group", &error)),
               "%s became %s", bad[i], made);
}

Test(principal, realistic_names_are_accepted)
{
    becomes("user:O'Neill@corp.example", "user:o'neill");
    becomes("user:dev1+test@corp.example", "user:dev1+test");
    becomes("dev7@hr.corp.example", "user:dev7@hr.corp.example");
}

Test(principal, others_keep_their_names)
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
        becomes(kept[i], kept[i]);
    becomes("user:Dev1@Partner.example", "user:dev1@partner.example"); /* Still a person, so in lower case. */
}

Test(principal, user_patterns_have_a_canonical_form_too)
{
    becomes("user:Lead-*", "user:lead-*");
    becomes("spiffe://corp.example/user/*", "user:*");
    becomes("spiffe://corp.example/user/lead-*", "user:lead-*");
    becomes("spiffe://corp.example/ci/*", "spiffe://corp.example/ci/*");
    becomes("spiffe://partner.example/*", "spiffe://partner.example/*");
    becomes("user:x@partner*", "user:x@partner*");
}

static void refused(const char *name, const char *says)
{
    char made[LIMIT_PRINCIPAL + 1];
    struct lapse_error error = {0};
    expect_eq(make(name, OWN, made, &error).code, LAPSE_INVALID_ARGUMENT, "%s", name);
    expect_not_null(strstr(error.message, says), "%s: \"%s\" lacks \"%s\"", name, error.message, says);
}

Test(principal, a_logins_certificate_names_the_same_person)
{
    becomes("lapse:user:dev1%40partner.example", "user:dev1@partner.example");
    becomes("lapse:user:dev1%40corp.example", "user:dev1");
    becomes("lapse:user:J%C3%BCrgen", "user:j\xC3\xBCrgen");
    becomes("lapse:user:a%252fb", "user:a%2fb");
    becomes("lapse:user:..", "user:..");
    refused("lapse:user:", "has an empty user name");
    refused("lapse:user:%40corp.example",
            "has an empty user name"); /* Whether or not corp.example is a local domain. */
    refused("lapse:user:%40partner.example", "has an empty user name");
    refused("lapse:user:a%40b%40c", "two domains");
    refused("lapse:user:%FF", "unprintable");
    refused("lapse:user:a%20b", "has a space");
    refused("lapse:user:%2A", "asterisk");
    refused("lapse:user:dev*", "asterisk");
}

Test(principal, ambiguous_names_are_rejected_with_an_error)
{
    char longest[LIMIT_PRINCIPAL + 1] = "user:";
    refused("user:a@b@corp.example", "two domains");
    refused("user:@corp.example", "has an empty user name");
    refused("user:", "has an empty user name");
    refused("spiffe://corp.example/*", "write user:*");
    refused("spiffe://corp.example/us*", "write user:*");
    refused("spiffe://corp*", "write user:*");
    refused("spiffe://*", "write user:*");
    refused("user:x@corp*", "write user:*");
    refused("user:\xFF", "assigned Unicode characters");
    memset(longest + 5, 'a', LIMIT_PRINCIPAL - 5);
    becomes(longest, longest);
    longest[LIMIT_PRINCIPAL - 1] = '\xC3'; /* A truncated last character. */
    refused(longest, "assigned Unicode characters");
    memmove(longest, longest + 5, LIMIT_PRINCIPAL - 5); /* Removes "user:", which is then added back. */
    longest[LIMIT_PRINCIPAL - 6] = 'a';
    refused(longest, "longer than");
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
