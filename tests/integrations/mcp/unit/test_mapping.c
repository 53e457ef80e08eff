/* Tests the mapping from an MCP call to its resource. All spellings of a target must map to the same resource. */
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/check.h"
#include "client/integrations/mcp/limits.h"
#include "client/integrations/mcp/mapping.h"
#include "tests/unit/unit.h"

static const struct mcp_mappings mappings = {3,
                                             {{"query", "${database}/tables/${table_name}", "read"},
                                              {"open", "${path:path}", "call"},
                                              {"copy", "from/${sources[]:path}\nto/${target:path}", "call"}}};

/* Parses JSON in which single quotes replace double quotes. */
static json_t *parse_json(const char *text)
{
    char copy[4096];
    (void)snprintf(copy, sizeof copy, "%s", text);
    for (char *at = copy; (at = strchr(at, '\'')) != NULL;)
        *at = '"';
    json_t *value = json_loads(copy, JSON_ALLOW_NUL, NULL);
    expect_not_null(value, "%s", text);
    return value;
}

struct example {
    /* `below` has the expected resources after "mcp/s/", separated by spaces, or is NULL if the call must be
     * rejected. */
    const char *json, *below;
};

static void expect_all(enum mcp_kind kind, bool is_entry, const struct example *examples, size_t n)
{
    for (const struct example *example = examples; example < examples + n; example++) {
        struct mcp_target target;
        struct mcp_targets targets = {&target, 1};
        char found[1024] = "";
        json_t *value = parse_json(example->json);
        bool has_one = is_entry ? mcp_target_of_entry(&mappings, "mcp/s", kind, value, &target)
                                : lapse_is_ok(mcp_targets_of_call(&mappings, "mcp/s", kind, value, &targets, NULL));
        expect_eq(has_one, example->below != NULL, "%s", example->json);
        for (size_t i = 0, len = 0; has_one && i < targets.n; i++)
            len += (size_t)snprintf(found + len, sizeof found - len, " %.200s",
                                    targets.items[i].resource + strlen("mcp/s/"));
        if (has_one)
            expect_str_eq(found + 1, example->below, "%s", found);
        if (!is_entry)
            free(targets.items);
        json_decref(value);
    }
}

Test(mcp_mapping, a_name_is_one_plain_segment_or_is_refused)
{
    static const struct example tools[] = {{"{'name':'drop_db'}", "drop_db"},
                                           {"{'name':'drop\\u005fdb'}", "drop_db"},
                                           {"{'name':'=?base64?ZHJvcF9kYg==?='}"},
                                           {"{'name':'drop%5Fdb'}"},
                                           {"{'name':'github/list_issues'}", "github/list_issues"},
                                           {"{'name':'context7:get-docs'}", "context7:get-docs"},
                                           {"{'name':'Create Share'}", "Create%20Share"},
                                           {"{'name':'a/../drop_db'}"},
                                           {"{'name':'/drop_db'}"},
                                           {"{'name':'drop_db/'}"},
                                           {"{'name':'Open/srv/a.txt'}"},
                                           {"{'name':'drop_db '}"},
                                           {"{'name':'drop_db\\u0000x'}"},
                                           {"{'name':'..'}"},
                                           {"{'name':'*'}"},
                                           {"{'name':'@prompts'}"},
                                           {"{'name':''}"},
                                           {"{'name':7}"},
                                           {"{}"},
                                           {"{'name':'Query','arguments':{'database':'a','table_name':'b'}}"}};
    static const struct example prompts[] = {{"{'name':'query'}", "@prompts/query"}};
    expect_all(MCP_TOOL, false, tools, ARRAY_LEN(tools));
    expect_all(MCP_PROMPT, false, prompts, ARRAY_LEN(prompts));
}

