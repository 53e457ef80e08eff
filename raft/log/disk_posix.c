/* A data directory on a real file system.
 *
 * All names are resolved relative to the directory's descriptor. That descriptor also holds the lock, without which two
 * processes could vote twice for one node. Interrupted and short reads and writes are continued here. Every other
 * failure is reported and never retried, because after a failed fsync the kernel may have dropped the dirty pages, and
 * a second fsync would report success. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file_system.h"
#include "base/private_file.h"
#include "base/thread.h"
#include "raft/log/disk.h"
#include "raft/log/log_internal.h"

struct disk_posix {
    struct disk base;
    int fd;
    int open_flags; /* Flags for opening its files. */
};

struct disk_file {
    int fd;
    char name[NAME_MAX + 1]; /* The name with which it was opened, for messages. */
};

static struct disk_posix *posix_of(struct disk *disk)
{
    return CONTAINER_OF(disk, struct disk_posix, base);
}

/* Translates errno to a result. No other function here does so. */
static lapse_result io_fail(struct lapse_error *error, const char *verb, const char *name, int cause)
{
    char text[96];
    const char *reason = strerror_r(cause, text, sizeof text);
    if (cause == ENOSPC || cause == EDQUOT)
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "%s: cannot %s: %s; free some space", name, verb, reason);
    if (cause == ENOENT)
        return lapse_fail(error, LAPSE_NOT_FOUND, "%s: cannot %s: %s", name, verb, reason);
    return lapse_fail(error, LAPSE_UNAVAILABLE, "%s: cannot %s: %s; check the disk and the kernel's log", name, verb,
                      reason);
}

static struct disk_file *wrap_descriptor(int fd, const char *name)
{
    struct disk_file *opened = mem_calloc(1, sizeof *opened);
    opened->fd = fd;
    (void)snprintf(opened->name, sizeof opened->name, "%s", name);
    return opened;
}

static lapse_result posix_open(struct disk *disk, const char *name, bool create, struct disk_file **file,
                               struct lapse_error *error)
{
    CHECK(strlen(name) <= NAME_MAX && strchr(name, '/') == NULL);
    int fd;
    do {
        fd = openat(posix_of(disk)->fd, name, posix_of(disk)->open_flags | O_CLOEXEC | (create ? O_CREAT : 0), 0600);
    } while (fd < 0 && errno == EINTR);
    if (fd < 0)
        return io_fail(error, create ? "create" : "open", name, errno);
    *file = wrap_descriptor(fd, name);
    return lapse_ok();
}

static void posix_close(struct disk *disk, struct disk_file *file)
{
    (void)disk;
    if (file == NULL)
        return;
    (void)close(file->fd); /* Errors are irrelevant here, because only sync guarantees durability. */
    free(file);
}

static lapse_result posix_size(struct disk *disk, struct disk_file *file, uint64_t *size, struct lapse_error *error)
{
    (void)disk;
    struct stat stat;
    if (fstat(file->fd, &stat) != 0)
        return io_fail(error, "stat", file->name, errno);
    *size = (uint64_t)stat.st_size;
    return lapse_ok();
}

static lapse_result posix_birth_time(struct disk *disk, struct disk_file *file, uint64_t *birth_time,
                                     struct lapse_error *error)
{
    (void)disk;
    struct statx stat;
    if (statx(file->fd, "", AT_EMPTY_PATH, STATX_BTIME, &stat) != 0)
        return io_fail(error, "stat", file->name, errno);
    bool is_reported = (stat.stx_mask & STATX_BTIME) != 0;
    *birth_time = is_reported ? (uint64_t)stat.stx_btime.tv_sec * 1000000000u + stat.stx_btime.tv_nsec : 0;
    return lapse_ok();
}

static lapse_result posix_read(struct disk *disk, struct disk_file *file, uint64_t offset, void *data, size_t len,
                               struct lapse_error *error)
{
    (void)disk;
    size_t done = 0;
    while (done < len) {
        ssize_t n = pread(file->fd, (char *)data + done, len - done, (off_t)(offset + done));
        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0)
            return io_fail(error, "read", file->name, errno);
        if (n == 0)
            return lapse_fail(error, LAPSE_OUT_OF_RANGE, "%s: unexpected end of file at byte %llu", file->name,
                              (unsigned long long)(offset + done));
        done += (size_t)n;
    }
    return lapse_ok();
}

