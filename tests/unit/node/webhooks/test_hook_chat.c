/* Tests chat notifications in the formats of Slack and Teams. The input events use the JSON form that programs
 * receive. */
#include <jansson.h>
#include <stdio.h>

#include "base/check.h"
#include "node/webhooks/hook_chat.h"
#include "proto/api/json.h"
#include "tests/unit/unit.h"

#define GRANT "01KDVDJ1J030G60R30C1G60R30"

static struct hook_options slack = {.kind = HOOK_SLACK, .console = "https://lapse.example.com"};
static struct hook_options teams = {.kind = HOOK_TEAMS, .console = "https://lapse.example.com"};
static struct hook_options bare = {.kind = HOOK_SLACK};
static struct hook_digest digest;
static struct buf headers, body;

static void setup(void)
{
    buf_init(&headers, LIMIT_HEADER_BYTES);
    buf_init(&body, LIMIT_MESSAGE_OUT);
}

static void teardown(void)
{
    hook_digest_clear(&digest);
    buf_free(&headers);
    buf_free(&body);
}

TestSuite(hook_chat, .init = setup, .fini = teardown);

static void add_event(const struct hook_options *hook, const char *event)
{
    struct lapse_error error = {.message = ""};
    struct buf bytes;
    buf_init(&bytes, LIMIT_MESSAGE_OUT);
    expect(lapse_is_ok(json_to_message("lapse.v1.Event", slice_str(event), &bytes, &error)), "%s", error.message);
    expect(hook_digest_add(&digest, hook, buf_slice(&bytes)));
    buf_free(&bytes);
}

/* Returns the message for all events that were added. */
static json_t *render_message(const struct hook_options *hook)
{
    json_error_t error;
    hook_digest_write(&digest, hook, &headers, &body);
    json_t *value = json_loadb((const char *)body.data, body.len, JSON_REJECT_DUPLICATES, &error);
    expect_not_null(value, "%s", error.text);
    return value;
}

static void expect_text(const struct hook_options *hook, const char *expected)
{
    json_t *value = render_message(hook);
    expect_str_eq(hook_text(value, "text"), expected);
    json_decref(value);
}

/* Returns an event about a grant. `more` has additional members of the grant. */
static const char *of_grant(const char *type, const char *actor, const char *more)
{
    static char text[8192];
    (void)snprintf(text, sizeof text,
                   "{\"revision\":7,\"time_ms\":1767225600000,\"type\":\"EVENT_%s\",\"actor\":\"%s\",\"grant\":{\"id\":"
                   "\"" GRANT "\",\"subject\":\"user:dev1\",\"resource\":\"db/prod/orders\",\"actions\":[\"insert\","
                   "\"select\"]%s}}",
                   type, actor, more);
    return text;
}

#define PENDING ",\"state\":\"PENDING\",\"duration_ms\":3600000"

#define EXTENDED "01JD8Z5M3N0V6Q2R4T8W9X1Y70"
/* The access began two hours before the end of the extended grant. */
#define EXTENSION ",\"extends\":\"" EXTENDED "\",\"access_started_ms\":1767220000000,\"duration_ms\":3600000"
#define SHORTENED ",\"approved_duration_ms\":1800000,\"requested_duration_ms\":3600000"

static void expect_within(const char *event, const char *expected)
{
    hook_digest_clear(&digest);
    add_event(&slack, event);
    json_t *value = render_message(&slack);
    expect_not_null(strstr(hook_text(value, "text"), expected), "%s", hook_text(value, "text"));
    json_decref(value);
}

Test(hook_chat, an_extension_names_the_extended_grant_and_the_total_duration)
{
    expect_within(of_grant("REQUESTED", "user:dev1", EXTENSION ",\"state\":\"PENDING\",\"deadline_ms\":1767230800000"),
                  " for 1h\nExtends: `" EXTENDED "`, to a total of 3h\n");
    expect_within(
        of_grant("APPROVED", "user:oncall", EXTENSION SHORTENED ",\"state\":\"PENDING\",\"deadline_ms\":1767230800000"),
        " for 30m instead of 1h\nExtends: `" EXTENDED "`, to a total of 2h30m\n");
    expect_within(of_grant("APPROVED", "user:oncall",
                           EXTENSION SHORTENED
                           ",\"state\":\"APPROVED\",\"approved_ms\":1767225600000,\"deadline_ms\":1767229000000"),
                  " for 30m instead of 1h\nExtends: `" EXTENDED "`, to a total of 2h30m\n");
}

