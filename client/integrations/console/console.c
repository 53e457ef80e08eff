#include "client/integrations/console/console.h"

#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <uv.h>

#include "base/check.h"
#include "base/descriptors.h"
#include "base/escaped_output.h"
#include "base/log_queue.h"
#include "base/notify.h"
#include "client/integrations/console/internal.h"
#include "client/integrations/console/limits.h"
#include "client/cli/login/browser.h"
#include "net/host_port.h"
#include "net/listen.h"
#include "net/tls/revocations.h"
#include "net/tls/tls_watch.h"
#include "proto/api/local_http.h"

/* Interval of keepalives, because proxies and tunnels close connections that are idle for a minute. */
#define KEEP_ALIVE_MS 15000
/* Interval at which logins are checked. */
#define LOGIN_CHECK_MS 1000
#define TITLE_SIZE 256

/* The main thread's event loop, which handles signals, timers and certificate renewals. */
struct main_loop {
    struct console *console;
    uv_loop_t loop;
    uv_signal_t signals[3];
    uv_timer_t keep_alive, logins;
    struct tls_watch files;
};

/* --- The main loop ------------------------------------------------------------------------------------------------ */

static void on_keep_alive(uv_timer_t *timer)
{
    struct main_loop *main_loop = timer->data;
    feeds_keep_alive(&main_loop->console->feeds);
}

static void on_logins(uv_timer_t *timer)
{
    struct main_loop *main_loop = timer->data;
    if (main_loop->console->sso != NULL)
        sso_maintain(main_loop->console->sso);
}

/* Runs when the certificate was renewed or belongs to a new login, possibly of another user. */
static bool on_new_files(void *arg, bool again)
{
    const struct main_loop *main_loop = arg;
    (void)again;
    user_client_renew(main_loop->console->user);
    return true;
}

static void on_signal(uv_signal_t *handle, int signal)
{
    (void)signal;
    uv_stop(handle->loop);
}

static void start_main_loop(struct main_loop *main_loop, struct console *console)
{
    static const int termination_signals[] = {SIGINT, SIGTERM, SIGHUP}; /* SIGHUP means that the terminal was closed. */
    _Static_assert(ARRAY_LEN(termination_signals) == ARRAY_LEN(main_loop->signals), "each signal needs a handle");
    const struct console_credentials *credentials = &console->options->credentials;
    /* A shared console has no certificate of its own. */
    const struct tls_files files = {
        .certificate = credentials->certificate, .key = credentials->key, .ca_file = credentials->ca_file};
    *main_loop = (struct main_loop){.console = console};
    CHECK(uv_loop_init(&main_loop->loop) == 0);
    for (size_t i = 0; i < ARRAY_LEN(termination_signals); i++) {
        CHECK(uv_signal_init(&main_loop->loop, &main_loop->signals[i]) == 0);
        CHECK(uv_signal_start(&main_loop->signals[i], on_signal, termination_signals[i]) == 0);
    }
    CHECK(uv_timer_init(&main_loop->loop, &main_loop->keep_alive) == 0);
    CHECK(uv_timer_init(&main_loop->loop, &main_loop->logins) == 0);
    main_loop->keep_alive.data = main_loop->logins.data = main_loop;
    CHECK(uv_timer_start(&main_loop->keep_alive, on_keep_alive, KEEP_ALIVE_MS, KEEP_ALIVE_MS) == 0);
    CHECK(uv_timer_start(&main_loop->logins, on_logins, LOGIN_CHECK_MS, LOGIN_CHECK_MS) == 0);
    tls_watch_start(&main_loop->files, &main_loop->loop, &files, on_new_files, main_loop);
}

static void stop_main_loop(struct main_loop *main_loop)
{
    for (size_t i = 0; i < ARRAY_LEN(main_loop->signals); i++)
        uv_close((uv_handle_t *)&main_loop->signals[i], NULL);
    uv_close((uv_handle_t *)&main_loop->keep_alive, NULL);
    uv_close((uv_handle_t *)&main_loop->logins, NULL);
    tls_watch_stop(&main_loop->files);
    CHECK(uv_run(&main_loop->loop, UV_RUN_DEFAULT) == 0);
    CHECK(uv_loop_close(&main_loop->loop) == 0);
}

/* --- The listen address ------------------------------------------------------------------------------------------- */