static lapse_result posix_write(struct disk *disk, struct disk_file *file, uint64_t offset, const void *data,
                                size_t len, struct lapse_error *error)
{
    (void)disk;
    size_t done = 0;
    while (done < len) {
        ssize_t n = pwrite(file->fd, (const char *)data + done, len - done, (off_t)(offset + done));
        if (n < 0 && errno == EINTR)
            continue;
        if (n <= 0)
            return io_fail(error, "write", file->name, n < 0 ? errno : ENOSPC);
        done += (size_t)n;
    }
    return lapse_ok();
}

static lapse_result posix_truncate(struct disk *disk, struct disk_file *file, uint64_t size, struct lapse_error *error)
{
    (void)disk;
    int rc;
    do {
        rc = ftruncate(file->fd, (off_t)size);
    } while (rc != 0 && errno == EINTR);
    return rc == 0 ? lapse_ok() : io_fail(error, "truncate", file->name, errno);
}

static lapse_result posix_sync(struct disk *disk, struct disk_file *file, struct lapse_error *error)
{
    (void)disk;
    /* Never retry a failed sync, even after EINTR. The kernel may have dropped the dirty pages, and a second sync would
     * falsely report success. */
    return fdatasync(file->fd) == 0 ? lapse_ok() : io_fail(error, "sync", file->name, errno);
}

static lapse_result posix_reserve(struct disk *disk, struct disk_file *file, uint64_t size, struct lapse_error *error)
{
    (void)disk;
    int cause;
    do {
        cause = posix_fallocate(file->fd, 0, (off_t)size);
    } while (cause == EINTR);
    return cause == 0 ? lapse_ok() : io_fail(error, "reserve space for", file->name, cause);
}

static lapse_result posix_rename(struct disk *disk, const char *from, const char *to, struct lapse_error *error)
{
    int fd = posix_of(disk)->fd;
    return renameat(fd, from, fd, to) == 0 ? lapse_ok() : io_fail(error, "rename", from, errno);
}

static void *run_close(void *arg)
{
    thread_set_name("disk-free");
    (void)close((int)(intptr_t)arg);
    return NULL;
}

static lapse_result posix_unlink(struct disk *disk, const char *name, struct lapse_error *error)
{
    int held = openat(posix_of(disk)->fd, name, O_RDONLY | O_CLOEXEC);
    int cause = unlinkat(posix_of(disk)->fd, name, 0) == 0 ? 0 : errno;
    if (held >= 0) {
        /* An unlinked file's space is freed when its last descriptor is closed, which takes about 0.4 ms per MB. Close
         * it on another thread, because the thread that removes snapshots also syncs the log. */
        pthread_t thread;
        if (thread_start(&thread, run_close, (void *)(intptr_t)held) == 0)
            CHECK(pthread_detach(thread) == 0);
        else
            (void)close(held);
    }
    return cause == 0 ? lapse_ok() : io_fail(error, "remove", name, cause);
}

static lapse_result posix_sync_directory(struct disk *disk, struct lapse_error *error)
{
    return fsync(posix_of(disk)->fd) == 0 ? lapse_ok() : io_fail(error, "sync", "data directory", errno);
}

static lapse_result posix_list(struct disk *disk, void (*each)(void *arg, const char *name), void *arg,
                               struct lapse_error *error)
{
    /* Open the directory again, so that the read position is not shared with the descriptor that holds the lock. */
    int fd = openat(posix_of(disk)->fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return io_fail(error, "open", "data directory", errno);
    DIR *stream = fdopendir(fd);
    if (stream == NULL) {
        int cause = errno;
        (void)close(fd);
        return io_fail(error, "list", "data directory", cause);
    }
    struct dirent *entry;
    for (errno = 0; (entry = readdir(stream)) != NULL; errno = 0) {
        if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0)
            each(arg, entry->d_name);
    }
    int cause = errno;
    (void)closedir(stream);
    return cause == 0 ? lapse_ok() : io_fail(error, "list", "data directory", cause);
}

