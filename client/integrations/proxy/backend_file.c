#include "client/integrations/proxy/backend_file.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/log.h"

#define SLOTS 32768u

struct backend_file {
    int fd;
    char earlier[SLOTS][BACKEND_ID_SIZE];
};

struct backend_file *backend_file_open(const char *directory)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/backends", directory);
    struct backend_file *file = mem_calloc(1, sizeof *file);
    file->fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (file->fd >= 0 && read(file->fd, file->earlier, sizeof file->earlier) >= 0)
        return file;
    log_warn("cannot record backends in the state directory", LOG_STR("error", strerror(errno)));
    backend_file_close(file);
    return NULL;
}

void backend_file_close(struct backend_file *file)
{
    if (file != NULL && file->fd >= 0)
        (void)close(file->fd);
    free(file);
}

void backend_file_add(const struct backend_file *file, int pid, const char *log_id)
{
    char entry[BACKEND_ID_SIZE] = "";
    (void)snprintf(entry, sizeof entry, "%s", log_id);
    if (file != NULL && pwrite(file->fd, entry, sizeof entry, (off_t)((unsigned)pid % SLOTS * sizeof entry)) < 0)
        log_debug("cannot record backends in the state directory", LOG_STR("error", strerror(errno)));
}

const char *backend_file_find_earlier(const struct backend_file *file, int pid)
{
    const char *entry = file == NULL ? NULL : file->earlier[(unsigned)pid % SLOTS];
    return entry == NULL || entry[BACKEND_ID_SIZE - 1] != '\0' ? "" : entry;
}
