/* Tests an enforcement point from startup to shutdown, with a fake guard. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/check.h"
#include "client/point/point.h"
#include "tests/unit/client/fake_guard.h"
#include "tests/unit/unit.h"

struct fixture {
    struct enforcement_point point;
    char directory[64];
    struct point_config config;
    struct lapse_guard guard;
    uint32_t reloads, stops;
};

static lapse_result reload_settings(struct enforcement_point *point, struct buf *changed, struct buf *held,
                                    struct lapse_error *error)
{
    (void)changed, (void)held, (void)error;
    CONTAINER_OF(point, struct fixture, point)->reloads++;
    return lapse_ok();
}

static void on_stop(struct enforcement_point *point, int signal)
{
    expect_eq(signal, SIGTERM);
    CONTAINER_OF(point, struct fixture, point)->stops++;
    uv_stop(&point->loop);
}

static void on_tick(struct enforcement_point *point)
{
    if (point->is_fenced)
        uv_stop(&point->loop);
}

static void find_problems(struct enforcement_point *point, struct point_problems *problems)
{
    (void)point, (void)problems;
}

static void write_file(const char *path, const char *text)
{
    FILE *file = fopen(path, "w");
    expect_not_null(file);
    expect_geq(fputs(text, file), 0);
    expect_eq(fclose(file), 0);
}

static struct lapse_error error;

static lapse_result begin_point(struct fixture *f)
{
    const struct point_options options = {.config = &f->config,
                                          .callbacks = {.reload = reload_settings,
                                                        .stop = on_stop,
                                                        .tick = on_tick,
                                                        .tick_ms = 10,
                                                        .find_problems = find_problems}};
    return point_begin(&f->point, &options, &error);
}

static void prepare_files(struct fixture *f)
{
    memset(f, 0, sizeof *f);
    snprintf(f->directory, sizeof f->directory, "/tmp/lapse-test-renewal-XXXXXX");
    expect_not_null(mkdtemp(f->directory));
    snprintf(f->config.certificate, AGENT_PATH_SIZE, "%s/a.pem", f->directory);
    snprintf(f->config.key, AGENT_PATH_SIZE, "%s/a.key", f->directory);
    snprintf(f->config.ca_file, AGENT_PATH_SIZE, "%s/ca.pem", f->directory);
    write_file(f->config.certificate, "certificate 1");
    write_file(f->config.key, "key 1");
    write_file(f->config.ca_file, "authorities");
    snprintf(f->config.id, sizeof f->config.id, "edge-1");
    snprintf(f->config.state_directory, AGENT_PATH_SIZE, "%s/state", f->directory);
    fake_guard_init(&f->guard);
    fake_guard_next = &f->guard;
}

static void setup(struct fixture *f)
{
    prepare_files(f);
    expect(lapse_is_ok(begin_point(f)), "%s", error.message);
}

static void remove_files(const struct fixture *f)
{
    char command[80];
    snprintf(command, sizeof command, "rm -r %s", f->directory);
    expect_eq(system(command), 0);
}

static void teardown(struct fixture *f)
{
    point_end(&f->point);
    remove_files(f);
}

/* Runs the loop. Each file must be polled once first, because the poller does not detect earlier changes. */
static void run_turns(struct fixture *f, int n)
{
    for (int i = 0; i < n; i++)
        (void)uv_run(&f->point.loop, UV_RUN_ONCE);
}

Test(point, a_changed_certificate_is_reloaded)
{
    struct fixture f;
    setup(&f);
    run_turns(&f, 6);
    expect_eq(f.guard.reloads, 0);
    write_file(f.config.certificate, "certificate two");
    while (f.guard.reloads == 0)
        run_turns(&f, 1);
    teardown(&f);
}

Test(point, a_key_that_is_written_after_its_certificate_is_loaded)
{
    struct fixture f;
    setup(&f);
    run_turns(&f, 6);
    f.guard.reload_fails = true; /* The certificate does not match the key yet. */
    write_file(f.config.certificate, "certificate two");
    while (f.guard.reloads == 0)
        run_turns(&f, 1);
    f.guard.reload_fails = false;
    write_file(f.config.key, "key number two");
    while (f.guard.reloads == 1)
        run_turns(&f, 1);
    teardown(&f);
}

