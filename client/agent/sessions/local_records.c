/* Stores each session as a JSON file, in a directory that lasts until the next boot (/run). */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/replace_file.h"
#include "client/agent/http/http_response.h"
#include "client/agent/sessions/local_sessions.h"
#include "client/point/private_directory.h"

#define PATH_SIZE 640
#define SUFFIX ".json"

static bool is_id(const char *text)
{
    return strlen(text) == LOCAL_SESSION_ID_SIZE - 1 && strspn(text, "0123456789abcdef") == LOCAL_SESSION_ID_SIZE - 1;
}

static void path_of(const char *directory, const char *id, char path[PATH_SIZE])
{
    CHECK(is_id(id));
    CHECK(snprintf(path, PATH_SIZE, "%s/%s" SUFFIX, directory, id) < PATH_SIZE);
}

/* --- Writing ------------------------------------------------------------------------------------------------------ */

/* Uses the format that http_check_from_json parses. */
static json_t *pack_check(const struct agent_check_request *check)
{
    char certificate[2 * sizeof check->certificate_sha256 + 1];
    slice_to_hex(slice_of(check->certificate_sha256, sizeof check->certificate_sha256), certificate);
    return json_pack("{s:s,s:s,s:s,s:s,s:s,s:s*}", "subject", check->subject, "resource", check->resource, "action",
                     check->action, "spiffe_id", check->spiffe_id, "address", check->address, "certificate_sha256",
                     check->has_certificate ? certificate : NULL);
}

char *local_record_encode(const struct local_record *record)
{
    char boot[CLOCK_BOOT_ID_SIZE];
    clock_boot_id(boot);
    json_t *object = json_pack("{s:s,s:o,s:s,s:s,s:b,s:i,s:I,s:s,s:s,s:b,s:b,s:I,s:I}", "boot", boot, "question",
                               pack_check(&record->check), "grant", record->grant, "description", record->description,
                               "end_processes", record->end_processes, "pid", (int)record->client.pid, "start",
                               (json_int_t)record->client.start, "cgroup", record->cgroup.path, "cgroup_before",
                               record->cgroup.before, "left", record->left, "expected", record->expected, "epoch",
                               (json_int_t)record->admitted.epoch, "revision", (json_int_t)record->admitted.revision);
    char *text = json_dumps(object, JSON_COMPACT);
    json_decref(object);
    return text;
}

lapse_result local_record_write(const char *directory, const struct local_record *record, struct lapse_error *error)
{
    char path[PATH_SIZE];
    path_of(directory, record->id, path);
    char *text = local_record_encode(record);
    lapse_result result =
        text == NULL ? lapse_fail(error, LAPSE_UNAVAILABLE, "cannot write %s: the session is not valid JSON", path)
                     : replace_file(path, slice_str(text), (struct replace_options){.skips_sync = true}, error);
    free(text);
    return result;
}

void local_record_remove(const char *directory, const char *id)
{
    char path[PATH_SIZE];
    path_of(directory, id, path);
    (void)unlink(path);
}

/* --- Reading ------------------------------------------------------------------------------------------------------ */

static bool unpack_record(const json_t *object, struct local_record *record)
{
    char boot[CLOCK_BOOT_ID_SIZE]; /* A PID from another boot does not identify a session's process. */
    struct lapse_error error;
    json_t *check;
    const char *there, *grant, *description, *cgroup, *before;
    int end, pid, left, expected;
    json_int_t start, epoch = 0, revision = 0;
    clock_boot_id(boot);
    if (json_unpack((json_t *)(uintptr_t)object, "{s:s,s:o,s:s,s:s,s:b,s:i,s:I,s:s,s:s,s:b,s:b,s?I,s?I}", "boot",
                    &there, "question", &check, "grant", &grant, "description", &description, "end_processes", &end,
                    "pid", &pid, "start", &start, "cgroup", &cgroup, "cgroup_before", &before, "left", &left,
                    "expected", &expected, "epoch", &epoch, "revision", &revision) != 0)
        return false;
    record->end_processes = end != 0;
    record->admitted = (struct guard_position){(uint64_t)epoch, (uint64_t)revision};
    record->left = left != 0;
    record->expected = expected != 0;
    record->client = (struct local_process){.pid = pid, .start = (uint64_t)start};
    return strcmp(there, boot) == 0 && pid > 1 && lapse_is_ok(http_check_from_json(check, &record->check, &error)) &&
           slice_to_cstr(slice_str(cgroup), record->cgroup.path, sizeof record->cgroup.path) &&
           slice_to_cstr(slice_str(before), record->cgroup.before, sizeof record->cgroup.before) &&
           slice_to_cstr(slice_str(grant), record->grant, sizeof record->grant) &&
           slice_to_cstr(slice_str(description), record->description, sizeof record->description);
}

