#include "proto/grant/connection_description.h"

#include <netinet/in.h>

#include "proto/grant/identifiers.h"

#define FROM "connections from "
#define TO " to "

static size_t append(char *description, size_t len, struct slice text)
{
    memcpy(description + len, text.data, text.len);
    description[len + text.len] = '\0';
    return len + text.len;
}

static bool is_printable(struct slice text, size_t max)
{
    return text.len > 0 && lapse_is_ok(printable_validate(text, max, "description", NULL));
}

void connection_description_format(struct slice address, struct slice resource,
                                   char description[CONNECTION_DESCRIPTION_SIZE])
{
    size_t len = append(description, 0, slice_str(FROM));
    len = append(description, len, is_printable(address, INET6_ADDRSTRLEN) ? address : slice_str("unknown"));
    const size_t max = LIMIT_SESSION_DESCRIPTION - len - strlen(TO);
    const bool is_too_long = resource.len > max;
    if (is_too_long)
        for (resource.len = max - 1; resource.len > 0 && resource.data[resource.len - 1] != '/';)
            resource.len--;
    if (!is_printable(resource, max))
        return;
    len = append(description, append(description, len, slice_str(TO)), resource);
    if (is_too_long)
        (void)append(description, len, slice_str("*"));
}

struct slice connection_description_find_resource(struct slice description)
{
    if (!slice_starts_with(description, slice_str(FROM)))
        return (struct slice){0};
    size_t at = strlen(FROM);
    while (at < description.len && description.data[at] != ' ')
        at++;
    const struct slice rest = slice_of(description.data + at, description.len - at);
    return slice_starts_with(rest, slice_str(TO)) ? slice_of(rest.data + strlen(TO), rest.len - strlen(TO))
                                                  : (struct slice){0};
}
