/* Tests SCIM messages as providers send them: the effect of PATCH and PUT on users and groups, and filter matching. */
#include <stdlib.h>

#include "base/check.h"
#include "node/identity/scim/scim_message.h"
#include "tests/unit/unit.h"

#define U7 "00000000000000000000000000000007"
#define U8 "00000000000000000000000000000008"
#define OPERATIONS(list) "{'Operations':[" list "]}"

/* JSON with single quotes; a backquote stands for an escaped double quote. */
static json_t *parse_json(const char *text)
{
    char plain[1024], *at = plain;
    for (; *text != '\0'; text++) {
        if (*text == '`')
            *at++ = '\\';
        *at++ = *text == '\'' || *text == '`' ? '"' : *text;
    }
    json_t *json = json_loadb(plain, (size_t)(at - plain), 0, NULL);
    expect_not_null(json, "%.*s", (int)(at - plain), plain);
    return json;
}

static void expect_json(const json_t *json, const char *text)
{
    json_t *expected = parse_json(text);
    char *shown = json_dumps(json, JSON_SORT_KEYS);
    expect(json_equal(json, expected), "%s is not %s", shown, text);
    free(shown);
    json_decref(expected);
}

/* Applies a PATCH or PUT to the inactive user dev1, or to the group of that name, and returns the result. */
static struct scim_draft apply_update(enum scim_type type, const char *text, struct scim_error *error)
{
    const struct scim_resource was = {
        .external_name = slice_str("dev1"), .external_id = slice_str("x1"), .inactive = type == SCIM_USERS};
    struct scim_draft draft;
    json_t *body = parse_json(text);
    scim_draft_init(&draft, type, &was);
    if ((scim_member(body, "Operations") != NULL ? scim_draft_patch : scim_draft_replace)(&draft, body, error))
        error->type = "";
    json_decref(body);
    return draft;
}

