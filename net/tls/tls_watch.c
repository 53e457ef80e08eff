/* See tls_watch.h. Certificate and key are two files, so for a moment they don't belong together: they are read when
 * none of them has changed for a while. Files are polled by name, not by inotify: secrets are often mounted as links
 * that are exchanged (Kubernetes), and a renewal often replaces the file with a new one. */
#include "net/tls/tls_watch.h"

#include <stdlib.h>

#include "base/check.h"

#define LOOK_MS 2000
#define SETTLE_MS 500
/* Files can become usable without a change: a certificate that begins in a minute, a disk that answers again. */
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
        return; /* it is gone, for now */
    watch->again = false;
    CHECK(uv_timer_start(&watch->settle, on_settled, SETTLE_MS, 0) == 0);
}

static void free_handle(uv_handle_t *handle)
{
    free(handle);
}

static void look_away(struct tls_watch *watch)
{
    for (size_t i = 0; i < ARRAY_LEN(watch->files); i++) {
        if (watch->files[i] != NULL)
            uv_close((uv_handle_t *)watch->files[i], free_handle);
        watch->files[i] = NULL;
    }
}

static uv_fs_poll_t *look_at(struct tls_watch *watch, const char *path)
{
    uv_fs_poll_t *file = mem_calloc(1, sizeof *file);
    CHECK(uv_fs_poll_init(watch->settle.loop, file) == 0);
    file->data = watch;
    CHECK(uv_fs_poll_start(file, on_change, path, LOOK_MS) == 0);
    return file;
}

/* With new handles: one that is stopped and started again while it looks at its file ends the program (libuv 1.44 to 1.51:
 * the old look goes on, and fs-poll.c asserts that there is none). */
void tls_watch_set_files(struct tls_watch *watch, const struct tls_files *files)
{
    const char *const paths[] = {files->certificate, files->key, files->authorities, files->deny_list};
    _Static_assert(ARRAY_LEN(paths) == ARRAY_LEN(watch->files), "a handle for each");
    look_away(watch);
    for (size_t i = 0; i < ARRAY_LEN(paths); i++)
        watch->files[i] = paths[i] != NULL ? look_at(watch, paths[i]) : NULL;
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
    look_away(watch);
    uv_close((uv_handle_t *)&watch->settle, NULL);
}