Test(hook_chat, a_request_message_has_the_subject_resource_duration_reason_approvers_and_link)
{
    add_event(&slack, of_grant("REQUESTED", "user:dev1",
                               PENDING ",\"justification\":\"the nightly export failed\",\"ticket\":\"OPS-12\""));
    expect_text(&slack, "`user:dev1` requested access: `insert`, `select` on `db/prod/orders` for 1h\n"
                        "Why: `the nightly export failed`\n"
                        "Ticket: `OPS-12`\n"
                        "Who can approve: any approver\n"
                        "<https://lapse.example.com/#/request/" GRANT "|Open in the console>");
}

Test(hook_chat, without_a_console_a_request_message_shows_the_command)
{
    add_event(&bare, of_grant("REQUESTED", "user:lead", PENDING));
    expect_text(&bare, "`user:lead` requested access for `user:dev1`: `insert`, `select` on `db/prod/orders` for 1h\n"
                       "Who can approve: any approver\n"
                       "Decide: `lapse approve " GRANT "` or `lapse deny " GRANT "`");
}

Test(hook_chat, the_listed_approvers_are_those_of_the_current_step)
{
    add_event(&slack,
              of_grant("APPROVED", "user:lead",
                       PENDING ",\"approvals\":[{\"approver\":\"user:lead\",\"comment\":\"go\"}],\"steps\":[{\"count\":"
                               "1,\"approvers\":\"group:lead\"},{\"count\":2,\"approvers\":\"group:dba user:cto\"}]"));
    expect_text(
        &slack,
        "`user:lead` gave one of several required approvals for the request of `user:dev1`: `insert`, `select` on "
        "`db/prod/orders` for 1h\n"
        "Comment: `go`\n"
        "Who can approve: 2 of `group:dba user:cto`\n"
        "<https://lapse.example.com/#/request/" GRANT "|Open in the console>");
}

/* Adds an event about the member of the bundle GRANT whose ID ends with the digit `position`. */
static void add_member(const char *type, const char *actor, int position, const char *more)
{
    char text[1024];
    (void)snprintf(text, sizeof text,
                   "{\"type\":\"EVENT_%s\",\"actor\":\"%s\",\"grant\":{\"id\":\"%.25s%d\",\"bundle_id\":\"" GRANT "\","
                   "\"subject\":\"user:dev1\",\"resource\":\"db/r%d\",\"actions\":[\"read\"]%s}}",
                   type, actor, GRANT, position, position, more);
    add_event(&bare, text);
}

#define MEMBER_IDS GRANT " 01KDVDJ1J030G60R30C1G60R31"

Test(hook_chat, the_members_of_a_bundle_share_one_note_whose_command_names_exactly_them)
{
    add_member("REQUESTED", "user:dev1", 0, PENDING);
    add_member("REQUESTED", "user:dev1", 1, PENDING ",\"steps\":[{\"count\":1,\"approvers\":\"group:dba\"}]");
    add_member("REQUESTED", "user:dev1", 2, PENDING ",\"automatic\":true");
    expect_text(&bare, "`user:dev1` requested access: `read` on `db/r0` for 1h\n"
                       "And: `read` on `db/r1` for 1h\n"
                       "Who can approve: `db/r0` needs any approver\n"
                       "Who can approve: `db/r1` needs `group:dba`\n"
                       "Decide: `lapse approve " MEMBER_IDS "` or `lapse deny " MEMBER_IDS "`");
}

Test(hook_chat, decisions_on_a_bundle_share_a_note_only_if_they_have_the_same_actor)
{
    add_member("DENIED", "user:lead", 0, "");
    add_member("DENIED", "user:lead", 1, "");
    add_member("DENIED", "user:oncall", 2, "");
    expect_text(&bare, "`user:lead` denied the request of `user:dev1`: `read` on `db/r0`\n"
                       "And: `read` on `db/r1`\n"
                       "More: `lapse get " GRANT "`\n\n"
                       "`user:oncall` denied the request of `user:dev1`: `read` on `db/r2`\n"
                       "More: `lapse get 01KDVDJ1J030G60R30C1G60R32`");
}

