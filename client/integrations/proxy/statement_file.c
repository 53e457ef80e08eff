#include "client/integrations/proxy/statement_file.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/minmax.h"
#include "base/rotated_file.h"
#include "client/integrations/proxy/limits.h"

#define ROTATE_RETRY_MS 60000

/* --- Free space --------------------------------------------------------------------------------------------------- */

/* Allocates disk space beyond the end of the file. A failure is ignored, because the backlog covers it. */
static void allocate_ahead(struct statement_file *file)
{
    const int64_t size = file->status.st_size, ahead = LIMIT_STATEMENTS_ALLOCATED_BYTES;
    if (size + ahead <= file->allocated || size >= file->size_max)
        return;
    /* The space beyond the end of a rotated file is wasted, so the last step is shorter. */
    const int64_t end = min_i64(size + 2 * ahead, file->size_max + ahead);
    if (fallocate(file->fd, FALLOC_FL_KEEP_SIZE, size, end - size) == 0 || errno == EOPNOTSUPP)
        file->allocated = end;
}

/* Returns INT64_MAX if the file system reports no size, as some network file systems do. */
static uint64_t total_bytes(const struct statvfs *space)
{
    return space->f_blocks > 0 ? (uint64_t)space->f_blocks * space->f_frsize : INT64_MAX;
}

struct space_level statement_file_level(const struct statvfs *space, uint64_t floor_setting)
{
    const uint64_t free_bytes = space->f_blocks > 0 ? (uint64_t)space->f_bavail * space->f_frsize : INT64_MAX;
    return (struct space_level){.free_bytes = (int64_t)min_u64(free_bytes, INT64_MAX),
                                .floor_bytes = floor_setting > 0 ? (int64_t)floor_setting
                                                                 : statement_space_default_floor(total_bytes(space))};
}

static void measure_space(struct statement_file *file)
{
    const int64_t size = file->status.st_size;
    struct statvfs space;
    file->measured_ms = clock_boot_ms();
    file->measure_error = fstat(file->fd, &file->status) == 0 && fstatvfs(file->fd, &space) == 0 ? 0 : errno;
    if (file->measure_error != 0)
        return;
    if (!S_ISREG(file->status.st_mode))
        space.f_blocks = 0; /* A pipe or a device uses no disk space. */
    file->level = statement_file_level(&space, file->floor_setting);
    file->size_max =
        file->size_setting > 0 ? (int64_t)file->size_setting : statement_space_default_file_size(total_bytes(&space));
    if (file->status.st_size < size)
        file->allocated = 0; /* Truncation has released the allocated space. */
    if (space.f_blocks > 0 && file->level.free_bytes >= file->level.floor_bytes)
        allocate_ahead(file);
}

/* --- Writing ------------------------------------------------------------------------------------------------------ */

static void write_backlog(struct statement_file *file)
{
    struct buf *backlog = &file->backlog;
    size_t written = file->backlog_written;
    int error = 0;
    while (written < backlog->len && error == 0) {
        const ssize_t n = write(file->fd, backlog->data + written, backlog->len - written);
        if (n > 0) {
            written += (size_t)n;
            file->status.st_size += n;
            file->level.free_bytes -= n;
        } else if (n == 0 || errno != EINTR) {
            error = n == 0 ? ENOSPC : errno;
        }
    }
    /* A partly written line stays in the backlog, because another file would need all of it. */
    const uint8_t *newline = memrchr(backlog->data, '\n', written);
    const size_t complete = newline == NULL ? 0 : (size_t)(newline + 1 - backlog->data);
    if (complete > 0)
        buf_consume(backlog, complete);
    file->backlog_written = written - complete;
    if (error != 0 && file->write_error == 0)
        log_error("cannot write the statement log; refusing statements", LOG_STR("file", file->path),
                  LOG_STR("error", strerror(error)));
    if (error == 0 && file->write_error != 0)
        buf_free(backlog);
    file->write_error = error;
}

bool statement_file_append(struct statement_file *file, struct slice line)
{
    if (!lapse_is_ok(buf_append(&file->backlog, line.data, line.len)))
        return false;
    write_backlog(file);
    if (file->status.st_size >= file->size_max)
        file->measured_ms = 0; /* Rotate now. */
    statement_file_refresh(file);
    return true;
}

/* --- Opening and rotation ----------------------------------------------------------------------------------------- */

static bool is_at_path(const struct statement_file *file)
{
    struct stat named;
    return file->fd >= 0 && lstat(file->path, &named) == 0 && named.st_dev == file->status.st_dev &&
           named.st_ino == file->status.st_ino;
}

lapse_result statement_file_reopen(struct statement_file *file, struct lapse_error *error)
{
    if (is_at_path(file))
        return lapse_ok();
    const int fd = open(file->path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0640);
    if (fd < 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot write the statement log %s: %s", file->path,
                          strerror(errno));
    if (file->fd >= 0)
        (void)close(file->fd);
    file->fd = fd;
    file->allocated = 0;
    file->backlog_written = 0;
    measure_space(file);
    return lapse_ok();
}

/* Returns true if the file was deleted or is due for rotation. Below the floor, the lines of running statements need
 * the space that the current file has allocated. */
static bool needs_new_file(const struct statement_file *file)
{
    return S_ISREG(file->status.st_mode) &&
           (file->status.st_nlink == 0 || (file->status.st_size >= file->size_max && file->backlog_written == 0 &&
                                           file->level.free_bytes >= file->level.floor_bytes));
}

/* The file is not at its path if it was deleted, or if a proxy that is taking over has rotated it. */
static void start_new_file(struct statement_file *file)
{
    struct lapse_error error;
    lapse_result result =
        is_at_path(file) && !rotated_file_rotate(file->path)
            ? lapse_fail(&error, LAPSE_UNAVAILABLE, "cannot rename %s: %s", file->path, strerror(errno))
            : statement_file_reopen(file, &error);
    if (lapse_is_ok(result))
        return;
    log_error("cannot rotate the statement log; the old file remains in use", LOG_STR("error", error.message));
    file->rotate_after_ms = clock_boot_ms() + ROTATE_RETRY_MS;
}

void statement_file_refresh(struct statement_file *file)
{
    if (file->measured_ms == clock_boot_ms())
        return;
    measure_space(file);
    if (needs_new_file(file) && file->measured_ms >= file->rotate_after_ms)
        start_new_file(file);
    if (file->status.st_nlink == 0 && file->measure_error == 0)
        file->measure_error = ENOENT; /* Lines in a deleted file are lost. */
    if (file->write_error != 0)
        write_backlog(file);
}

void statement_file_configure(struct statement_file *file, const struct proxy_database *database)
{
    file->floor_setting = database->statements_floor_bytes;
    file->size_setting = database->statements_file_bytes;
    file->measured_ms = file->rotate_after_ms = 0;
}

lapse_result statement_file_open(struct statement_file *file, const struct proxy_database *database,
                                 struct lapse_error *error)
{
    *file = (struct statement_file){.fd = -1};
    CHECK(slice_to_cstr(slice_str(database->statements), file->path, sizeof file->path));
    buf_init(&file->backlog, LIMIT_STATEMENTS_BACKLOG_BYTES);
    statement_file_configure(file, database);
    return statement_file_reopen(file, error);
}

void statement_file_close(struct statement_file *file)
{
    if (file->write_error != 0)
        write_backlog(file);
    if (file->write_error != 0)
        log_error("exiting without having written all lines of the statement log", LOG_STR("file", file->path),
                  LOG_U64("bytes", file->backlog.len));
    (void)close(file->fd);
    buf_free(&file->backlog);
}
