#include "client/console/console.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <uv.h>

#include "base/check.h"
#include "base/log.h"
#include "base/notify.h"
#include "client/console/internal.h"
#include "client/cli/login/browser.h"
#include "net/listen.h"
#include "net/tls/tls_watch.h"
#include "proto/api/local_http.h"

/* Proxies and tunnels close connections that are silent for a minute. */
#define KEEP_ALIVE_MS 15000
/* How often logins are checked. */
#define LOOK_MS 1000
#define TITLE_SIZE 256

/* The main thread: signals, timers, renewed certificates. */
struct keeper {
    struct console *console;
    uv_loop_t loop;
    uv_signal_t signals[3];
    uv_timer_t keep_alive, logins;
    struct tls_watch files;
};

/* ---- Keeping the credentials */

static void on_keep_alive(uv_timer_t *timer)
{
    struct keeper *keeper = timer->data;
    feeds_keep_alive(&keeper->console->feeds);
}

static void on_logins(uv_timer_t *timer)
{
    struct keeper *keeper = timer->data;
    if (keeper->console->company != NULL)
        company_keep(keeper->console->company);
}

/* The certificate was renewed, or belongs to a new login, perhaps of another person. */
static bool on_new_files(void *arg, bool again)
{
    const struct keeper *keeper = arg;
    (void)again;
    person_renew(keeper->console->person);
    return true;
}

static void on_signal(uv_signal_t *handle, int signal)
{
    (void)signal;
    uv_stop(handle->loop);
}

static void keeper_begin(struct keeper *keeper, struct console *console)
{
    static const int ends[] = {SIGINT, SIGTERM, SIGHUP}; /* SIGHUP: the terminal was closed */
    _Static_assert(ARRAY_LEN(ends) == ARRAY_LEN(keeper->signals), "a handle for each");
    const struct console_credentials *credentials = &console->options->credentials;
    /* For a company the console has no certificate of its own. */
    const struct tls_files files = {
        .certificate = credentials->certificate, .key = credentials->key, .authorities = credentials->authorities};
    *keeper = (struct keeper){.console = console};
    CHECK(uv_loop_init(&keeper->loop) == 0);
    for (size_t i = 0; i < ARRAY_LEN(ends); i++) {
        CHECK(uv_signal_init(&keeper->loop, &keeper->signals[i]) == 0);
        CHECK(uv_signal_start(&keeper->signals[i], on_signal, ends[i]) == 0);
    }
    CHECK(uv_timer_init(&keeper->loop, &keeper->keep_alive) == 0);
    CHECK(uv_timer_init(&keeper->loop, &keeper->logins) == 0);
    keeper->keep_alive.data = keeper->logins.data = keeper;
    CHECK(uv_timer_start(&keeper->keep_alive, on_keep_alive, KEEP_ALIVE_MS, KEEP_ALIVE_MS) == 0);
    CHECK(uv_timer_start(&keeper->logins, on_logins, LOOK_MS, LOOK_MS) == 0);
    tls_watch_start(&keeper->files, &keeper->loop, &files, on_new_files, keeper);
}

static void keeper_end(struct keeper *keeper)
{
    for (size_t i = 0; i < ARRAY_LEN(keeper->signals); i++)
        uv_close((uv_handle_t *)&keeper->signals[i], NULL);
    uv_close((uv_handle_t *)&keeper->keep_alive, NULL);
    uv_close((uv_handle_t *)&keeper->logins, NULL);
    tls_watch_stop(&keeper->files);
    CHECK(uv_run(&keeper->loop, UV_RUN_DEFAULT) == 0);
    CHECK(uv_loop_close(&keeper->loop) == 0);
}

/* ---- Where it listens */

static bool has_port(const char *address)
{
    const char *port = strrchr(address, ':');
    return port != NULL && strspn(port + 1, "0123456789") == strlen(port + 1) && port[1] != '\0' &&
           strlen(port + 1) <= 5 && strtol(port + 1, NULL, 10) <= UINT16_MAX;
}

static lapse_result check_address(const char *address, struct lapse_error *error)
{
    const struct local_http_caller caller = {.host = address};
    if (!has_port(address))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "\"%.100s\" is not an address: for example 127.0.0.1:7405",
                          address);
    if (!lapse_is_ok(local_http_check(&caller, "", NULL)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "others could reach the console at %.100s, and act as you: it listens on loopback only, as "
                          "127.0.0.1:7405. From another machine: ssh -L 7405:127.0.0.1:7405 HOST",
                          address);
    return lapse_ok();
}

/* ---- On a laptop */

static void open_browser(const struct console_options *options, const char *path)
{
    char url[ENTRY_PATH_SIZE + 8];
    (void)snprintf(url, sizeof url, "file://%s", path);
    if (!options->no_browser)
        browser_open(url);
}

