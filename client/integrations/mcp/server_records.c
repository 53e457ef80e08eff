#include "client/integrations/mcp/server_records.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/random.h"
#include "client/point/cgroup.h"
#include "client/point/location.h"
#include "client/lib/program/init.h"

#define NAME_PREFIX "server-"

/* The content of a server's record file. Only processes on the same host read the file, so it holds the raw struct. */
struct record {
    char boot[CLOCK_BOOT_ID_SIZE];
    pid_t supervisors[2];
    uint64_t cgroup_namespace;
    uint64_t cgroup_id; /* the inode of `cgroup`, which the kernel does not reuse; 0 if it is unknown */
    char cgroup[CGROUP_PATH_SIZE];
    char machine[POINT_MACHINE_ID_SIZE];
    uint64_t init_lock;
};

/* --- In the supervisor -------------------------------------------------------------------------------------------- */

bool server_record_fill(int fd, uint64_t init_lock)
{
    struct record record = {
        .supervisors = {getppid(), getpid()}, .cgroup_namespace = point_namespace("cgroup"), .init_lock = init_lock};
    struct stat cgroup;
    clock_boot_id(record.boot);
    point_machine_id(record.machine);
    if (cgroup_find(getpid(), record.cgroup) && stat(record.cgroup, &cgroup) == 0)
        record.cgroup_id = cgroup.st_ino;
    return pwrite(fd, &record, sizeof record, 0) == (ssize_t)sizeof record;
}

void server_record_clear(int fd)
{
    (void)!ftruncate(fd, 0); /* After a failure, the record still shows the server as possibly alive, which is safe. */
}

/* --- In the gateway ----------------------------------------------------------------------------------------------- */

static struct flock describe_init_lock(short type, uint64_t offset)
{
    return (struct flock){.l_type = type, .l_whence = SEEK_SET, .l_start = (off_t)offset, .l_len = 1};
}

/* Returns true if process 1 now holds a lock on this byte of the directory. */
static bool lock_until_init_exits(const char *directory, uint64_t offset)
{
    struct flock lock = describe_init_lock(F_RDLCK, offset);
    const int fd = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const bool is_locked = fd >= 0 && fcntl(fd, F_OFD_SETLK, &lock) == 0 && init_keep_file_open(fd);
    if (fd >= 0)
        (void)close(fd);
    return is_locked;
}

void server_records_init(struct server_records *records, const char *directory)
{
    uint64_t id;
    random_bytes(&id, sizeof id);
    const uint64_t offset = id >> 2 | 1; /* A positive off_t. */
    records->directory = directory;
    records->init_lock = lock_until_init_exits(directory, offset) ? offset : 0;
    (void)snprintf(records->prefix, sizeof records->prefix, NAME_PREFIX "%016" PRIx64 "-", id);
}

static void format_path(const struct server_records *records, uint64_t number, char path[PATH_MAX])
{
    (void)snprintf(path, PATH_MAX, "%s/%s%" PRIu64, records->directory, records->prefix, number);
}

int server_records_create(const struct server_records *records, uint64_t number)
{
    char path[PATH_MAX];
    format_path(records, number, path);
    const int fd = records->directory[0] == '\0' ? memfd_create(records->prefix, MFD_CLOEXEC)
                                                 : open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd >= 0 && flock(fd, LOCK_EX | LOCK_NB) == 0)
        return fd;
    log_error("cannot create the record of an MCP server", LOG_STR("file", path), LOG_STR("error", strerror(errno)));
    if (fd >= 0)
        (void)close(fd);
    return -1;
}

void server_records_remove(const struct server_records *records, uint64_t number)
{
    char path[PATH_MAX];
    format_path(records, number, path);
    if (records->directory[0] != '\0')
        (void)unlink(path);
}

/* Returns true if the processes cannot have survived, although their supervisors did not confirm their termination. */
static bool is_environment_gone(int directory, const struct record *record)
{
    char boot[CLOCK_BOOT_ID_SIZE], machine[POINT_MACHINE_ID_SIZE], own_cgroup[CGROUP_PATH_SIZE];
    struct flock lock = describe_init_lock(F_WRLCK, record->init_lock);
    struct stat cgroup;
    clock_boot_id(boot);
    point_machine_id(machine);
    if (boot[0] == '\0' || record->boot[0] == '\0')
        return false;
    /* Another boot ID proves a reboot only on the same machine, because a volume can move between running machines. */
    if (strcmp(boot, record->boot) != 0)
        return machine[0] != '\0' && strncmp(machine, record->machine, sizeof machine) == 0;
    /* When process 1 exits, the kernel kills all processes of its PID namespace, and allows no new ones. */
    if (record->init_lock != 0 && fcntl(directory, F_OFD_GETLK, &lock) == 0 && lock.l_type == F_UNLCK)
        return true;
    /* The path is meaningful only with the same view of the cgroups. A cgroup can be removed only when it is empty. */
    if (record->cgroup_id == 0 || record->cgroup_namespace != point_namespace("cgroup") ||
        !cgroup_find(getpid(), own_cgroup))
        return false;
    return stat(record->cgroup, &cgroup) == 0 ? cgroup.st_ino != record->cgroup_id : errno == ENOENT;
}

/* Returns NULL if all processes of the record's server are dead, and otherwise why that is not verified. */
static const char *verify_record(int directory, int fd)
{
    struct record record = {0};
    const bool has_supervisor = flock(fd, LOCK_EX | LOCK_NB) != 0;
    const ssize_t len = read(fd, &record, sizeof record);
    record.boot[sizeof record.boot - 1] = record.cgroup[sizeof record.cgroup - 1] = '\0';
    if (has_supervisor) {
        /* Resume the supervisors in case they were stopped. A supervisor whose gateway has exited then handles its
         * pending SIGTERM. SIGCONT does not harm another process that has reused the PID. */
        for (size_t i = 0; i < ARRAY_LEN(record.supervisors); i++)
            if (record.supervisors[i] > 1)
                (void)kill(record.supervisors[i], SIGCONT);
        return "the MCP server's supervisor process is still running";
    }
    if (len == 0 || (len == (ssize_t)sizeof record && is_environment_gone(directory, &record)))
        return NULL;
    return "its supervisor process did not confirm the termination. Check that none of the server's processes is left, "
           "then delete the file";
}

static bool scan_file(const struct server_records *records, int directory, const char *name, bool is_verbose)
{
    const int fd = openat(directory, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    const char *problem = fd < 0 ? strerror(errno) : verify_record(directory, fd);
    if (problem == NULL)
        (void)unlinkat(directory, name, 0);
    else if (is_verbose)
        log_warn("an MCP server of an earlier gateway may still be running", LOG_STR("directory", records->directory),
                 LOG_STR("file", name), LOG_STR("reason", problem));
    if (fd >= 0)
        (void)close(fd);
    return problem == NULL;
}

bool server_records_scan(const struct server_records *records, bool is_verbose)
{
    bool is_verified = true;
    DIR *directory = opendir(records->directory);
    if (directory == NULL)
        return false;
    for (const struct dirent *entry; errno = 0, (entry = readdir(directory)) != NULL;) {
        const struct slice name = slice_str(entry->d_name);
        if (slice_starts_with(name, slice_str(NAME_PREFIX)) && !slice_starts_with(name, slice_str(records->prefix)))
            is_verified &= scan_file(records, dirfd(directory), entry->d_name, is_verbose);
    }
    is_verified &= errno == 0;
    (void)closedir(directory);
    return is_verified;
}
