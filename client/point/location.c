#include "client/point/location.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/random.h"
#include "base/replace_file.h"
#include "base/sha256.h"
#include "client/point/machine.h"
#include "client/point/private_directory.h"

#define ID_BYTES 16
/* Holds a struct stored_location, as four words. */
#define NAME_FILE "location"
/* Holds point_host.replica_id. */
#define REPLICA_FILE "replica-id"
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

static lapse_result create_directory_id(const char *path, char id[LINE_SIZE], struct lapse_error *error)
{
    uint8_t random[ID_BYTES];
    random_bytes(random, sizeof random);
    slice_to_hex(slice_of(random, sizeof random), id);
    cstr_append(id, LINE_SIZE, "\n");
    return replace_file(path, slice_str(id), (struct replace_options){0}, error);
}

/* Reads the ID in a file of the directory. Creates a new ID if the directory was last used on another machine, or if it
 * `is_required` and missing. The lock makes processes that start together in a shared directory agree on it. */
static lapse_result read_directory_id(const char *directory, const char *file, bool is_required, char id[LINE_SIZE],
                                      struct lapse_error *error)
{
    char path[PATH_MAX], record[PATH_MAX];
    struct point_machine own, recorded;
    lapse_result result = lapse_ok();
    (void)snprintf(path, sizeof path, "%s/%s", directory, file);
    (void)snprintf(record, sizeof record, "%s/%s.machine", directory, file);
    /* A lock lasts only until its file is replaced, so each of the two files needs its own. */
    const int record_lock = private_directory_create(directory) ? file_lock(record, true) : -1;
    const int lock = record_lock < 0 ? -1 : file_lock(path, true);
    if (lock < 0 || !read_line(path, id))
        result = lapse_fail(error, LAPSE_UNAVAILABLE, "cannot read %s: %s", path, strerror(errno));
    point_machine_describe(&own);
    const bool is_replica = point_machine_load(record, &recorded) && point_machine_differs(&recorded, &own);
    if (lapse_is_ok(result) && is_replica)
        log_warn(
            "the state directory comes from another machine, so this point does not resolve that machine's exposures",
            LOG_STR("directory", directory), LOG_STR("recorded_addresses", recorded.addresses),
            LOG_STR("addresses", own.addresses));
    if (lapse_is_ok(result) && (is_replica || (is_required && id[0] == '\0')))
        result = create_directory_id(path, id, error);
    if (lapse_is_ok(result))
        result = point_machine_save(record, &recorded, &own, error);
    file_unlock(lock);
    file_unlock(record_lock);
    return result;
}

void point_host_read(struct point_host *host)
{
    *host = (struct point_host){.name = ""};
    CHECK(gethostname(host->name, sizeof host->name) == 0);
    (void)read_line("/etc/machine-id", host->machine_id); /* Many containers have no machine ID. */
}

lapse_result point_host_read_replica(struct point_host *host, const char *directory, struct lapse_error *error)
{
    _Static_assert(sizeof host->replica_id == LINE_SIZE, "the ID is one line");
    return directory[0] == '\0' ? lapse_ok()
                                : read_directory_id(directory, REPLICA_FILE, false, host->replica_id, error);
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
    write_name(host, "", host->replica_id, detail, name);
}

lapse_result point_location(const char *directory, const char *detail, char name[POINT_LOCATION_SIZE],
                            struct lapse_error *error)
{
    char directory_id[LINE_SIZE] = "";
    struct point_host host;
    lapse_result result = directory[0] == '\0'
                              ? lapse_ok()
                              : read_directory_id(directory, POINT_LOCATION_ID_FILE, true, directory_id, error);
    if (!lapse_is_ok(result))
        return result;
    point_host_read(&host);
    write_name(&host, directory, directory_id, detail, name);
    return result;
}

bool point_location_discard(const char *directory)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/" POINT_LOCATION_ID_FILE, directory);
    if (unlink(path) != 0 && errno != ENOENT)
        return false;
    (void)snprintf(path, sizeof path, "%s/" NAME_FILE, directory);
    return unlink(path) == 0 || errno == ENOENT;
}