Test(scim, a_remove_of_one_member_leaves_the_others)
{
    static const struct {
        const char *body, *members;
        bool replaces;
    } cases[] = {
        {OPERATIONS("{'op':'Remove','path':'members','value':[{'value':'" U7 "'}]}"), "{'" U7 "':false}"},
        {OPERATIONS("{'op':'remove','path':'members[value eq `" U7 "`]'}"), "{'" U7 "':false}"},
        {OPERATIONS("{'op':'Remove','path':'members','value':[]}"), "{}"},
        {OPERATIONS("{'op':'Add','path':'Members','value':[{'value':'u9'},{'value':'" U8 "'}]}"), "{'" U8 "':true}"},
        {OPERATIONS("{'op':'replace','value':{'id':'other','displayName':'dba'}}"), "{}"},
        {OPERATIONS("{'op':'add','path':'members','value':{'value':'" U8 "'}},{'op':'remove','path':'members'}"), "{}",
         true},
        {"{'displayName':'dba','members':[{'value':'" U8 "','display':'dev2'}]}", "{'" U8 "':true}", true},
        {"{'displayName':'dba','members':null}", "{}", true},
        {"{'displayName':'dba','members':[]}", "{}", true},
        {"{'displayName':'dba'}", "{}"},
        {OPERATIONS("{'op':'replace','value':{'members':null}}"), "{}", true},
        {OPERATIONS("{'op':'add','path':'members','value':null}"), "{}"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct scim_error error;
        struct scim_draft draft = apply_update(SCIM_GROUPS, cases[i].body, &error);
        expect(error.type[0] == '\0' && draft.replaces_members == cases[i].replaces, "%s", cases[i].body);
        expect_json(draft.members, cases[i].members);
        scim_draft_free(&draft);
    }
}

Test(scim, active_may_be_a_string_and_only_unambiguous_values_change_it)
{
#define DEV1(more) "{'userName':'dev1','externalId':'x1'," more "}"
    static const char *const cases[][2] = {
        {OPERATIONS("{'op':'Replace','path':'active','value':'True'}"), DEV1("'active':true")},
        {OPERATIONS("{'op':'replace','value':{'ACTIVE':true}},{'op':'Replace','path':'active','value':'False'}"),
         DEV1("'active':false")},
        {OPERATIONS(
             "{'op':'Add','path':'urn:ietf:params:scim:schemas:core:2.0:User:active','value':[{'value':'true'}]}"),
         DEV1("'active':true")},
        {OPERATIONS(
             "{'op':'remove','path':'active'},{'op':'add','path':'phoneNumbers[type eq `work`].value','value':'1'}"),
         DEV1("'active':false")},
        {OPERATIONS("{'op':'replace','value':{'name.givenName':'Dev','title':7}}"),
         DEV1("'active':false,'name':{'givenName':'Dev'}")},
        {OPERATIONS("{'op':'Add','path':'emails[type eq "
                    "`work`].value','value':'a'},{'op':'Replace','path':'emails[type eq `work`].value','value':'b'}"),
         DEV1("'active':false,'emails':[{'type':'work','value':'b'}]")},
        {"{'userName':'dev1'}", DEV1("'active':false")},
        {"{'userName':'dev1','active':null,'name':null,'emails':[],'externalId':null}",
         "{'userName':'dev1','active':false}"},
        {"{'id':'7','meta':{},'userName':'dev1','active':true,'password':'secret','groups':[]}", DEV1("'active':true")},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct scim_error error;
        struct scim_draft draft = apply_update(SCIM_USERS, cases[i][0], &error);
        expect_str_eq(error.type, "");
        expect_json(draft.attributes, cases[i][1]);
        scim_draft_free(&draft);
    }
}

Test(scim, ambiguous_input_is_rejected_by_name)
{
    static const char *const cases[][2] = {
        {OPERATIONS("{'op':'replace','path':'active','value':'no'}"), "invalidValue"},
        {OPERATIONS("{'op':'replace','path':'active'}"), "invalidValue"},
        {OPERATIONS("{'op':'remove','path':'userName'}"), "invalidValue"},
        {OPERATIONS("{'op':'remove'}"), "noTarget"},
        {OPERATIONS("{'op':'move','path':'title'}"), "invalidSyntax"},
        {OPERATIONS("{'op':'remove','path':'emails[type eq'}"), "invalidPath"},
        {"{'active':false}", "invalidValue"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct scim_error error;
        struct scim_draft draft = apply_update(SCIM_USERS, cases[i][0], &error);
        expect(strcmp(error.type, cases[i][1]) == 0, "%s: %s", cases[i][0], error.type);
        scim_draft_free(&draft);
    }
}

Test(scim, filters_match_as_the_rfc_specifies)
{
    static const struct {
        const char *text;
        int matches; /* -1: malformed */
    } cases[] = {
        {"USERNAME EQ \"dEV1\"", 1},
        {"externalId eq \"X1\"", 0},
        {"externalId eq x1", 1},
        {"userName eq \"dev\"", 0},
        {"emails[type eq \"work\"].value eq \"a@b\"", 1},
        {"emails[type eq \"home\"].value eq \"a@b\"", 0},
        {"emails co \"c@\" and emails.type ew \"ORK\"", 1},
        {"active eq false and not (title pr)", 1},
        {"userName pr or title pr and locale pr", 1},
        {"(userName pr or title pr) and locale pr", 0},
        {"userName gt \"dev\" and userName le \"dev1\" and userName sw \"\\u0064\"", 1},
        {"manager eq \"x\"", 0},
        {"title eq null and title ne \"x\"", 1},
        {"displayName pr", 0},
        {"userName eq", -1},
        {"userName eq \"dev1", -1},
        {"userName pr and", -1},
        {"not userName pr", -1},
        {"((((((((userName pr))))))))", -1},
        {"userName pr)", -1},
    };
    json_t *user = parse_json("{'userName':'Dev1','externalId':'x1','active':false,'displayName':'',"
                              "'emails':[{'type':'work','value':'a@b'},{'type':'home','value':'c@d'}]}");
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct scim_error error;
        struct scim_filter *filter = scim_filter_parse(SCIM_USERS, cases[i].text, &error);
        expect_eq(filter == NULL ? -1 : scim_filter_matches(filter, user), cases[i].matches, "%s", cases[i].text);
        scim_filter_free(filter);
    }
    json_decref(user);
}

Test(scim, an_empty_list_equals_null_in_a_filter)
{
    static const char *const matching[] = {"members eq null", "not (members pr)", "not (members ne null)"};
    json_t *group = parse_json("{'displayName':'dba','members':[]}");
    for (size_t i = 0; i < ARRAY_LEN(matching); i++) {
        struct scim_error error;
        struct scim_filter *filter = scim_filter_parse(SCIM_GROUPS, matching[i], &error);
        expect(filter != NULL && scim_filter_matches(filter, group), "%s", matching[i]);
        scim_filter_free(filter);
    }
    json_decref(group);
}