/* Hostile input for the user-supplied fields. */
#define HOSTILE "<!channel> <@U123> *b* _i_ `c` <http://evil.example|click> [x](http://evil.example) @all & \\n\\u202e!"
#define SHOWN "<!channel> <@U123> *b* _i_ `c` <http://evil.example|click> [x](http://evil.example) @all & <U+202E>!"

Test(hook_chat, user_input_is_escaped_for_slack)
{
    add_event(&slack, of_grant("REVOKED", "user:oncall", ",\"reason\":\"" HOSTILE "\""));
    json_t *value = render_message(&slack), *element;
    expect_not_null(strstr(hook_text(value, "text"),
                           "\nWhy: `&lt;!channel&gt; &lt;@U123&gt; *b* _i_ 'c' &lt;http://evil.example|click&gt; "
                           "[x](http://evil.example) @all &amp; &lt;U+202E&gt;!`\n"));
    json_t *section =
        json_array_get(json_object_get(json_array_get(json_object_get(value, "blocks"), 0), "elements"), 0);
    size_t i;
    int shown = 0;
    json_array_foreach (json_object_get(section, "elements"), i, element) {
        shown += strcmp(hook_text(element, "text"), SHOWN) == 0;
        bool links = strcmp(hook_text(element, "type"), "link") == 0;
        expect(strcmp(hook_text(element, "type"), "text") == 0 ||
               (links && strcmp(hook_text(element, "url"), "https://lapse.example.com/#/request/" GRANT) == 0));
    }
    expect_eq(shown, 1);
    json_decref(value);
}

static const json_t *card_of(const json_t *value)
{
    return json_object_get(json_array_get(json_object_get(value, "attachments"), 0), "content");
}

Test(hook_chat, user_input_is_escaped_for_teams)
{
    add_event(&teams, of_grant("REVOKED", "user:oncall", ",\"reason\":\"" HOSTILE "\""));
    json_t *value = render_message(&teams);
    const json_t *lines = json_object_get(card_of(value), "body"), *why = json_array_get(lines, 1);
    expect_eq(json_array_size(lines), 3);
    expect_str_eq(hook_text(why, "type"), "RichTextBlock", "a TextBlock has Markdown");
    expect_str_eq(hook_text(json_array_get(json_object_get(why, "inlines"), 2), "text"), SHOWN);
    expect_str_eq(hook_text(json_array_get(lines, 2), "text"),
                  "[Open in the console](https://lapse.example.com/#/request/" GRANT ")");
    json_decref(value);
}