struct stored_location {
    char name[POINT_LOCATION_SIZE];
    char id_file[LINE_SIZE];        /* The inode of POINT_LOCATION_ID_FILE, which differs in a copy of the directory. */
    char kernel[2 * LINE_SIZE];     /* The boot ID, device and detail of the last process that used the directory. */
    char host[POINT_LOCATION_SIZE]; /* The result of point_location in that process. */
};

static bool read_stored_location(const char *directory, struct stored_location *stored)
{
    char path[PATH_MAX];
    _Static_assert(POINT_LOCATION_SIZE == 257 && LINE_SIZE == 64, "the format below contains the sizes");
    (void)snprintf(path, sizeof path, "%s/" NAME_FILE, directory);
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return false;
    const int n = fscanf(file, "%256s %63s %127s %256s", stored->name, stored->id_file, stored->kernel, stored->host);
    return fclose(file) == 0 && n == 4;
}

/* Describes the directory as this process sees it. */
static lapse_result describe_directory(const char *directory, const char *detail, struct stored_location *own,
                                       struct lapse_error *error)
{
    char path[PATH_MAX], boot[CLOCK_BOOT_ID_SIZE];
    struct stat file;
    lapse_result result = point_location(directory, detail, own->host, error);
    (void)snprintf(path, sizeof path, "%s/" POINT_LOCATION_ID_FILE, directory);
    if (!lapse_is_ok(result))
        return result;
    if (stat(path, &file) != 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot read %s: %s", path, strerror(errno));
    clock_boot_id(boot);
    memcpy(own->name, own->host, sizeof own->name);
    (void)snprintf(own->id_file, sizeof own->id_file, "%" PRIu64, (uint64_t)file.st_ino);
    (void)snprintf(own->kernel, sizeof own->kernel, "%s,%" PRIu64 ",%s", boot, (uint64_t)file.st_dev, detail);
    return result;
}

lapse_result point_directory_location(const char *directory, const char *detail, char name[POINT_LOCATION_SIZE],
                                      struct lapse_error *error)
{
    struct stored_location own, stored;
    char path[PATH_MAX], text[sizeof own + 1];
    lapse_result result = describe_directory(directory, detail, &own, error);
    if (lapse_is_ok(result) && read_stored_location(directory, &stored)) {
        /* Without a boot ID, `kernel` starts with a comma and identifies no kernel. */
        const bool is_same_kernel = own.kernel[0] != ',' && strcmp(stored.kernel, own.kernel) == 0;
        if (strcmp(stored.id_file, own.id_file) == 0 && (is_same_kernel || strcmp(stored.host, own.host) == 0))
            memcpy(own.name, stored.name, sizeof own.name);
        else if (point_location_discard(directory))
            result = describe_directory(directory, detail, &own, error);
        else
            result = lapse_fail(error, LAPSE_UNAVAILABLE, "cannot write to %s: %s", directory, strerror(errno));
    }
    if (!lapse_is_ok(result))
        return result;
    memcpy(name, own.name, sizeof own.name);
    (void)snprintf(path, sizeof path, "%s/" NAME_FILE, directory);
    (void)snprintf(text, sizeof text, "%s %s %s %s\n", own.name, own.id_file, own.kernel, own.host);
    return replace_file(path, slice_str(text), (struct replace_options){0}, error);
}

bool point_directory_has_location(const char *directory, const char *name)
{
    struct stored_location stored;
    return read_stored_location(directory, &stored) && strcmp(stored.name, name) == 0;
}

void point_machine_id(char id[POINT_MACHINE_ID_SIZE])
{
    if (point_is_in_container() || !read_line("/etc/machine-id", id))
        id[0] = '\0';
}

uint64_t point_namespace(const char *kind)
{
    char path[LINE_SIZE];
    struct stat namespace;
    (void)snprintf(path, sizeof path, "/proc/self/ns/%s", kind);
    return stat(path, &namespace) == 0 ? namespace.st_ino : 0;
}
