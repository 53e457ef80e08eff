#include <string.h>

#include "base/check.h"
#include "client/audit/auditor/audit_readable.h"
#include "tests/unit/unit.h"

/* Parses JSON that has apostrophes in place of quotation marks. */
static json_t *parse_json(const char *text)
{
    char copy[128];
    CHECK(strlen(text) < sizeof copy);
    for (size_t i = 0; i <= strlen(text); i++)
        copy[i] = text[i] == '\'' ? '"' : text[i];
    json_t *json = json_loads(copy, 0, NULL);
    CHECK(json != NULL);
    return json;
}

Test(audit_readable, G9_only_differences_between_releases_are_tolerated)
{
    static const struct {
        bool matches;
        const char *hashed, *readable;
        bool is_newer;
    } cases[] = {
        /* The writer is older than the verifier. */
        {true, "{'point':{'id':'a','synchronizing':true}}", "{'point':{'id':'a'}}"},
        {true, "{'exposures':[{'confined':true}]}", "{'exposures':[{}]}"},
        {true, "{'type':'EVENT_POINT_ACTIVATED'}", "{'type':72}"},
        {false, "{'type':'EVENT_POINT_ACTIVATED'}", "{'type':71}"},
        {false, "{'type':'EVENT_POINT_ACTIVATED'}", "{}"},
        {false, "{'type':'EVENT_LOCKED'}", "{'type':24}"},
        {false, "{'actor':'user:dev1','point':{'synchronizing':true}}", "{'point':{}}"},
        {false, "{'point':{'synchronizing':true}}", "{'point':{'synchronizing':false}}"},
        {false, "{'point':{'synchronizing':true}}", "{'point':null}"},
        {false, "{'point':{'synchronizing':true}}", "{}"},
        {false, "{'point':{}}", "{'point':{'synchronizing':true}}"},
        {false, "{'grant':{'state':'ACTIVE'}}", "{'grant':{}}"},
        {false, "{'exposures':[{'confined':true}]}", "{'exposures':[]}"},
        {false, "{}", "{'later':1}"},
        /* The event has parts that the verifier does not know. */
        {true, "{}", "{'later':1}", true},
        {true, "{'type':999}", "{'type':'EVENT_LATER'}", true},
        {true, "{'point':{'synchronizing':true}}", "{'point':{}}", true},
        {false, "{'type':999}", "{'type':'EVENT_REVOKED'}", true},
        {false, "{'level':4}", "{'level':'9'}", true},
        {false, "{}", "{'actor':'user:dev1'}", true},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        json_t *hashed = parse_json(cases[i].hashed), *readable = parse_json(cases[i].readable);
        expect_eq(audit_readable_matches(hashed, cases[i].is_newer, readable), cases[i].matches, "%s as %s",
                  cases[i].hashed, cases[i].readable);
        json_decref(hashed);
        json_decref(readable);
    }
}
