#include "client/integrations/mcp/call_record.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <sys/file.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/random.h"
#include "base/replace_file.h"
#include "client/point/location.h"
#include "client/point/private_directory.h"

#define NAME_PREFIX "calls-"

/* The content of a record. Any other content, such as that of an empty file, counts as marked. */
struct content {
    char state; /* One of the two values below. */
    char boot[CLOCK_BOOT_ID_SIZE];
};
enum { STATE_IDLE = 'I', STATE_MARKED = 'M' };

static void format_path(const struct call_record *record, char path[PATH_MAX])
{
    (void)snprintf(path, PATH_MAX, "%s/%s", record->directory, record->name);
}

/* --- The records of other gateways -------------------------------------------------------------------------------- */

enum finding { FOUND_IDLE, FOUND_RUNNING, FOUND_CALLS };

static enum finding read_record(int directory, const char *name)
{
    struct content content, idle = {.state = STATE_IDLE};
    const int fd = openat(directory, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    if (fd < 0)
        return FOUND_CALLS;
    clock_boot_id(idle.boot);
    const bool is_running = flock(fd, LOCK_SH | LOCK_NB) != 0;
    const bool is_idle = read(fd, &content, sizeof content) == (ssize_t)sizeof content && idle.boot[0] != '\0' &&
                         memcmp(&content, &idle, sizeof idle) == 0;
    (void)close(fd);
    return is_running ? FOUND_RUNNING : is_idle ? FOUND_IDLE : FOUND_CALLS;
}

/* Removes the records of gateways that have exited without calls. Returns true if no other record remains. With
 * `may_discard`, it also removes the record of a gateway that has exited with calls, after discarding the location. */
static bool remove_records(const struct call_record *own, bool may_discard, bool is_verbose)
{
    bool is_verified = true;
    DIR *directory = opendir(own->directory);
    if (directory == NULL)
        return false;
    for (const struct dirent *entry; errno = 0, (entry = readdir(directory)) != NULL;) {
        const char *name = entry->d_name;
        if (!slice_starts_with(slice_str(name), slice_str(NAME_PREFIX)) || strcmp(name, own->name) == 0)
            continue;
        const enum finding finding = read_record(dirfd(directory), name);
        if (finding == FOUND_CALLS && (may_discard || is_verbose))
            log_warn("calls of an earlier gateway may still be running at the MCP server",
                     LOG_STR("directory", own->directory), LOG_STR("file", name));
        if (finding == FOUND_IDLE || (finding == FOUND_CALLS && may_discard && point_location_discard(own->directory) &&
                                      fsync(dirfd(directory)) == 0))
            (void)unlinkat(dirfd(directory), name, 0);
        else
            is_verified = false;
    }
    is_verified &= errno == 0;
    (void)closedir(directory);
    return is_verified;
}

bool call_records_scan(const struct call_record *record, bool is_verbose)
{
    return remove_records(record, false, is_verbose);
}

/* --- This gateway's record ---------------------------------------------------------------------------------------- */

lapse_result call_record_open(struct call_record *record, const char *directory, struct lapse_error *error)
{
    struct content content = {.state = STATE_IDLE};
    char path[PATH_MAX], draft[PATH_MAX];
    uint64_t id;
    random_bytes(&id, sizeof id);
    clock_boot_id(content.boot);
    *record = (struct call_record){.directory = directory};
    (void)snprintf(record->name, sizeof record->name, NAME_PREFIX "%016" PRIx64, id);
    format_path(record, path);
    /* The file gets its name only when it is locked, because another gateway would otherwise remove it. */
    (void)snprintf(draft, sizeof draft, "%s/new-%s", directory, record->name);
    record->fd = private_directory_create(directory) ? open(draft, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600) : -1;
    /* The file must survive a power failure, because a scan takes a missing record as evidence. */
    if (record->fd < 0 || flock(record->fd, LOCK_EX) != 0 ||
        !file_write_all(record->fd, slice_of(&content, sizeof content)) ||
        !replace_file_commit(record->fd, draft, path))
        return lapse_fail(error, LAPSE_UNAVAILABLE, "point.state-directory: cannot write %s: %s", path,
                          strerror(errno));
    (void)remove_records(record, true, false);
    return lapse_ok();
}

void call_record_close(struct call_record *record)
{
    char path[PATH_MAX];
    if (record->directory == NULL || record->fd < 0)
        return;
    format_path(record, path);
    if (!record->is_marked)
        (void)unlink(path);
    (void)close(record->fd);
}

static bool write_state(const struct call_record *record, char state)
{
    return pwrite(record->fd, &state, sizeof state, offsetof(struct content, state)) == (ssize_t)sizeof state;
}

bool call_record_mark(struct call_record *record)
{
    if (record->directory == NULL || record->is_marked)
        return true;
    record->is_marked = write_state(record, STATE_MARKED);
    if (!record->is_marked)
        log_error("cannot write the record of the gateway's calls", LOG_STR("directory", record->directory),
                  LOG_STR("error", strerror(errno)));
    return record->is_marked;
}

void call_record_clear_if_idle(struct call_record *record, struct lapse_guard *guard)
{
    struct lapse_guard_status status;
    if (!record->is_marked)
        return;
    lapse_guard_get_status(guard, &status);
    if (status.sessions == 0 && !status.has_unreported_exposures)
        record->is_marked = !write_state(record, STATE_IDLE);
}