Test(mcp_mapping, arguments_are_part_of_the_resource_and_cannot_select_another_one)
{
#define QUERY(more) "{'name':'query','arguments':{'database':'shop'," more "}}"
#define OPEN(path) "{'name':'open','arguments':{'path':'" path "'}}"
    static const struct example examples[] = {
        {QUERY("'table_name':'My orders','sql':'x/y'"), "query/shop/tables/My%20orders"},
        {QUERY("'table_name':12"), "query/shop/tables/12"},
        {QUERY("'table_name':'*'"), "query/shop/tables/%2A"},
        {QUERY("'table_name':'a/b'")},
        {QUERY("'table_name':'..'")},
        {QUERY("'table_name':''")},
        {QUERY("'table_name':'a\\u0000b'")},
        {QUERY("'table_name':['a']")},
        {QUERY("'table_name':1.5")},
        {QUERY("'table_name':9007199254740993")},
        {QUERY("'x':1")},
        {QUERY("'table_name':'a','Database':'hr'")},
        {QUERY("'table_name':'a','tableName':'b'")},
        {QUERY("'table_name':'a','databa\\u017fe':'hr'")},
        {"{'name':'query'}"},
        {"{'name':'query','arguments':[]}"},
        {OPEN("/srv/a.txt"), "open/srv/a.txt"},
        {OPEN("/srv/"), "open/srv"},
        {OPEN("/")},
        {OPEN("srv/a")},
        {OPEN("~/a")},
        {OPEN("/srv/../etc")},
        {OPEN("/srv//a")},
        {OPEN("/srv/./a")},
        {OPEN("/srv\\\\..\\\\etc")}};
    expect_all(MCP_TOOL, false, examples, ARRAY_LEN(examples));
}

Test(mcp_mapping, all_spellings_of_a_uri_are_one_resource)
{
#define SECRET "@resources/file/-/etc/secret"
    static const struct example examples[] = {{"{'uri':'file:///etc/secret'}", SECRET},
                                              {"{'uri':'FILE://LocalHost/etc/secret/'}", SECRET},
                                              {"{'uri':'file:/etc/s%65cret'}", SECRET},
                                              {"{'uri':'file:///etc/secret?x#y'}", SECRET},
                                              {"{'uri':'db://Shop/a%20b'}", "@resources/db/shop/a%20b"},
                                              {"{'uri':'db://shop'}", "@resources/db/shop"},
                                              {"{'uri':'urn:isbn:1'}", "@resources/urn/-/isbn:1"},
                                              {"{'uri':'file:///etc/x/../secret'}"},
                                              {"{'uri':'file:///etc/x/%2e%2E/secret'}"},
                                              {"{'uri':'file:///etc%2Fsecret'}"},
                                              {"{'uri':'file:///etc/s%2565cret'}"},
                                              {"{'uri':'file:////etc/secret'}"},
                                              {"{'uri':'file:///etc/sec\\tret'}"},
                                              {"{'uri':'file://-/etc/secret'}"},
                                              {"{'uri':'db://sh%6Fp'}"},
                                              {"{'uri':' file:///etc/secret'}"},
                                              {"{'uri':'file:///etc/secret '}"},
                                              {"{'uri':'file:///etc/secret/.. '}"},
                                              {"{'uri':'file:///tmp/x?/../../etc/secret'}"},
                                              {"{'uri':'file:///tmp/x#%2F%2e%2E%2F.%2e/etc/secret'}"},
                                              {"{'uri':'file:///tmp/x?\\\\..\\\\..\\\\secret'}"},
                                              {"{'uri':'file:///etc/secret?range=a..b&c=/d'}", SECRET},
                                              {"{'uri':'HTTPS://Wiki:8443/a'}", "@resources/https/wiki:8443/a"},
                                              {"{'uri':'https://wiki:443/a'}", "@resources/https/wiki/a"},
                                              {"{'uri':'http://wiki:/a'}", "@resources/http/wiki/a"},
                                              {"{'uri':'http://wiki:080/a'}"},
                                              {"{'uri':'https:wiki/a'}"},
                                              {"{'uri':'https:///wiki/a'}"},
                                              {"{'uri':'https://x@wiki/a'}"},
                                              {"{'uri':'https://\\uff57iki/a'}"},
                                              {"{'uri':'db://shop:/a'}", "@resources/db/shop/a"},
                                              {"{'uri':'db://shop:80/a'}", "@resources/db/shop:80/a"},
                                              {"{'uri':'db://[::1]:5432/a'}", "@resources/db/%5B::1%5D:5432/a"},
                                              {"{'uri':'db://shop:05432/a'}"},
                                              {"{'uri':'db://@shop/a'}"},
                                              {"{'uri':'db://:@shop/a'}"},
                                              {"{'uri':'db://-:/a'}"},
                                              {"{'uri':'file://\\uff4cocalhost/etc/secret'}"},
                                              {"{'uri':'ftp://wiki:21/a'}", "@resources/ftp/wiki/a"},
                                              {"{'uri':'wss:wiki/a'}"},
                                              {"{'uri':'/etc/secret'}"},
                                              {"{'uri':':x'}"},
                                              {"{}"}};
    expect_all(MCP_RESOURCE, false, examples, ARRAY_LEN(examples));
}