static lapse_result check_address(const char *address, struct lapse_error *error)
{
    const struct local_http_caller caller = {.host = address};
    if (host_port_split(slice_str(address)).port < 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "invalid listen address \"%.100s\": expected host:port, for example 127.0.0.1:7405", address);
    if (!lapse_is_ok(local_http_check(&caller, "", NULL)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "cannot listen on %.100s, because others could act as you; the console listens on loopback "
                          "only, such as 127.0.0.1:7405. For remote access, run: ssh -L 7405:127.0.0.1:7405 HOST",
                          address);
    return lapse_ok();
}

/* --- A local console ---------------------------------------------------------------------------------------------- */

static void open_browser(const struct console_options *options, const char *path)
{
    char url[ENTRY_PATH_SIZE + 8];
    (void)snprintf(url, sizeof url, "file://%s", path);
    if (!options->no_browser)
        browser_open(url);
}

static const char *format_title(const struct console_options *options, char title[TITLE_SIZE])
{
    const struct console_credentials *credentials = &options->credentials;
    (void)snprintf(title, TITLE_SIZE, "%.120s, %.120s",
                   credentials->profile == NULL ? credentials->endpoints : credentials->profile,
                   credentials->certificate);
    return title;
}

static uint16_t port_of(const char *address)
{
    return (uint16_t)host_port_split(slice_str(address)).port;
}

/* If the same console is already running, opens it in the browser and returns true. */
static bool join_other(const struct console_options *options)
{
    char path[ENTRY_PATH_SIZE], title[TITLE_SIZE];
    (void)entry_path(options->directory, port_of(options->address), path);
    if (options->sso.url != NULL || !entry_is_alive(path, format_title(options, title)))
        return false;
    output_escaped(stderr, "The console is already running at http://%s. To log in, open this file:\n\n    %s\n\n",
                   options->address, path);
    open_browser(options, path);
    return true;
}

static lapse_result start_local_console(struct console *console, struct lapse_error *error)
{
    const struct console_options *options = console->options;
    char title[TITLE_SIZE];
    const struct entry_options entry = {.directory = options->directory,
                                        .title = format_title(options, title),
                                        .port = port_of(console->host),
                                        .host = console->host};
    lapse_result result = entry_open(&entry, &console->entry, error);
    if (!lapse_is_ok(result))
        return result;
    entry_link(console->entry, console->link);
    return user_client_new(&options->credentials, &console->user, error);
}

/* --- Startup and shutdown ----------------------------------------------------------------------------------------- */

static lapse_result start_console(struct console *console, int fd, struct lapse_error *error)
{
    const struct console_options *options = console->options;
    const char *address = options->address, *url = options->sso.url;
    lapse_result result = lapse_ok();
    if (url != NULL) {
        (void)snprintf(console->host, sizeof console->host, "%s", strstr(url, "://") + 3);
        console->sso = sso_new(console);
    } else {
        (void)snprintf(console->host, sizeof console->host, "%.*s:%u",
                       (int)host_port_split(slice_str(address)).written_host.len, address, (unsigned)listen_port(fd));
        result = start_local_console(console, error);
    }
    if (!lapse_is_ok(result)) {
        (void)close(fd);
        return result;
    }
    console->documents = documents_new(console->options->lapse_path);
    return console_http_start(console, fd, &console->http, error);
}

static void serve_console(struct console *console, struct main_loop *main_loop)
{
    if (console->sso == NULL) {
        /* Print the link too, because a browser may be missing or may not be allowed to read the file. */
        char path[ENTRY_PATH_SIZE];
        (void)entry_path(console->options->directory, port_of(console->host), path);
        output_escaped(
            stderr,
            "The console is at http://%s until you end this command. If no browser opens, open this link, which works "
            "once:\n\n    %s\n\nor this file, as often as you like:\n\n    %s\n\n",
            console->host, console->link, path);
        open_browser(console->options, path);
    } else
        log_info("the console is ready", LOG_STR("url", console->options->sso.url),
                 LOG_STR("address", console->options->address));
    notify_ready();
    (void)uv_run(&main_loop->loop, UV_RUN_DEFAULT);
}

/* Stops everything that may still respond to a request, and then the server, which waits for open requests. */
static void stop_console(struct console *console)
{
    CHECK(pthread_mutex_lock(&console->gate) == 0);
    console->closed = true;
    CHECK(pthread_mutex_unlock(&console->gate) == 0);
    documents_free(console->documents);
    sso_free(console->sso);
    user_client_end(console->user);
    console_http_stop(console->http);
    user_client_unref(console->user);
    methods_free(&console->methods);
    feeds_destroy(&console->feeds);
    entry_close(console->entry);
    CHECK(pthread_mutex_destroy(&console->shares.lock) == 0);
    CHECK(pthread_mutex_destroy(&console->gate) == 0);
}

lapse_result console_run(const struct console_options *options, struct lapse_error *error)
{
    struct console console = {
        .options = options, .shares.lock = PTHREAD_MUTEX_INITIALIZER, .gate = PTHREAD_MUTEX_INITIALIZER};
    struct main_loop main_loop;
    int fd = -1;
    lapse_result result = notify_start(error);
    if (lapse_is_ok(result))
        result = check_address(options->address, error);
    if (!lapse_is_ok(result))
        return result;
    struct lapse_error taken;
    if (!lapse_is_ok(listen_open(options->address, &fd, &taken)))
        return join_other(options)
                   ? lapse_ok()
                   : lapse_fail(error, taken.code, "%.200s; use --listen 127.0.0.1:0 to select a free port",
                                taken.message);
    CHECK(signal(SIGPIPE, SIG_IGN) != SIG_ERR);
    (void)descriptors_raise_limit(LIMIT_CONSOLE_DESCRIPTORS);
    revocations_set_observer(revocations_log);
    log_queue_start();
    feeds_init(&console.feeds);
    STAILQ_INIT(&console.methods);
    start_main_loop(&main_loop, &console);
    result = start_console(&console, fd, error);
    if (lapse_is_ok(result))
        serve_console(&console, &main_loop);
    stop_console(&console);
    stop_main_loop(&main_loop);
    return result;
}
