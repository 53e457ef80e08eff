/* Tests that the parser of plain JSON accepts only what jansson accepts, with the same values. */
#include <jansson.h>

#include "base/check.h"
#include "client/agent/http/plain_json.h"
#include "tests/sim/prng.h"
#include "tests/unit/unit.h"

static const char *const bodies[] = {
    "{\"program\":\"5a0c\",\"connection\":\"c 17\",\"subject\":\"user:dev1\",\"address\":\"\"}",
    "{\"program\": \"5a0c\", \"ended\": [\"c1\", \"c2\", \"\"]}\n",
    " { \"a\" : [ ] , \"b\" : \"[\" , \"ab\" : [\"}\"] } ",
};

static json_t *convert_object(const struct plain_json *plain)
{
    json_t *object = json_object();
    for (const struct plain_member *member = plain->members; member < plain->members + plain->n_members; member++) {
        json_t *value = member->is_array ? json_array() : json_string(member->value);
        const char *text = member->value;
        for (uint32_t i = 0; member->is_array && i < member->n_strings; i++, text += strlen(text) + 1)
            CHECK(json_array_append_new(value, json_string(text)) == 0);
        CHECK(json_object_set_new(object, member->key, value) == 0);
    }
    return object;
}

/* Returns whether the body is plain. */
static bool compare_parsers(const char *body, size_t len)
{
    struct plain_json plain;
    if (!plain_json_parse(slice_of(body, len), &plain))
        return false;
    json_t *expected = json_loadb(body, len, JSON_REJECT_DUPLICATES, NULL), *actual = convert_object(&plain);
    expect(json_equal(expected, actual), "%.*s", (int)len, body);
    json_decref(expected);
    json_decref(actual);
    return true;
}

Test(plain_json, a_damaged_body_is_rejected_or_has_the_value_that_jansson_reads)
{
    static const char symbols[] = "{}[]\":,\\ \n\tab1\x7f\xc3"; /* Its terminating NUL is a symbol too. */
    struct prng prng = {1};
    char body[128];
    for (size_t i = 0; i < ARRAY_LEN(bodies); i++)
        expect(compare_parsers(bodies[i], strlen(bodies[i])), "%s", bodies[i]);
    for (int round = 0; round < 100000; round++) {
        const char *original = bodies[prng_below(&prng, ARRAY_LEN(bodies))];
        size_t len = strlen(original);
        memcpy(body, original, len + 1);
        for (uint64_t n = 1 + prng_below(&prng, 3); n > 0; n--) {
            const size_t at = prng_below(&prng, len);
            if (prng_below(&prng, 2) == 0)
                body[at] = symbols[prng_below(&prng, sizeof symbols)];
            else
                memmove(body + at, body + at + 1, --len - at);
        }
        (void)compare_parsers(body, len);
    }
}

Test(plain_json, the_largest_body_fits)
{
    static char body[LIMIT_AGENT_BODY + 1] = "{\"\":\"";
    const size_t start = strlen(body);
    for (size_t len = LIMIT_AGENT_BODY; len <= sizeof body; len++) {
        memset(body + start, 'x', len - start);
        body[len - 2] = '"';
        body[len - 1] = '}';
        expect_eq(compare_parsers(body, len), len == LIMIT_AGENT_BODY);
    }
}
