/* Implements tls_watch.h. The certificate and the key are separate files that briefly mismatch during a renewal, so
 * they are read only after all files have been unchanged for SETTLE_MS. The files are polled by name instead of with
 * inotify, because a renewal often replaces a file, and Kubernetes swaps the symbolic links of mounted secrets. */
#include "net/tls/tls_watch.h"

#include <stdlib.h>

#include "base/check.h"

#define POLL_INTERVAL_MS 2000
#define SETTLE_MS 500
/* Interval between attempts to load unusable files. Files can become usable without changing, for example when a
 * certificate becomes valid or a disk recovers. */
#define RETRY_MS 10000

static void on_settled(uv_timer_t *timer)
{
    struct tls_watch *watch = timer->data;
    watch->again = !watch->read(watch->arg, watch->again);
    if (watch->again)
        CHECK(uv_timer_start(timer, on_settled, RETRY_MS, 0) == 0);
}

static void on_change(uv_fs_poll_t *file, int status, const uv_stat_t *before, const uv_stat_t *after)
{
    struct tls_watch *watch = file->data;
    (void)before, (void)after;
    if (status != 0)
        return; /* The file is missing, perhaps temporarily. */
    watch->again = false;
    CHECK(uv_timer_start(&watch->settle, on_settled, SETTLE_MS, 0) == 0);
}

static void free_handle(uv_handle_t *handle)
{
    free(handle);
}

static void stop_polling(struct tls_watch *watch)
{
    for (size_t i = 0; i < ARRAY_LEN(watch->files); i++) {
        if (watch->files[i] != NULL)
            uv_close((uv_handle_t *)watch->files[i], free_handle);
        watch->files[i] = NULL;
    }
}

static uv_fs_poll_t *start_polling(struct tls_watch *watch, const char *path)
{
    uv_fs_poll_t *file = mem_calloc(1, sizeof *file);
    CHECK(uv_fs_poll_init(watch->settle.loop, file) == 0);
    file->data = watch;
    CHECK(uv_fs_poll_start(file, on_change, path, POLL_INTERVAL_MS) == 0);
    return file;
}

/* Creates new polling handles instead of restarting the old handles, because a restart during a stat aborts the
 * program. In libuv 1.44 to 1.51 the old stat continues, and an assertion in fs-poll.c fails. */
void tls_watch_set_files(struct tls_watch *watch, const struct tls_files *files)
{
    const char *const paths[] = {files->certificate, files->key, files->ca_file, files->deny_list};
    _Static_assert(ARRAY_LEN(paths) == ARRAY_LEN(watch->files), "each file needs a handle");
    stop_polling(watch);
    for (size_t i = 0; i < ARRAY_LEN(paths); i++)
        watch->files[i] = paths[i] != NULL ? start_polling(watch, paths[i]) : NULL;
}

void tls_watch_start(struct tls_watch *watch, uv_loop_t *loop, const struct tls_files *files, tls_watch_cb read,
                     void *arg)
{
    *watch = (struct tls_watch){.read = read, .arg = arg};
    CHECK(uv_timer_init(loop, &watch->settle) == 0);
    watch->settle.data = watch;
    tls_watch_set_files(watch, files);
}

void tls_watch_stop(struct tls_watch *watch)
{
    stop_polling(watch);
    uv_close((uv_handle_t *)&watch->settle, NULL);
}
