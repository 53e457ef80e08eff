#include "client/enforce/common/location.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/random.h"
#include "base/replace_file.h"
#include "base/sha256.h"
#include "client/enforce/common/own_directory.h"

#define ID_FILE "location-id"
#define ID_BYTES 16
#define LINE_SIZE 64
/* A location's name consists of as much readable text as fits, followed by this many bytes of a hash. */
#define HASH_BYTES 8

/* Reads the first line of a file. Returns false, with errno set, if the file cannot be read. */
static bool read_line(const char *path, char line[LINE_SIZE])
{
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return false;
    if (fgets(line, LINE_SIZE, file) == NULL)
        line[0] = '\0';
    const bool has_failed = ferror(file) != 0;
    return fclose(file) == 0 && !has_failed;
}

static lapse_result read_directory_id(const char *directory, char id[LINE_SIZE], struct lapse_error *error)
{
    char path[PATH_MAX];
    uint8_t random[ID_BYTES];
    (void)snprintf(path, sizeof path, "%s/" ID_FILE, directory);
    if (!own_directory_create(directory) || (!read_line(path, id) && errno != ENOENT))
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot read %s: %s", path, strerror(errno));
    if (id[0] != '\0')
        return lapse_ok();
    random_bytes(random, sizeof random);
    slice_to_hex(slice_of(random, sizeof random), id);
    strcat(id, "\n");
    return replace_file(path, slice_str(id), error);
}

void point_host_read(struct point_host *host)
{
    *host = (struct point_host){.name = ""};
    CHECK(gethostname(host->name, sizeof host->name) == 0);
    (void)read_line("/etc/machine-id", host->machine_id); /* Many containers have no machine ID. */
}

static void write_name(const struct point_host *host, const char *directory, const char *directory_id,
                       const char *detail, char name[POINT_LOCATION_SIZE])
{
    const char *const parts[] = {host->name, host->machine_id, directory, directory_id, detail};
    struct slice pieces[ARRAY_LEN(parts)];
    uint8_t hash[SHA256_BYTES];
    for (size_t i = 0; i < ARRAY_LEN(parts); i++)
        pieces[i] = slice_of(parts[i], strlen(parts[i]) + 1);
    sha256_of(pieces, ARRAY_LEN(pieces), hash);

    (void)snprintf(name, POINT_LOCATION_SIZE - 1 - 2 * HASH_BYTES, "%s%s%s%s%s", host->name,
                   directory[0] == '\0' ? "" : ":", directory, detail[0] == '\0' ? "" : ",", detail);
    char *at = name;
    for (; *at != '\0'; at++)
        *at = *at > ' ' && *at <= '~' ? *at : '_';
    *at++ = '#';
    slice_to_hex(slice_of(hash, HASH_BYTES), at);
}

void point_location_on(const struct point_host *host, const char *detail, char name[POINT_LOCATION_SIZE])
{
    write_name(host, "", "", detail, name);
}

lapse_result point_location(const char *directory, const char *detail, char name[POINT_LOCATION_SIZE],
                            struct lapse_error *error)
{
    char directory_id[LINE_SIZE] = "";
    struct point_host host;
    lapse_result result = directory[0] == '\0' ? lapse_ok() : read_directory_id(directory, directory_id, error);
    if (!lapse_is_ok(result))
        return result;
    point_host_read(&host);
    write_name(&host, directory, directory_id, detail, name);
    return result;
}

bool point_location_discard(const char *directory)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/" ID_FILE, directory);
    return unlink(path) == 0 || errno == ENOENT;
}

uint64_t point_namespace(const char *kind)
{
    char path[LINE_SIZE];
    struct stat namespace;
    (void)snprintf(path, sizeof path, "/proc/self/ns/%s", kind);
    return stat(path, &namespace) == 0 ? namespace.st_ino : 0;
}
