/* Tests that certificate files are still polled after changes to the settings that name them. */
#include <stdio.h>
#include <unistd.h>

#include "net/tls/tls_watch.h"
#include "tests/unit/unit.h"

struct watched {
    uv_loop_t loop;
    struct tls_watch watch;
    char path[64];
    int reads;
};

static bool on_read(void *arg, bool again)
{
    struct watched *watched = arg;
    (void)again;
    watched->reads++;
    uv_stop(&watched->loop);
    return true;
}

/* Changes the file. The timer repeats the change, because changes before the first poll has completed are not
 * detected. */
static void change_file(uv_timer_t *timer)
{
    const struct watched *watched = timer->data;
    FILE *file = fopen(watched->path, "a");
    expect_not_null(file);
    expect_geq(fputs("more", file), 0);
    expect_eq(fclose(file), 0);
}

/* The first poll is in progress when the files are set again. libuv must not continue the old poll. */
Test(tls_watch, files_that_are_replaced_again_immediately_are_checked, .timeout = 60)
{
    struct watched watched = {0};
    uv_timer_t changes = {.data = &watched};
    const struct tls_files files = {.certificate = watched.path};
    (void)snprintf(watched.path, sizeof watched.path, "/tmp/lapse-tls-watch-%d", (int)getpid());
    change_file(&changes);
    expect_eq(uv_loop_init(&watched.loop), 0);
    expect_eq(uv_timer_init(&watched.loop, &changes), 0);
    expect_eq(uv_timer_start(&changes, change_file, 100, 100), 0);
    tls_watch_start(&watched.watch, &watched.loop, &files, on_read, &watched);
    for (int i = 0; i < 3; i++)
        tls_watch_set_files(&watched.watch, &files);
    (void)uv_run(&watched.loop, UV_RUN_DEFAULT);
    expect_eq(watched.reads, 1);
    tls_watch_stop(&watched.watch);
    uv_close((uv_handle_t *)&changes, NULL);
    expect_eq(uv_run(&watched.loop, UV_RUN_DEFAULT), 0);
    expect_eq(uv_loop_close(&watched.loop), 0);
    expect_eq(unlink(watched.path), 0);
}