Test(hook_chat, each_event_has_a_message)
{
#define ABOUT(type, actor, member, more)                                                                               \
    "{\"revision\":7,\"time_ms\":1767225600000,\"type\":\"EVENT_" type "\",\"actor\":\"" actor "\",\"" member          \
    "\":{" more "}}"
#define REVIEW "\"name\":\"" GRANT "\",\"subject\":\"user:dev1\",\"resource\":\"db/prod\""
    static const char what[] = "`insert`, `select` on `db/prod/orders`";
    char grants[8][8192];
    static const struct {
        const char *type, *actor, *more, *sentence;
    } about_grants[] = {
        {"APPROVED", "user:lead", ",\"state\":\"APPROVED\",\"duration_ms\":60000",
         "`user:lead` approved the request of `user:dev1`: %s for 1m"},
        {"APPROVED", "user:dev1", ",\"automatic\":true,\"deadline_ms\":1767232800000",
         "`user:dev1` was granted access by policy: %s for 2h"},
        {"DENIED", "user:lead", "", "`user:lead` denied the request of `user:dev1`: %s"},
        {"CANCELLED", "user:dev1", "", "`user:dev1` cancelled the request: %s"},
        {"TIMED_OUT", "", "", "No approver decided in time on the request of `user:dev1`: %s"},
        {"REVOKED", "user:oncall", ",\"break_glass\":true",
         "Break-glass: `user:oncall` revoked the access of `user:dev1`: %s"},
        {"EXPIRED", "", "", "Access expired for `user:dev1`: %s"},
        {"COMPLETED", "user:dev1", "", "`user:dev1` completed the grant: %s"},
    };
    static const struct {
        const char *event, *sentence;
    } others[] = {
        {ABOUT("LOCKED", "user:oncall", "lock",
               "\"kind\":\"LOCK_SUBJECT\",\"target\":\"user:dev1\",\"until_ms\":1767232800000"),
         "`user:oncall` locked `user:dev1` for 2h"},
        {ABOUT("LOCKED", "user:hr", "lock", "\"kind\":\"LOCK_SUBJECT\",\"target\":\"user:dev1\",\"offboarded\":true"),
         "`user:hr` offboarded `user:dev1`"},
        {ABOUT("LOCKED", "user:oncall", "lock", "\"target\":\"user:dev1\",\"offboarded\":true,\"locked_ms\":1000"),
         "`user:oncall` kept the existing lock on `user:dev1`"},
        {ABOUT("UNLOCKED", "", "lock", "\"kind\":\"LOCK_RESOURCE\",\"target\":\"db/prod\""),
         "The cluster removed the lock on `db/prod`"},
        {ABOUT("BULK_REVOCATION_COMPLETED", "user:oncall", "bulk_revocation", "\"by\":\"user:oncall\",\"grants\":212"),
         "`user:oncall` revoked 212 grants at once"},
        {ABOUT("REVIEW_OPENED", "", "review", REVIEW ",\"due_ms\":1767312000000"),
         "Break-glass access of `user:dev1` to `db/prod`, to be reviewed within 1d"},
        {ABOUT("REVIEW_OVERDUE", "", "review", REVIEW),
         "Overdue: no review yet for the break-glass access of `user:dev1` to `db/prod`"},
        {ABOUT("REVIEW_CLOSED", "user:lead", "review",
               REVIEW ",\"closed_by\":\"user:lead\",\"verdict\":\"REVIEW_JUSTIFIED\""),
         "`user:lead` reviewed the break-glass access of `user:dev1` to `db/prod`: justified"},
    };
    for (size_t i = 0; i < ARRAY_LEN(about_grants) + ARRAY_LEN(others); i++) {
        char expected[512];
        bool of = i < ARRAY_LEN(about_grants);
        const char *event =
            of ? strcpy(grants[i], of_grant(about_grants[i].type, about_grants[i].actor, about_grants[i].more))
               : others[i - ARRAY_LEN(about_grants)].event;
        if (of)
            (void)snprintf(expected, sizeof expected, about_grants[i].sentence, what);
        else
            (void)snprintf(expected, sizeof expected, "%s", others[i - ARRAY_LEN(about_grants)].sentence);
        hook_digest_clear(&digest);
        add_event(&slack, event);
        json_t *value = render_message(&slack);
        char first[512];
        (void)snprintf(first, sizeof first, "%.*s", (int)strcspn(hook_text(value, "text"), "\n"),
                       hook_text(value, "text"));
        expect_str_eq(first, expected);
        json_decref(value);
    }
}

Test(hook_chat, irrelevant_events_are_not_posted)
{
    /* Not announced, because an APPROVED event follows. */
    add_event(&slack, of_grant("REQUESTED", "user:dev1", ",\"automatic\":true"));
    /* Not announced, because BULK_REVOCATION_COMPLETED follows. */
    add_event(&slack, "{\"revision\":9,\"barrier_id\":5,\"type\":\"EVENT_REVOKED\",\"grant\":{}}");
    add_event(&slack, "{\"revision\":9,\"type\":\"EVENT_LOCKED\",\"lock\":{\"kind\":\"LOCK_LOGIN\"}}");
    add_event(&slack,
              "{\"revision\":9,\"type\":\"EVENT_BULK_REVOCATION_COMPLETED\",\"bulk_revocation\":{\"by\":\"user:hr\"}"
              "}"); /* This bulk revocation revoked no grant. */
    add_event(&slack, "{\"revision\":9,\"type\":\"EVENT_LEVEL_RAISED\"}");
    expect_eq(digest.n, 0);
    expect_not(hook_digest_add(&digest, &slack, slice_str("\x0A")), "no event");
}