bool local_record_decode(struct slice id, struct slice text, struct local_record *record)
{
    json_t *object = json_loadb((const char *)text.data, text.len, JSON_REJECT_DUPLICATES, NULL);
    *record = (struct local_record){0};
    const bool is_valid = slice_to_cstr(id, record->id, sizeof record->id) && is_id(record->id) && object != NULL &&
                          unpack_record(object, record);
    json_decref(object);
    return is_valid;
}

/* Returns false if the file is not a session record from the current boot. Sets `result` to an error if the file cannot
 * be examined. */
static bool read_record(const char *directory, const char *name, struct local_record *record, lapse_result *result,
                        struct lapse_error *error)
{
    char path[PATH_SIZE];
    const char *suffix = strchr(name, '.');
    *record = (struct local_record){.end_processes = true};
    if (suffix == NULL || strcmp(suffix, SUFFIX) != 0 ||
        !slice_to_cstr(slice_of(name, (size_t)(suffix - name)), record->id, sizeof record->id) || !is_id(record->id))
        return false;
    path_of(directory, record->id, path);
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        if (errno != ENOENT)
            *result = lapse_fail(error, LAPSE_UNAVAILABLE, "cannot open %s: %s", path, strerror(errno));
        return false;
    }
    json_t *object = json_loadf(file, JSON_REJECT_DUPLICATES, NULL);
    (void)fclose(file);
    bool ok = object != NULL && unpack_record(object, record);
    json_decref(object);
    return ok;
}

/* Requires a private directory, because a user who can write to it can choose which processes are killed. */
static lapse_result open_directory(const char *directory, DIR **out, struct lapse_error *error)
{
    struct stat there;
    if (!private_directory_create(directory))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "local.state: cannot create %s: %s", directory,
                          strerror(errno));
    int fd = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
    DIR *opened = fd < 0 ? NULL : fdopendir(fd);
    if (opened == NULL || fstat(fd, &there) != 0 || there.st_uid != geteuid() || (there.st_mode & 022) != 0) {
        if (opened != NULL)
            (void)closedir(opened);
        else if (fd >= 0)
            (void)close(fd);
        return lapse_fail(
            error, LAPSE_FAILED_PRECONDITION,
            "local.state: %s must be a directory that is owned by the agent's user and not writable by group or others",
            directory);
    }
    *out = opened;
    return lapse_ok();
}

lapse_result local_records_load(const char *directory, void (*each)(void *arg, const struct local_record *record),
                                void *arg, struct lapse_error *error)
{
    DIR *opened = NULL;
    struct local_record record;
    const struct dirent *entry;
    lapse_result result = open_directory(directory, &opened, error);
    if (!lapse_is_ok(result))
        return result;
    while (lapse_is_ok(result) && (entry = readdir(opened)) != NULL) {
        if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0)
            continue;
        if (read_record(directory, entry->d_name, &record, &result, error))
            each(arg, &record);
        else if (lapse_is_ok(result) && strlen(entry->d_name) >= LOCAL_SESSION_ID_SIZE - 1)
            (void)unlinkat(dirfd(opened), entry->d_name, 0);
    }
    (void)closedir(opened);
    return result;
}
