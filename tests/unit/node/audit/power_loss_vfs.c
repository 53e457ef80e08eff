#include "tests/unit/node/audit/power_loss_vfs.h"

#include <fcntl.h>
#include <glob.h>
#include <libgen.h>
#include <sqlite3.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"

#define NOTES ".undo"
#define DELETED ".deleted"
#define NAME_SIZE 256

/* An undo record. Before the write, the file had `size` bytes. The `len` old bytes at `offset` follow this struct. */
struct change {
    sqlite3_int64 size, offset;
    uint32_t len;
};

struct file {
    sqlite3_file base;
    int notes; /* Undo log, or -1 if this type of file does not survive a power failure. */
    sqlite3_file *real;
    /* The path of a journal or a WAL until its first sync, with which SQLite also syncs the directory. Else NULL. */
    const char *new_path;
};

/* Calls `action` for each file in `dir` whose name ends with `suffix`. `stem` is its path without the suffix. */
static void for_each_suffix(const char *dir, const char *suffix, unsigned kept,
                            void (*action)(const char *path, const char *stem, unsigned kept))
{
    char pattern[NAME_SIZE], stem[NAME_SIZE];
    glob_t found;
    (void)snprintf(pattern, sizeof pattern, "%s/*%s", dir, suffix);
    if (glob(pattern, 0, NULL, &found) != 0)
        return;
    for (char **path = found.gl_pathv; *path != NULL; path++) {
        (void)snprintf(stem, sizeof stem, "%.*s", (int)(strlen(*path) - strlen(suffix)), *path);
        action(*path, stem, kept);
    }
    globfree(&found);
}

static void remove_file(const char *path, const char *stem, unsigned kept)
{
    (void)stem, (void)kept;
    (void)unlink(path);
}

/* Makes the deletions in the directory of `path` permanent. */
static void sync_directory(const char *path)
{
    char dir[NAME_SIZE];
    (void)snprintf(dir, sizeof dir, "%s", path);
    for_each_suffix(dirname(dir), DELETED, 0, remove_file);
}

static sqlite3_file *real_of(sqlite3_file *file)
{
    return ((struct file *)file)->real;
}

static void record_change(struct file *file, int64_t offset, int64_t len)
{
    struct change change = {.offset = offset};
    if (file->notes < 0)
        return;
    CHECK(file->real->pMethods->xFileSize(file->real, &change.size) == SQLITE_OK);
    change.len = offset >= change.size ? 0 : (uint32_t)(offset + len > change.size ? change.size - offset : len);
    uint8_t *old = mem_alloc(change.len + sizeof change);
    memcpy(old, &change, sizeof change);
    CHECK(change.len == 0 ||
          file->real->pMethods->xRead(file->real, old + sizeof change, (int)change.len, offset) == 0);
    CHECK(write(file->notes, old, change.len + sizeof change) == (ssize_t)(change.len + sizeof change));
    free(old);
}

static int on_close(sqlite3_file *file)
{
    struct file *mine = (struct file *)file;
    int status = mine->real->pMethods->xClose(mine->real);
    free(mine->real);
    if (mine->notes >= 0)
        (void)close(mine->notes);
    return status;
}

static int on_write(sqlite3_file *file, const void *bytes, int n, sqlite3_int64 offset)
{
    record_change((struct file *)file, offset, n);
    return real_of(file)->pMethods->xWrite(real_of(file), bytes, n, offset);
}

static int on_truncate(sqlite3_file *file, sqlite3_int64 size)
{
    record_change((struct file *)file, size, INT32_MAX);
    return real_of(file)->pMethods->xTruncate(real_of(file), size);
}

static int on_sync(sqlite3_file *file, int flags)
{
    (void)flags; /* The failure is only simulated, so no real sync is needed. */
    struct file *mine = (struct file *)file;
    CHECK(mine->notes < 0 || ftruncate(mine->notes, 0) == 0);
    if (mine->new_path != NULL)
        sync_directory(mine->new_path);
    mine->new_path = NULL;
    return SQLITE_OK;
}

static int on_read(sqlite3_file *file, void *bytes, int n, sqlite3_int64 offset)
{
    return real_of(file)->pMethods->xRead(real_of(file), bytes, n, offset);
}

static int on_size(sqlite3_file *file, sqlite3_int64 *size)
{
    return real_of(file)->pMethods->xFileSize(real_of(file), size);
}

static int on_lock(sqlite3_file *file, int lock)
{
    return real_of(file)->pMethods->xLock(real_of(file), lock);
}

static int on_unlock(sqlite3_file *file, int lock)
{
    return real_of(file)->pMethods->xUnlock(real_of(file), lock);
}

static int on_check_lock(sqlite3_file *file, int *reserved)
{
    return real_of(file)->pMethods->xCheckReservedLock(real_of(file), reserved);
}

static int on_control(sqlite3_file *file, int op, void *arg)
{
    return real_of(file)->pMethods->xFileControl(real_of(file), op, arg);
}

static int on_sector(sqlite3_file *file)
{
    return real_of(file)->pMethods->xSectorSize(real_of(file));
}

static int on_traits(sqlite3_file *file)
{
    (void)file;
    return 0; /* No device guarantees. */
}

static int on_shm_map(sqlite3_file *file, int page, int size, int extend, void volatile **out)
{
    return real_of(file)->pMethods->xShmMap(real_of(file), page, size, extend, out);
}

static int on_shm_lock(sqlite3_file *file, int offset, int n, int flags)
{
    return real_of(file)->pMethods->xShmLock(real_of(file), offset, n, flags);
}