Test(point, waits_for_temporarily_missing_files)
{
    struct fixture f;
    setup(&f);
    run_turns(&f, 6);
    unlink(f.config.certificate);
    run_turns(&f, 6);
    expect_eq(f.guard.reloads, 0);
    write_file(f.config.certificate, "certificate two");
    while (f.guard.reloads == 0)
        run_turns(&f, 1);
    teardown(&f);
}

Test(point, the_reload_signal_reloads_settings_and_certificate_and_another_signal_stops_the_point)
{
    struct fixture f;
    setup(&f);
    expect_eq(raise(SIGHUP), 0);
    while (f.reloads == 0)
        run_turns(&f, 1);
    expect_eq(f.guard.reloads, 1);
    expect_eq(raise(SIGTERM), 0);
    expect(lapse_is_ok(point_serve(&f.point, &error)));
    expect_eq(f.stops, 1);
    teardown(&f);
}

Test(point, exits_with_advice_when_another_process_takes_its_id)
{
    struct fixture f;
    setup(&f);
    f.guard.state = LAPSE_GUARD_FENCED;
    expect_eq(point_serve(&f.point, &error).code, LAPSE_FAILED_PRECONDITION);
    expect_not_null(strstr(error.message, "edge-1-${hostname}"), "%s", error.message);
    teardown(&f);
}

Test(point, the_final_guard_state_is_saved_for_the_next_process)
{
    struct fixture f;
    struct history_file *kept;
    setup(&f);
    expect_null(history_file_known(f.point.history));
    point_end(&f.point);
    expect(lapse_is_ok(history_file_open(f.config.state_directory, false, &kept, &error)), "%s", error.message);
    expect_not_null(history_file_known(kept));
    expect_eq(history_file_known(kept)->revision, 7);
    history_file_free(kept);
    remove_files(&f);
}

Test(point, a_stalled_request_body_cannot_hold_a_metrics_connection)
{
    static const char request[] = "POST /metrics HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000000\r\n\r\n";
    const struct timeval timeout = {.tv_sec = 5};
    struct sockaddr_un there = {.sun_family = AF_UNIX};
    struct fixture f;
    char answer[1024] = "";
    prepare_files(&f);
    snprintf(there.sun_path, sizeof there.sun_path, "%s/metrics.sock", f.directory);
    snprintf(f.config.metrics, AGENT_PATH_SIZE, "unix:%s", there.sun_path);
    expect(lapse_is_ok(begin_point(&f)), "%s", error.message);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    expect_eq(setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout), 0);
    expect_eq(connect(fd, (const struct sockaddr *)&there, sizeof there), 0);
    expect_eq(write(fd, request, sizeof request - 1), sizeof request - 1);
    expect_gt(read(fd, answer, sizeof answer - 1), 0);
    expect_not_null(strstr(answer, " 405 "), "%s", answer);
    while (read(fd, answer, sizeof answer) > 0)
        ;
    expect_eq(read(fd, answer, sizeof answer), 0);
    (void)close(fd);
    teardown(&f);
}

Test(point, a_failed_start_deregisters_and_leaves_no_session)
{
    struct fixture f;
    prepare_files(&f);
    snprintf(f.config.metrics, AGENT_PATH_SIZE, "unix:%s/a.pem", f.directory); /* A regular file, not a socket. */
    expect_eq(begin_point(&f).code, LAPSE_UNAVAILABLE);
    expect_not_null(strstr(error.message, f.config.metrics), "%s", error.message);
    expect(f.guard.closed);
    remove_files(&f);
}

Test(point, opens_no_guard_without_writable_state)
{
    struct fixture f;
    prepare_files(&f);
    strcpy(f.config.state_directory, "/proc/nowhere");
    expect_eq(begin_point(&f).code, LAPSE_UNAVAILABLE);
    expect_null(f.guard.arg);
    remove_files(&f);
}