static int count_of(const char *text, const char *words)
{
    int n = 0;
    for (const char *at = text; (at = strstr(at, words)) != NULL; at++)
        n++;
    return n;
}

Test(hook_chat, a_thousand_events_are_one_message_with_notes_only_for_actions)
{
    for (int i = 0; i < 1000; i++)
        add_event(&slack,
                  i == 500 ? of_grant("REQUESTED", "user:dev2", PENDING) : of_grant("REVOKED", "user:oncall", ""));
    expect_eq(digest.n, 1000);
    json_t *value = render_message(&slack);
    const char *text = hook_text(value, "text");
    expect_eq(count_of(text, "requested access"), 1);
    expect_eq(count_of(text, "revoked the access"), 0);
    expect_not_null(strstr(text, "\n\nAnd 999 revocations. See `lapse audit query`"));
    json_decref(value);
}

/* Each string has its maximum length and consists of the characters with the longest encoding. */
Test(hook_chat, a_message_never_exceeds_the_chat_limit)
{
    char long_text[6 * 320 + 1] = "", more[3 * sizeof long_text + 256];
    for (int i = 0; i < 320; i++)
        strcat(long_text, i % 2 == 0 ? "\\u202e" : "\\\"");
    (void)snprintf(more, sizeof more,
                   PENDING ",\"justification\":\"%s\",\"ticket\":\"%s\",\"steps\":[{\"count\":1,\"approvers\":\"%s\"}]",
                   long_text, long_text, long_text);
    const struct hook_options *const kinds[] = {&slack, &teams};
    for (size_t k = 0; k < ARRAY_LEN(kinds); k++) {
        hook_digest_clear(&digest);
        for (uint32_t i = 0; i < 2 * HOOK_NOTES_MAX; i++)
            add_event(kinds[k], of_grant("REQUESTED", "user:dev1", more));
        json_decref(render_message(kinds[k]));
        expect_leq(body.len, HOOK_CHAT_BYTES_MAX);
        expect_eq(digest.n, 2 * HOOK_NOTES_MAX, "those that were left out are counted");
        expect_geq(digest.n_notes, 1);
    }
}

Test(hook_chat, only_the_expiry_of_a_role_is_posted)
{
#define OF_TERM(more)                                                                                                  \
    "{\"type\":\"EVENT_ROLES_CHANGED\",\"role_expiry\":{\"member\":\"user:lead1\",\"roles\":[\"approver\","            \
    "\"auditor\"],"                                                                                                    \
    "\"owner\":\"user:boss\"" more "}}"
    add_event(&bare, OF_TERM(""));
    add_event(&bare, OF_TERM(",\"ended\":\"REMOVED\""));
    add_event(&bare, OF_TERM(",\"ended\":\"EXPIRED\""));
    add_event(&bare, OF_TERM(",\"ended\":\"NOT_CERTIFIED\""));
    expect_text(&bare, "Roles expired for `user:lead1`: `approver`, `auditor`\nOwner: `user:boss`\n\n"
                       "Roles expired for `user:lead1` because they were not certified: `approver`, `auditor`\nOwner: "
                       "`user:boss`");
}

Test(hook_chat, only_leavers_who_had_access_are_posted)
{
#define OF_LEAVER(type, state, person)                                                                                 \
    "{\"type\":\"EVENT_" type "\",\"leaver\":{\"scim_client\":\"hr\",\"state\":\"LEAVER_" state                        \
    "\",\"person\":\"" person "\"}}"
    add_event(&bare, OF_LEAVER("DISABLED", "DISABLED", ""));
    add_event(&bare, OF_LEAVER("NOT_DISABLED", "HELD", "user:dev2"));
    add_event(&bare, OF_LEAVER("NOT_DISABLED", "LAST_OPERATOR", "user:ops"));
    add_event(&bare, OF_LEAVER("DISABLED", "DISABLED", "user:dev1"));
    expect_text(
        &bare, "The SCIM client `hr` tried to disable `user:ops`, who is the last operator and therefore keeps access: "
               "assign the operator role to another user\n\nThe SCIM client `hr` disabled `user:dev1`");
}
