#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "raft/log/backup_file.h"
#include "raft/log/log_internal.h"

static lapse_result translate_backup_error(lapse_result result, const struct lapse_error *fault,
                                           struct lapse_error *error)
{
    if (result.code == LAPSE_DATA_LOSS)
        return lapse_fail(
            error, LAPSE_DATA_LOSS,
            "%s; the file is damaged or is not a backup. Use another one, and create a new backup if you can",
            fault->message);
    return lapse_is_ok(result) ? result : lapse_fail(error, result.code, "%s", fault->message);
}

lapse_result backup_read(struct disk *disk, const char *name, struct snapshot_meta *meta, struct store **store,
                         struct lapse_error *error)
{
    struct disk_file *file = NULL;
    struct lapse_error fault;
    lapse_result result = disk->ops->open(disk, name, false, &file, error);
    if (!lapse_is_ok(result))
        return result;
    result = snapshot_file_restore(disk, file, name, NULL, meta, store, &fault);
    disk->ops->close(disk, file);
    return translate_backup_error(result, &fault, error);
}

lapse_result backup_open(const char *path, struct snapshot_meta *meta, struct store **store, struct lapse_error *error)
{
    char folder[PATH_MAX] = ".";
    struct disk *disk = NULL;
    struct stat status;
    const char *slash = strrchr(path, '/'), *name = slash == NULL ? path : slash + 1;
    if (stat(path, &status) == 0 && S_ISDIR(status.st_mode))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s is a directory; a backup is a file", path);
    if (strlen(path) >= sizeof folder || strlen(name) > NAME_MAX || name[0] == '\0')
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "invalid backup path: specify the path of a backup file");
    if (slash != NULL)
        (void)snprintf(folder, sizeof folder, "%.*s", (int)(name - path), path);
    lapse_result result = disk_posix_open_readonly(folder, &disk, error);
    if (!lapse_is_ok(result))
        return result;
    result = backup_read(disk, name, meta, store, error);
    disk->ops->destroy(disk);
    return result;
}