static void on_shm_barrier(sqlite3_file *file)
{
    real_of(file)->pMethods->xShmBarrier(real_of(file));
}

static int on_shm_unmap(sqlite3_file *file, int remove)
{
    return real_of(file)->pMethods->xShmUnmap(real_of(file), remove);
}

static const sqlite3_io_methods methods = {.iVersion = 2,
                                           .xClose = on_close,
                                           .xRead = on_read,
                                           .xWrite = on_write,
                                           .xTruncate = on_truncate,
                                           .xSync = on_sync,
                                           .xFileSize = on_size,
                                           .xLock = on_lock,
                                           .xUnlock = on_unlock,
                                           .xCheckReservedLock = on_check_lock,
                                           .xFileControl = on_control,
                                           .xSectorSize = on_sector,
                                           .xDeviceCharacteristics = on_traits,
                                           .xShmMap = on_shm_map,
                                           .xShmLock = on_shm_lock,
                                           .xShmBarrier = on_shm_barrier,
                                           .xShmUnmap = on_shm_unmap};

static sqlite3_vfs *unix_vfs;

static int on_open(sqlite3_vfs *vfs, const char *name, sqlite3_file *file, int flags, int *out)
{
    struct file *mine = (struct file *)file;
    char notes[NAME_SIZE];
    (void)vfs;
    *mine = (struct file){.notes = -1, .real = mem_calloc(1, (size_t)unix_vfs->szOsFile)};
    int status = unix_vfs->xOpen(unix_vfs, name, mine->real, flags, out);
    if (status != SQLITE_OK) {
        free(mine->real);
        return status;
    }
    if (name != NULL && (flags & SQLITE_OPEN_READWRITE) != 0) {
        (void)snprintf(notes, sizeof notes, "%s" NOTES, name);
        mine->notes = open(notes, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
        CHECK(mine->notes >= 0);
    }
    if ((flags & SQLITE_OPEN_CREATE) != 0 && (flags & (SQLITE_OPEN_MAIN_JOURNAL | SQLITE_OPEN_WAL)) != 0)
        mine->new_path = name;
    mine->base.pMethods = &methods;
    return SQLITE_OK;
}

/* Keeps the file under another name until the directory is synced. */
static int on_delete(sqlite3_vfs *vfs, const char *name, int syncs_directory)
{
    char deleted[NAME_SIZE];
    (void)vfs;
    (void)snprintf(deleted, sizeof deleted, "%s" DELETED, name);
    if (rename(name, deleted) != 0)
        return SQLITE_IOERR_DELETE_NOENT;
    if (syncs_directory)
        sync_directory(name);
    return SQLITE_OK;
}

void power_loss_vfs_enable(void)
{
    static sqlite3_vfs vfs;
    unix_vfs = sqlite3_vfs_find(NULL);
    vfs = *unix_vfs;
    vfs.zName = "power-loss";
    vfs.szOsFile = sizeof(struct file);
    vfs.xOpen = on_open;
    vfs.xDelete = on_delete;
    vfs.pNext = NULL;
    CHECK(sqlite3_vfs_register(&vfs, 1) == SQLITE_OK);
}

/* --- recovery after a power failure ------------------------------------------------------------------------------- */

static size_t find_changes(const uint8_t *notes, size_t len, size_t *starts)
{
    size_t n = 0;
    struct change change;
    for (size_t at = 0; at + sizeof change <= len; at += sizeof change + change.len) {
        memcpy(&change, notes + at, sizeof change);
        if (at + sizeof change + change.len > len)
            /* The process was killed while it wrote this undo record, so the write that the record describes never
             * happened. */
            break;
        starts[n++] = at;
    }
    return n;
}

static void undo_changes(const char *path, const uint8_t *notes, size_t len, unsigned kept)
{
    size_t *starts = mem_calloc(len / sizeof(struct change) + 1, sizeof *starts);
    size_t n = find_changes(notes, len, starts), left = n * kept / 100;
    int fd = open(path, O_WRONLY | O_CLOEXEC);
    while (fd >= 0 && n > left) {
        struct change change;
        const uint8_t *at = notes + starts[--n];
        memcpy(&change, at, sizeof change);
        CHECK(pwrite(fd, at + sizeof change, change.len, change.offset) == (ssize_t)change.len);
        CHECK(ftruncate(fd, change.size) == 0);
    }
    if (fd >= 0)
        (void)close(fd);
    free(starts);
}

static void undo_file(const char *notes_path, const char *path, unsigned kept)
{
    struct stat about;
    int fd = open(notes_path, O_RDONLY | O_CLOEXEC);
    CHECK(fd >= 0 && fstat(fd, &about) == 0);
    uint8_t *notes = mem_alloc((size_t)about.st_size + 1);
    CHECK(read(fd, notes, (size_t)about.st_size) == about.st_size);
    (void)close(fd);
    undo_changes(path, notes, (size_t)about.st_size, kept);
    free(notes);
    CHECK(unlink(notes_path) == 0);
}

/* A newer file with the same name stays. */
static void undo_deletion(const char *deleted, const char *path, unsigned kept)
{
    (void)kept;
    CHECK((access(path, F_OK) == 0 ? unlink(deleted) : rename(deleted, path)) == 0);
}

void power_loss_vfs_discard(const char *dir, unsigned kept)
{
    for_each_suffix(dir, DELETED, kept, undo_deletion);
    for_each_suffix(dir, NOTES, kept, undo_file);
    for_each_suffix(dir, "-shm", kept, remove_file); /* SQLite's shared memory does not survive a power failure. */
}