Test(mcp_mapping, a_list_entry_covers_all_of_its_expansions)
{
    static const struct example tools[] = {{"{'name':'echo'}", "echo"},
                                           {"{'name':'query'}", "query/*"},
                                           {"{'name':'a b'}", "a%20b"},
                                           {"{'name':'a*'}"},
                                           {"[]"}};
    static const struct example resources[] = {{"{'uri':'db://shop/a','name':'n'}", "@resources/db/shop/a"},
                                               {"{'uriTemplate':'db://shop/t{id}'}", "@resources/db/shop/*"},
                                               {"{'uriTemplate':'db://{name}/x'}", "@resources/db/*"},
                                               {"{'uriTemplate':'https://{host}/x'}", "@resources/https/*"},
                                               {"{'uriTemplate':'file:///{path}'}", "@resources/file/-/*"},
                                               {"{'uriTemplate':'urn:{id}'}", "@resources/urn/-/*"},
                                               {"{'uriTemplate':'{all}'}"},
                                               {"{'uriTemplate':7}"}};
    expect_all(MCP_TOOL, true, tools, ARRAY_LEN(tools));
    expect_all(MCP_RESOURCE, true, resources, ARRAY_LEN(resources));
}

Test(mcp_mapping, an_unsupported_template_is_rejected)
{
    static const char *const wrong[] = {"${a", "x${a}", "${}",        "${a b}",        "${a:path}/b", "a//b",
                                        "..",  "*",     "${a:other}", "${a[]}/${b[]}", "${[]}",       "${a:path[]}"};
    static struct mcp_mappings made;
    const struct settings_part part = mcp_mappings_part(&made);
    struct lapse_error error;
    void *item, *other;
    expect(lapse_is_ok(part.get(&made, "query", 1, &item, &error)));
    expect_not(lapse_is_ok(part.get(&made, "Query", 1, &other, &error)));
    for (size_t i = 0; i < ARRAY_LEN(wrong); i++)
        expect_not(lapse_is_ok(settings_set(part.table, NULL, "resource-suffix", wrong[i], item, &error)), "%s",
                   wrong[i]);
    expect(lapse_is_ok(settings_set(part.table, NULL, "resource-suffix", "${a}/b/${c:path}", item, &error)));
}

Test(mcp_mapping, a_call_has_a_target_for_each_suffix_and_array_element)
{
#define COPY(sources) "{'name':'copy','arguments':{'target':'/t','sources':" sources "}}"
    static const struct example examples[] = {{COPY("['/a','/b','/a/']"), "copy/from/a copy/from/b copy/to/t"},
                                              {COPY("['/a','/b/../c']")},
                                              {COPY("['/a',['/b']]")},
                                              {COPY("[]")},
                                              {COPY("'/a'")},
                                              {"{'name':'copy','arguments':{'sources':['/a']}}"}};
    expect_all(MCP_TOOL, false, examples, ARRAY_LEN(examples));
}

/* Returns the CPU time for mapping a call that has `n` sources, and a further argument with a very long name. */
static clock_t time_long_name(uint32_t n)
{
    static char name[LIMIT_MCP_REQUEST_BYTES];
    struct mcp_targets targets;
    json_t *params = parse_json(COPY("[]")), *arguments = json_object_get(params, "arguments");
    json_object_set_new(arguments, memset(name, '_', sizeof name - 1), json_null());
    for (uint32_t i = 0; i < n; i++)
        json_array_append_new(json_object_get(arguments, "sources"), json_sprintf("/%u", i));
    const clock_t began = clock();
    expect(lapse_is_ok(mcp_targets_of_call(&mappings, "mcp/s", MCP_TOOL, params, &targets, NULL)));
    const clock_t used = clock() - began;
    free(targets.items);
    json_decref(params);
    return used;
}

Test(mcp_mapping, G8_the_names_of_arguments_are_not_scanned_again_for_each_array_element)
{
    expect(time_long_name(LIMIT_MCP_TARGETS - 1) < 16 * time_long_name(1) + CLOCKS_PER_SEC / 10);
}

Test(mcp_mapping, G8_the_number_of_targets_is_limited)
{
    json_t *params = parse_json(COPY("[]"));
    for (uint32_t n = 1; n <= LIMIT_MCP_TARGETS; n++) {
        struct mcp_targets targets;
        json_array_append_new(json_object_get(json_object_get(params, "arguments"), "sources"), json_sprintf("/%u", n));
        expect_eq(lapse_is_ok(mcp_targets_of_call(&mappings, "mcp/s", MCP_TOOL, params, &targets, NULL)),
                  n < LIMIT_MCP_TARGETS);
        free(targets.items);
    }
    json_decref(params);
}
