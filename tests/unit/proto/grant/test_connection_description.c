/* Tests the descriptions of a reverse proxy's sessions (connection_description.h). */
#include "proto/grant/connection_description.h"
#include "proto/grant/grant.h"
#include "proto/grant/identifiers.h"
#include "tests/unit/unit.h"

static char description[CONNECTION_DESCRIPTION_SIZE];

/* Returns the resource that a node reads from the description. */
static struct slice describe(const char *address, const char *resource)
{
    connection_description_format(slice_str(address), slice_str(resource), description);
    expect(lapse_is_ok(printable_validate(slice_str(description), LIMIT_SESSION_DESCRIPTION, "description", NULL)),
           "an invalid description would deny the request");
    return connection_description_find_resource(slice_str(description));
}

Test(connection_description, names_the_address_and_a_printable_resource)
{
    expect(slice_equal(describe("2001:db8::7", "web/a to b"), slice_str("web/a to b")));
    expect_str_eq(description, "connections from 2001:db8::7 to web/a to b");
    expect_eq(describe("10.2.0.7", "").len, 0);
    expect_eq(describe("", "web/\n").len, 0);
    expect_eq(connection_description_find_resource(slice_str("sshd from 10.2.0.7 to web/a")).len, 0);
}

Test(connection_description, covers_a_resource_of_any_length)
{
    char resource[2 * LIMIT_SESSION_DESCRIPTION] = "web/a";
    for (size_t len = strlen(resource); len + 3 < sizeof resource; len = strlen(resource)) {
        expect(resource_covers(describe("10.2.0.7", resource), slice_str(resource)), "%s", description);
        expect(cstr_append(resource, sizeof resource, "%s", len % 7 == 0 ? "/b" : "c"));
    }
}
