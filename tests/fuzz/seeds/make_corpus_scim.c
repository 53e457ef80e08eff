/* Seeds of fuzz_scim: filters and request bodies as identity providers send them. */
#include "base/check.h"
#include "tests/fuzz/seeds/make_corpus.h"

enum { USER_PATCH, GROUP_PATCH, USER_PUT, GROUP_PUT };
#define ID "0123456789abcdef0123456789abcdef"

void seed_scim(void)
{
    static const struct {
        const char *name;
        int kind;
        const char *text;
    } seeds[] = {
        {"filter", USER_PATCH, "emails[type eq \"work\"].value co \"a@\" and not (userName pr or active eq false)"},
        {"patch-user", USER_PATCH,
         "{\"Operations\":[{\"op\":\"Replace\",\"path\":\"active\",\"value\":\"False\"},{\"op\":\"add\",\"value\":{"
         "\"name.givenName\":\"Dev\"}},{\"op\":\"remove\",\"path\":\"emails[type eq \\\"work\\\"].value\"}]}"},
        {"patch-group", GROUP_PATCH,
         "{\"Operations\":[{\"op\":\"Remove\",\"path\":\"members\",\"value\":[{\"value\":\"" ID "\"}]},"
         "{\"op\":\"remove\",\"path\":\"members[value eq \\\"" ID "\\\"]\"}]}"},
        {"put-user", USER_PUT,
         "{\"userName\":\"dev1\",\"password\":\"x\",\"name\":{\"familyName\":\"One\"},\"emails\":[{\"primary\":true}]"
         "}"},
        {"put-group", GROUP_PUT, "{\"displayName\":\"dba\",\"members\":[{\"value\":\"" ID "\"}]}"},
    };
    for (size_t i = 0; i < ARRAY_LEN(seeds); i++)
        seed_write("scim", seeds[i].name, seeds[i].kind, slice_str(seeds[i].text));
}