static lapse_result posix_free_bytes(struct disk *disk, uint64_t *bytes, struct lapse_error *error)
{
    struct statvfs stat;
    if (fstatvfs(posix_of(disk)->fd, &stat) != 0)
        return io_fail(error, "measure the space of", "data directory", errno);
    *bytes = file_system_free_bytes(&stat);
    return lapse_ok();
}

static void posix_destroy(struct disk *disk)
{
    if (disk == NULL)
        return;
    struct disk_posix *posix = posix_of(disk);
    if (posix->fd >= 0)
        (void)close(posix->fd); /* This also releases the lock. */
    free(posix);
}

static const struct disk_ops posix_ops = {
    .open = posix_open,
    .close = posix_close,
    .size = posix_size,
    .birth_time = posix_birth_time,
    .read = posix_read,
    .write = posix_write,
    .truncate = posix_truncate,
    .sync = posix_sync,
    .reserve = posix_reserve,
    .rename = posix_rename,
    .unlink = posix_unlink,
    .sync_directory = posix_sync_directory,
    .list = posix_list,
    .free_bytes = posix_free_bytes,
    .destroy = posix_destroy,
};

lapse_result disk_posix_create_in_memory(struct disk *disk, const char *name, struct disk_file **file,
                                         struct lapse_error *error)
{
    if (disk->ops != &posix_ops)
        return io_fail(error, "create", name, ENOENT);
    const int fd = memfd_create(name, MFD_CLOEXEC);
    if (fd < 0)
        return io_fail(error, "create", name, errno);
    *file = wrap_descriptor(fd, name);
    return lapse_ok();
}

bool disk_is_copy_on_write(struct disk *disk)
{
    /* <linux/magic.h> lacks the second number, and has the third only in recent versions. */
    static const uint32_t btrfs = 0x9123683E, zfs = 0x2FC12FC1, bcachefs = 0xCA451A4E;
    struct statfs about;
    if (disk->ops != &posix_ops || fstatfs(posix_of(disk)->fd, &about) != 0)
        return false;
    const uint32_t type = (uint32_t)about.f_type;
    return type == btrfs || type == zfs || type == bcachefs;
}

/* Requires that only this user can access the directory, because write access would allow forging a vote. */
static lapse_result check_private(int fd, const char *path, struct lapse_error *error)
{
    struct stat stat;
    if (fstat(fd, &stat) != 0)
        return io_fail(error, "stat", path, errno);
    if (stat.st_uid != geteuid())
        return lapse_fail(error, LAPSE_PERMISSION_DENIED,
                          "%s belongs to another user; run the command as its owner (runuser -u USER -- lapsed ...), "
                          "or change the owner with chown",
                          path);
    if (!file_is_private(path, &stat))
        return lapse_fail(error, LAPSE_PERMISSION_DENIED,
                          "%s is accessible to other users; restrict it with chmod 0700%s", path,
                          file_group_hint(&stat));
    return lapse_ok();
}

static lapse_result lock_directory(int fd, const char *path, struct lapse_error *error)
{
    int rc;
    do {
        rc = flock(fd, LOCK_EX | LOCK_NB);
    } while (rc != 0 && errno == EINTR);
    if (rc == 0)
        return lapse_ok();
    if (errno == EWOULDBLOCK)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "%s is in use by another process; stop that process first", path);
    return io_fail(error, "lock", path, errno);
}

static struct disk *new_disk(int fd, int open_flags)
{
    struct disk_posix *posix = mem_calloc(1, sizeof *posix);
    posix->base.ops = &posix_ops;
    posix->fd = fd;
    posix->open_flags = open_flags;
    return &posix->base;
}

lapse_result disk_posix_open(const char *path, struct disk **disk, struct lapse_error *error)
{
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return io_fail(error, "open", path, errno);
    lapse_result result = check_private(fd, path, error);
    if (lapse_is_ok(result))
        result = lock_directory(fd, path, error);
    if (!lapse_is_ok(result)) {
        (void)close(fd);
        return result;
    }
    *disk = new_disk(fd, O_RDWR | O_NOFOLLOW);
    return lapse_ok();
}

lapse_result disk_posix_open_readonly(const char *path, struct disk **disk, struct lapse_error *error)
{
    int fd = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return io_fail(error, "open", path, errno);
    *disk = new_disk(fd, O_RDONLY);
    return lapse_ok();
}
