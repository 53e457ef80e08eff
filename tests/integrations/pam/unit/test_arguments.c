/* Tests the options of a line in /etc/pam.d, and the strings that are built from them. */
#include <stdio.h>
#include <string.h>

#include "client/agent/limits.h"
#include "client/integrations/pam/arguments.h"
#include "tests/unit/unit.h"

static const struct pam_attributes attributes = {
    .user = "dev1", .remote_host = "2001:db8::1", .host = "web1.example.org", .service = "sshd", .terminal = "pts-3"};

static bool parse_arguments(const char *argument, struct lapse_error *error)
{
    struct pam_arguments out;
    const char *arguments[] = {"subject=user:%u", "action=sudo", argument};
    return lapse_is_ok(pam_arguments_parse(argument == NULL ? 2 : 3, arguments, &out, error));
}

static struct lapse_error refusal;

static const char *expand_template(enum pam_text kind, const char *text, const struct pam_attributes *with)
{
    static char out[64];
    return lapse_is_ok(pam_template_expand(kind, text, with, out, sizeof out, &refusal)) ? out : NULL;
}

static const char *subject_of(const char *user)
{
    return expand_template(PAM_TEXT_SUBJECT, "user:%u", &(struct pam_attributes){.user = user});
}

Test(pam, arguments_have_defaults_that_are_safe)
{
    struct pam_arguments out;
    struct lapse_error error;
    const char *arguments[] = {"subject=user:%u", "action=sudo"};
    expect(lapse_is_ok(pam_arguments_parse(2, arguments, &out, &error)));
    expect_str_eq(out.socket, "/run/lapse/local.sock");
    expect_str_eq(out.resource, "host/%h");
    expect(out.terminate_sessions && !out.silent && !out.debug);
    expect_gt(out.timeout_ms, LIMIT_AGENT_WAIT_MS);
}

Test(pam, invalid_arguments_are_rejected)
{
    static const char *const wrong[] = {
        "terminate_session=no", "terminate_sessions=maybe", "timeout_ms=", "timeout_ms=-1",
        "timeout_ms=99",        "timeout_ms=60001",         "socket=x",    "debug=1",
        "action=other"};
    struct lapse_error error;
    expect(parse_arguments(NULL, &error) && parse_arguments("terminate_sessions=no", &error) &&
           parse_arguments("timeout_ms=100", &error));
    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++)
        expect_not(parse_arguments(wrong[i], &error), "%s was taken", wrong[i]);
}

Test(pam, arguments_without_a_subject_or_an_action_are_refused)
{
    struct pam_arguments out;
    struct lapse_error error;
    const char *subject[] = {"subject=user:%u"}, *action[] = {"action=sudo"};
    expect_not(lapse_is_ok(pam_arguments_parse(1, subject, &out, &error)));
    expect_not(lapse_is_ok(pam_arguments_parse(1, action, &out, &error)));
}

Test(pam, templates_use_pam_items)
{
    expect_str_eq(expand_template(PAM_TEXT_SUBJECT, "user:%u@example.com", &attributes), "user:dev1@example.com");
    expect_str_eq(expand_template(PAM_TEXT_RESOURCE, "host/%h/%s/%t", &attributes), "host/web1.example.org/sshd/pts-3");
    expect_str_eq(expand_template(PAM_TEXT_RESOURCE, "from/%r/100%%25", &attributes), "from/2001:db8::1/100%25");
    expect_str_eq(expand_template(PAM_TEXT_ACTION, "%s", &attributes), "sshd");
}

Test(pam, templates_fail_when_a_value_is_missing)
{
    const struct pam_attributes empty = {.user = ""};
    expect_null(expand_template(PAM_TEXT_SUBJECT, "", &attributes));
    expect_null(expand_template(PAM_TEXT_SUBJECT, "user:%i", &attributes));
    expect_null(expand_template(PAM_TEXT_SUBJECT, "user:%u", &empty));
    expect_null(expand_template(PAM_TEXT_SUBJECT, "%x", &attributes));
    expect_null(expand_template(PAM_TEXT_SUBJECT, "user:%", &attributes));
}

Test(pam, user_names_are_used_unchanged)
{
    expect_str_eq(subject_of("dev7@corp.example.com"), "user:dev7@corp.example.com");
    expect_str_eq(subject_of("o'dev"), "user:o'dev");
    expect_str_eq(subject_of("dev+7"), "user:dev+7");
    expect_str_eq(subject_of("d\xc3\xa9v"), "user:d\xc3\xa9v");
}

Test(pam, an_unusable_name_is_rejected_with_the_next_step)
{
    expect_null(subject_of("CORP\\dev7"));
    expect(strstr(refusal.message, "NAME@DOMAIN") != NULL && strstr(refusal.message, "winbind") != NULL);
    expect_null(expand_template(PAM_TEXT_SUBJECT, "user:%u@corp.example",
                                &(struct pam_attributes){.user = "dev7@corp.example"}));
    expect(strstr(refusal.message, "subject=user:%u") != NULL, "%s", refusal.message);
}

Test(pam, a_name_does_not_lead_to_another_resource)
{
    static const char *const names[] = {"a/b", "../a", "..", ".", "a\nb", "a\\b", " a", "\xff"};
    static const char *const written[][2] = {{"*", "home/%2A"},
                                             {"a b", "home/a%20b"},
                                             {"%u", "home/%25u"},
                                             {"a@b", "home/a@b"},
                                             {"\xc3\xa4", "home/%C3%A4"}};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        const struct pam_attributes hostile = {.user = names[i]};
        expect_null(expand_template(PAM_TEXT_RESOURCE, "home/%u", &hostile), "\"%s\" was taken", names[i]);
        expect_null(subject_of(names[i]), "\"%s\" was taken as a person", names[i]);
    }
    for (size_t i = 0; i < sizeof written / sizeof written[0]; i++) {
        const struct pam_attributes odd = {.user = written[i][0]};
        expect_str_eq(expand_template(PAM_TEXT_RESOURCE, "home/%u", &odd), written[i][1]);
    }
}

Test(pam, strings_are_never_truncated)
{
    char name[80];
    memset(name, 'a', sizeof name);
    name[60] = '\0';
    const struct pam_attributes longest = {.user = name};
    expect_str_eq(expand_template(PAM_TEXT_SUBJECT, "%u", &longest), name);
    expect_null(expand_template(PAM_TEXT_SUBJECT, "user:%u", &longest));
    expect_null(expand_template(PAM_TEXT_RESOURCE, "home/%u", &longest));
}
