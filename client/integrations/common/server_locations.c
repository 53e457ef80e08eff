#include "client/integrations/common/server_locations.h"

#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "base/check.h"
#include "base/sha256.h"

#define HASH_LENGTH (2 * SHA256_BYTES)

bool server_host_is_local(const char *host)
{
    static const char *const prefixes[] = {"/", "@", "localhost", "ip6-", "127.", "0.0.0.0", "::"};
    host += host[0] == '[';
    for (size_t i = 0; i < ARRAY_LEN(prefixes); i++)
        if (strncasecmp(host, prefixes[i], strlen(prefixes[i])) == 0)
            return true;
    return host[0] == '\0';
}

/* Writes the hash of both strings to `out`, which may overlap them. */
static void write_hash(const char *first, const char *second, char *out)
{
    const struct slice pieces[] = {slice_of(first, strlen(first) + 1), slice_str(second)};
    uint8_t hash[SHA256_BYTES];
    sha256_of(pieces, ARRAY_LEN(pieces), hash);
    slice_to_hex(slice_of(hash, sizeof hash), out);
}

/* Copies `text`. If it is too long or has other bytes than visible ASCII, the copy ends with a hash of the whole
 * text. */
static void write_name(const char *text, char name[POINT_LOCATION_SIZE])
{
    size_t n = 0;
    for (; n < POINT_LOCATION_SIZE - HASH_LENGTH - 2 && text[n] > ' ' && text[n] <= '~'; n++)
        name[n] = text[n];
    name[n] = text[n] == '\0' ? '\0' : '#';
    if (text[n] != '\0')
        write_hash(text, "", name + n + 1);
}

void server_locations_add(struct server_locations *locations, const char *pattern, const char *server,
                          const struct point_host *host, const char *kind, const char *name)
{
    char *text, *location = mem_calloc(1, POINT_LOCATION_SIZE);
    CHECK(asprintf(&text, "%s,%s=%s", server, kind, name) >= 0);
    if (host != NULL)
        point_location_on(host, text, location);
    else
        write_name(text, location);
    free(text);
    ARRAY_GROW(locations->items, locations->n, locations->capacity);
    locations->items[locations->n++] = (struct lapse_guard_location){pattern, location};
}

static char *name_at(const struct server_locations *locations, uint32_t i)
{
    return (char *)(uintptr_t)locations->items[i].name;
}

void server_locations_fit(struct server_locations *locations)
{
    size_t bytes = 0;
    uint32_t n = 0;
    for (uint32_t i = 0; i < locations->n; i++)
        bytes += strlen(locations->items[i].pattern) + strlen(locations->items[i].name) + 2;
    if (bytes <= LIMIT_LOCATIONS)
        return;
    for (uint32_t i = 0; i < locations->n; i++) {
        if (n > 0 && strcmp(locations->items[n - 1].pattern, locations->items[i].pattern) == 0) {
            write_hash(name_at(locations, n - 1), name_at(locations, i), name_at(locations, n - 1));
            free(name_at(locations, i));
        } else {
            locations->items[n++] = locations->items[i];
        }
    }
    locations->n = n;
}

void server_locations_free(struct server_locations *locations)
{
    for (uint32_t i = 0; i < locations->n; i++)
        free(name_at(locations, i));
    free(locations->items);
}
