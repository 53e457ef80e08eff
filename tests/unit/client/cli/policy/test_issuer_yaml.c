/* Tests claim patterns in issuer files. */
#include <stdio.h>
#include <unistd.h>

#include "base/check.h"
#include "client/cli/policy/issuer_yaml.h"
#include "tests/unit/unit.h"

static lapse_result read_pattern(const char *pattern, struct issuer_file *file, struct lapse_error *error)
{
    char path[] = "/tmp/issuer-XXXXXX";
    FILE *out = fdopen(mkstemp(path), "w");
    expect_not_null(out);
    fprintf(out,
            "issuer: corp\nurl: https://login.corp.example\nclient_id: lapse\nperson:\n  name: name\n  groups: groups\n"
            "  only_groups: ['%s']\n  when: [{claim: c, pattern: '%s'}]\n",
            pattern, pattern);
    expect_eq(fclose(out), 0);
    lapse_result result = issuer_yaml_read(path, file, error);
    expect_eq(unlink(path), 0);
    return result;
}

static void expect_pattern(const char *pattern, const char *text, bool taken)
{
    struct issuer_file file = {0};
    struct lapse_error error;
    expect(lapse_is_ok(read_pattern(pattern, &file, &error)), "%s: %s", pattern, error.message);
    const struct person_rule *person = &file.issuer.person;
    expect_eq(text_matches(person->when[0].pattern, slice_str(text)), taken, "%s %s", pattern, text);
    expect_eq(text_matches(person->only_groups.items[0], slice_str(text)), taken, "%s %s", pattern, text);
    issuer_file_free(&file);
}

Test(issuer_yaml, a_pattern_is_a_literal_or_a_prefix_with_an_asterisk)
{
    expect_pattern("shop/*", "shop/web", true);
    expect_pattern("shop/*", "shop", false);
    expect_pattern("*", "anything", true);
    expect_pattern("main", "main2", false);
    expect_pattern("corp.example", "corp.example", true);
    expect_pattern("corp.example", "corpxexample", false);
    expect_pattern("Database Admins", "Database Admins", true);
    expect_pattern("CORP\\dba", "CORP\\dba", true);
    expect_pattern("dev+test@corp.example (1)", "dev+test@corp.example (1)", true);
}

Test(issuer_yaml, a_regular_expression_is_rejected_with_its_position)
{
    static const char *const patterns[] = {"shop/.*", "corp\\.example", "v[0-9]+", "releases?", ".*", "a{2}"};
    for (size_t i = 0; i < ARRAY_LEN(patterns); i++) {
        struct issuer_file file = {0};
        struct lapse_error error = {.message = ""};
        expect_eq(read_pattern(patterns[i], &file, &error).code, LAPSE_INVALID_ARGUMENT, "%s", patterns[i]);
        expect_not_null(strstr(error.message, ":8:"), "%s", error.message);
        expect_not_null(strstr(error.message, "regular expressions are not supported"), "%s", error.message);
    }
}

Test(issuer_yaml, an_asterisk_in_the_middle_is_rejected_with_its_position)
{
    struct issuer_file file = {0};
    struct lapse_error error = {.message = ""};
    expect_eq(read_pattern("shop/*/web", &file, &error).code, LAPSE_INVALID_ARGUMENT);
    expect_not_null(strstr(error.message, ":8:"), "%s", error.message);
    expect_not_null(strstr(error.message, "asterisk"), "%s", error.message);
}