static const char *make_title(const struct console_options *options, char title[TITLE_SIZE])
{
    const struct console_credentials *credentials = &options->credentials;
    (void)snprintf(title, TITLE_SIZE, "%.120s, %.120s",
                   credentials->profile == NULL ? credentials->endpoints : credentials->profile,
                   credentials->certificate);
    return title;
}

static uint16_t port_of(const char *address)
{
    return (uint16_t)strtol(strrchr(address, ':') + 1, NULL, 10);
}

/* If this console is running already, opens the browser with it. */
static bool join_other(const struct console_options *options)
{
    char path[ENTRY_PATH_SIZE], title[TITLE_SIZE];
    (void)entry_path(options->directory, port_of(options->address), path);
    if (options->company.url != NULL || !entry_is_alive(path, make_title(options, title)))
        return false;
    fprintf(stderr, "The console runs already, at http://%s. To log in, open this file:\n\n    %s\n\n",
            options->address, path);
    open_browser(options, path);
    return true;
}

static lapse_result begin_laptop(struct console *console, struct lapse_error *error)
{
    const struct console_options *options = console->options;
    char title[TITLE_SIZE];
    const struct entry_options entry = {.directory = options->directory,
                                        .title = make_title(options, title),
                                        .port = port_of(console->host),
                                        .host = console->host};
    lapse_result result = entry_open(&entry, &console->entry, error);
    if (!lapse_is_ok(result))
        return result;
    entry_link(console->entry, console->link);
    return person_new(&options->credentials, &console->feeds, &console->person, error);
}

/* ---- From beginning to end */

static lapse_result begin(struct console *console, int fd, struct lapse_error *error)
{
    const struct console_options *options = console->options;
    const char *address = options->address, *url = options->company.url;
    lapse_result result = lapse_ok();
    if (url != NULL) {
        (void)snprintf(console->host, sizeof console->host, "%s", strstr(url, "://") + 3);
        console->company = company_new(console);
    } else {
        (void)snprintf(console->host, sizeof console->host, "%.*s:%u", (int)(strrchr(address, ':') - address), address,
                       (unsigned)listen_port(fd));
        result = begin_laptop(console, error);
    }
    if (!lapse_is_ok(result)) {
        (void)close(fd);
        return result;
    }
    console->calls = calls_new();
    console->documents = documents_new(console->options->lapse_path);
    return console_http_start(console, fd, &console->http, error);
}

static void serve(struct console *console, struct keeper *keeper)
{
    if (console->company == NULL) {
        /* A browser may be missing, or may not be allowed to read the file. */
        char path[ENTRY_PATH_SIZE];
        (void)entry_path(console->options->directory, port_of(console->host), path);
        fprintf(
            stderr,
            "The console is at http://%s until you end this command. If no browser opens, open this link, which works "
            "once:\n\n    %s\n\nor this file, as often as you like:\n\n    %s\n\n",
            console->host, console->link, path);
        open_browser(console->options, path);
    } else
        log_info("the console is ready", LOG_STR("url", console->options->company.url),
                 LOG_STR("address", console->options->address));
    notify_ready();
    (void)uv_run(&keeper->loop, UV_RUN_DEFAULT);
}

/* Ends everything that may still answer a request before the server, which waits for open requests. */
static void end(struct console *console)
{
    CHECK(pthread_mutex_lock(&console->gate) == 0);
    console->closed = true;
    CHECK(pthread_mutex_unlock(&console->gate) == 0);
    documents_free(console->documents);
    company_free(console->company);
    person_end(console->person);
    console_http_stop(console->http);
    person_unref(console->person);
    calls_free(console->calls);
    feeds_destroy(&console->feeds);
    entry_close(console->entry);
    CHECK(pthread_mutex_destroy(&console->gate) == 0);
}

lapse_result console_run(const struct console_options *options, struct lapse_error *error)
{
    struct console console = {.options = options, .gate = PTHREAD_MUTEX_INITIALIZER};
    struct keeper keeper;
    int fd = -1;
    lapse_result result = notify_check_support(error);
    if (lapse_is_ok(result))
        result = check_address(options->address, error);
    if (!lapse_is_ok(result))
        return result;
    struct lapse_error taken;
    if (!lapse_is_ok(listen_open(options->address, &fd, &taken)))
        return join_other(options)
                   ? lapse_ok()
                   : lapse_fail(error, taken.code, "%.200s; for any port that is free: --listen 127.0.0.1:0",
                                taken.message);
    CHECK(signal(SIGPIPE, SIG_IGN) != SIG_ERR);
    feeds_init(&console.feeds);
    keeper_begin(&keeper, &console);
    result = begin(&console, fd, error);
    if (lapse_is_ok(result))
        serve(&console, &keeper);
    end(&console);
    keeper_end(&keeper);
    return result;
}
