/* Measures the request rate of `lapse agent`, both through nginx, which checks each request with it (auth_request), and
 * directly.
 *
 *   this program --HTTP--> nginx --auth_request--> lapse agent (its cache)        "proxy"
 *                            '--> a small file
 *   this program --HTTP--> nginx --auth_request--> nginx that returns 204         "trivial"
 *   this program --HTTP--> nginx that serves the file without a check             "bare"
 *   this program --HTTP--> lapse agent                                            "direct"
 *   this program --HTTP--> nginx that returns 204                                 "empty"
 *
 * "trivial" is the baseline of "proxy", and "empty" is that of "direct". Like the agent's HTTP server, the nginx that
 * returns 204 has one thread. The other nginx has one process per CPU.
 *
 * It then measures how revocations terminate downloads through nginx; see downloads.h.
 *
 * The load is a closed loop: each connection sends its next request when it receives the previous response. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "bench/harness/progress.h"
#include "bench/lapse/cluster.h"
#include "bench/lapse/sidecar.h"
#include "bench/scenarios/downloads.h"
#include "bench/scenarios/http_load.h"
#include "bench/scenarios/scenario.h"

#define CONNECTIONS 32
#define SECONDS 5
#define TIMEOUT_MS 60000
#define POLL_MS 20
#define TEXT_MAX 8192
#define LARGE (4LL << 30) /* Size of the sparse file that is downloaded. It is so large that no download completes. */
#define DOWNLOADS 50

#define PROXIES_MAX 4

enum { PORT_AGENT, PORT_CHECKED, PORT_BARE, PORT_TRIVIAL, PORT_EMPTY, PORTS };

struct web {
    struct bench *bench;
    char dir[PROCESS_PATH_SIZE];
    struct sidecar_program lapse;
    char nginx[PROCESS_PATH_SIZE];
    uint16_t ports[PORTS];
    /* Each nginx is a child process without a master, because workers would outlive a killed master. */
    struct process agent, empty, proxies[PROXIES_MAX];
    uint32_t n_proxies;
};

/* --- files -------------------------------------------------------------------------------------------------------- */

/* Writes the agent's configuration. Every request except a download maps to item 0, whose grant is active. The direct
 * requests have no client connection, so they are untracked. */
static lapse_result agent_config(const struct web *web, struct lapse_error *error)
{
    struct cluster_user user;
    char subject[CLUSTER_TEXT_SIZE], resource[CLUSTER_TEXT_SIZE];
    struct buf text;
    buf_init(&text, TEXT_MAX);
    cluster_user(web->bench->system, "proxy1", 0, &user);
    cluster_item_subject(0, subject);
    cluster_item_resource(0, resource);
    lapse_result result = buf_printf(&text,
                                     "[cluster]\nendpoints = %s\ncertificate = %s\nkey = %s\nca-file = %s\n"
                                     "[point]\nid = bench-agent\nscope = " CLUSTER_RESOURCES
                                     "*\n[http]\nlisten = 127.0.0.1:%u\nproxy = nginx\n[log]\nlevel = warn\n"
                                     "[connections]\nports = %u\nallow-untracked = yes\n" DOWNLOADS_MAP
                                     "[map all]\nsubject = %s\nresource = %s\naction = %s\n",
                                     user.endpoints, user.certificate, user.key, user.ca_file, web->ports[PORT_AGENT],
                                     web->ports[PORT_CHECKED], subject, resource, CLUSTER_ACTION);
    if (lapse_is_ok(result))
        result = file_write(web->dir, "agent.conf", buf_slice(&text), error);
    buf_free(&text);
    return result;
}

/* Appends a server on `port` that checks each request with the server on `check_port`. It is configured as in
 * dist/nginx/lapse.conf, but without passwords, whose hashing would dominate the result. */
static lapse_result append_checked_server(const struct web *web, int port, int check_port, struct buf *text)
{
    return buf_printf(
        text,
        "upstream check%d { server 127.0.0.1:%u; keepalive 64; keepalive_requests 1000000000; }\n"
        "server { listen 127.0.0.1:%u reuseport; root %s/www; auth_request /.lapse/auth;\n"
        "location /download/ { rewrite ^ /large break; }\n"
        "location = /.lapse/auth { internal; proxy_pass http://check%d/auth; proxy_method HEAD;\n"
        "proxy_http_version 1.1; proxy_pass_request_headers off; proxy_pass_request_body off;\n"
        "proxy_set_header Content-Length \"\"; proxy_set_header Connection \"\";\n"
        "proxy_set_header Host localhost; proxy_set_header X-Original-URI $request_uri;\n"
        "proxy_set_header X-Original-Method $request_method; proxy_set_header X-Original-Host bench;\n"
        "proxy_set_header X-Client-Connection \"$realip_remote_addr $realip_remote_port $server_addr "
        "$server_port $server_protocol\";\n"
        "proxy_set_header X-Real-IP $remote_addr; proxy_connect_timeout 1s; proxy_read_timeout 15s; }\n}\n",
        port, web->ports[check_port], web->ports[port], web->dir, port);
}

/* Writes an nginx configuration file that contains `servers`. */
static lapse_result write_nginx_config(const struct web *web, const char *file, struct slice servers,
                                       struct lapse_error *error)
{
    struct buf text;
    buf_init(&text, TEXT_MAX);
    lapse_result result = buf_printf(&text,
                                     "%sdaemon off;\nmaster_process off;\n"
                                     "events { worker_connections 4096; }\nhttp {\naccess_log off;\n"
                                     "keepalive_requests 1000000000;\n",
                                     geteuid() == 0 ? "user root;\n" : "");
    static const char *const kinds[] = {"client_body", "proxy", "fastcgi", "uwsgi", "scgi"};
    for (size_t i = 0; i < ARRAY_LEN(kinds) && lapse_is_ok(result); i++)
        result = buf_printf(&text, "%s_temp_path %s/nginx-%s;\n", kinds[i], web->dir, kinds[i]);
    if (lapse_is_ok(result))
        result = buf_printf(&text, "%.*s}\n", (int)servers.len, (const char *)servers.data);
    if (lapse_is_ok(result))
        result = file_write(web->dir, file, buf_slice(&text), error);
    buf_free(&text);
    return result;
}

static lapse_result proxy_config(const struct web *web, struct lapse_error *error)
{
    char empty[64];
    struct buf servers;
    buf_init(&servers, TEXT_MAX);
    snprintf(empty, sizeof empty, "server { listen 127.0.0.1:%u; return 204; }\n", web->ports[PORT_EMPTY]);
    lapse_result result = buf_printf(&servers, "server { listen 127.0.0.1:%u reuseport; root %s/www; }\n",
                                     web->ports[PORT_BARE], web->dir);
    if (lapse_is_ok(result))
        result = append_checked_server(web, PORT_CHECKED, PORT_AGENT, &servers);
    if (lapse_is_ok(result))
        result = append_checked_server(web, PORT_TRIVIAL, PORT_EMPTY, &servers);
    if (lapse_is_ok(result))
        result = write_nginx_config(web, "nginx.conf", buf_slice(&servers), error);
    buf_free(&servers);
    return lapse_is_ok(result) ? write_nginx_config(web, "empty.conf", slice_str(empty), error) : result;
}

static lapse_result page_write(const struct web *web, struct lapse_error *error)
{
    char path[PROCESS_PATH_SIZE + 16];
    struct buf text;
    snprintf(path, sizeof path, "%s/www", web->dir);
    if (mkdir(path, 0755) != 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot create %s", path);
    buf_init(&text, TEXT_MAX);
    lapse_result result = buf_printf(&text, "a page\n");
    if (lapse_is_ok(result))
        result = file_write(web->dir, "www/page", buf_slice(&text), error);
    buf_free(&text);
    snprintf(path, sizeof path, "%s/www/large", web->dir);
    if (lapse_is_ok(result) && (!lapse_is_ok(result = file_write(web->dir, "www/large", buf_slice(&text), error)) ||
                                truncate(path, LARGE) != 0))
        result = lapse_fail(error, LAPSE_UNAVAILABLE, "cannot create %s", path);
    return result;
}

/* --- processes ---------------------------------------------------------------------------------------------------- */

static lapse_result programs_find(struct web *web, struct lapse_error *error)
{
    if (!process_find("nginx", web->nginx))
        return lapse_fail(error, LAPSE_NOT_FOUND,
                          "the agent scenario requires nginx: install the package nginx-light (or nginx)");
    return sidecar_find_program(web->bench->settings.client, &web->lapse, error);
}

static void name_process(const struct web *web, struct process *process, const char *name)
{
    snprintf(process->name, sizeof process->name, "%s", name);
    snprintf(process->log, sizeof process->log, "%.200s/%s.log", web->dir, name);
}

static lapse_result start_nginx(struct web *web, struct process *process, const char *name, const char *file,
                                struct lapse_error *error)
{
    char config[PROCESS_PATH_SIZE + 32], log[PROCESS_PATH_SIZE + 32], pid[PROCESS_PATH_SIZE + 32];
    snprintf(config, sizeof config, "%s/%s", web->dir, file);
    snprintf(log, sizeof log, "%s/nginx-error.log", web->dir);
    snprintf(pid, sizeof pid, "pid %s/%s.pid;", web->dir, name);
    name_process(web, process, name);
    char *const args[] = {web->nginx,   (char *)"-p", web->dir,     (char *)"-e", log,
                          (char *)"-c", config,       (char *)"-g", pid,          NULL};
    return process_start(process, args, NULL, NULL, error);
}

static lapse_result processes_start(struct web *web, struct lapse_error *error)
{
    char config[PROCESS_PATH_SIZE + 32];
    long cores = sysconf(_SC_NPROCESSORS_ONLN);
    snprintf(config, sizeof config, "%s/agent.conf", web->dir);
    name_process(web, &web->agent, "agent");
    char *const args[] = {web->lapse.path, (char *)"agent", (char *)"--config", config, NULL};
    lapse_result result = process_start(&web->agent, args, NULL, NULL, error);
    web->n_proxies = cores < 1 ? 1 : cores > PROXIES_MAX ? PROXIES_MAX : (uint32_t)cores;
    if (lapse_is_ok(result))
        result = start_nginx(web, &web->empty, "nginx-empty", "empty.conf", error);
    for (uint32_t i = 0; i < web->n_proxies && lapse_is_ok(result); i++) {
        char name[16];
        snprintf(name, sizeof name, "nginx%u", i + 1);
        result = start_nginx(web, &web->proxies[i], name, "nginx.conf", error);
    }
    return result;
}

static lapse_result processes_check(struct web *web, struct lapse_error *error)
{
    lapse_result result = process_check(&web->agent, error);
    if (lapse_is_ok(result))
        result = process_check(&web->empty, error);
    for (uint32_t i = 0; i < web->n_proxies && lapse_is_ok(result); i++)
        result = process_check(&web->proxies[i], error);
    return lapse_is_ok(result) ? system_check(web->bench->system, error) : result;
}

#define REQUEST "GET /page HTTP/1.1\r\nHost: bench\r\n\r\n"
#define REQUEST_DIRECT                                                                                                 \
    "GET /auth HTTP/1.1\r\nHost: localhost\r\nX-Original-URI: /page\r\nX-Original-Method: GET\r\n"                     \
    "X-Original-Host: bench\r\nX-Real-IP: 127.0.0.1\r\n\r\n"

/* Waits until nginx and the agent permit a request. */
static lapse_result wait_permitted(struct web *web, struct lapse_error *error)
{
    int64_t until_ns = bench_now_ns() + TIMEOUT_MS * 1000000LL;
    int status = 0;
    for (;;) {
        struct lapse_error why;
        lapse_result result = processes_check(web, error);
        if (!lapse_is_ok(result))
            return result;
        if (lapse_is_ok(http_load_once(web->ports[PORT_CHECKED], REQUEST, &status, &why)) && status == 200)
            return lapse_ok();
        if (bench_interrupted())
            return lapse_fail(error, LAPSE_CANCELLED, "interrupted");
        if (bench_now_ns() > until_ns)
            return lapse_fail(error, LAPSE_UNAVAILABLE,
                              "the agent does not permit the test request: nginx returns status %d", status);
        (void)nanosleep(&(struct timespec){0, POLL_MS * 1000000}, NULL);
    }
}

/* --- measuring ---------------------------------------------------------------------------------------------------- */

static lapse_result measure_load(struct web *web, int port, const char *request, const char *name, const char *what,
                                 struct lapse_error *error)
{
    const struct bench_settings *settings = &web->bench->settings;
    struct bench_report *report = web->bench->report;
    struct http_load load = {web->ports[port], request, settings->connections, settings->seconds * 1000};
    struct http_outcome outcome;
    char figure[64], text[96];
    progress(what, 0, 0);
    snprintf(text, sizeof text, "request latency, %s", what);
    lapse_result result = http_load_run(&load, report_samples(report, name, text), &outcome, error);
    struct lapse_error death;
    if (!lapse_is_ok(result) && !lapse_is_ok(processes_check(web, &death)))
        *error = death;
    snprintf(figure, sizeof figure, "%s_per_s", name);
    snprintf(text, sizeof text, "responses per second, %s", what);
    if (lapse_is_ok(result))
        report_value(report, figure, text, "1/s", outcome.per_s);
    if (lapse_is_ok(result) && outcome.others > 0)
        return lapse_fail(error, LAPSE_INTERNAL, "%llu of %llu requests returned status %d instead of success (%s)",
                          (unsigned long long)outcome.others, (unsigned long long)(outcome.ok + outcome.others),
                          outcome.other_status, what);
    return result;
}

static uint32_t count_downloads(const struct bench *bench)
{
    return bench->settings.brief ? 3 : DOWNLOADS;
}

static lapse_result measure_all(struct web *web, struct lapse_error *error)
{
    lapse_result result = measure_load(web, PORT_CHECKED, REQUEST, "proxy", "nginx with the agent", error);
    if (lapse_is_ok(result))
        result = measure_load(web, PORT_TRIVIAL, REQUEST, "trivial", "nginx with a 204 upstream", error);
    if (lapse_is_ok(result))
        result = measure_load(web, PORT_AGENT, REQUEST_DIRECT, "direct", "the agent directly", error);
    if (lapse_is_ok(result))
        result = measure_load(web, PORT_EMPTY, REQUEST_DIRECT, "empty", "the 204 upstream directly", error);
    if (lapse_is_ok(result))
        result = measure_load(web, PORT_BARE, REQUEST, "bare", "nginx without the agent", error);
    if (lapse_is_ok(result) && geteuid() != 0)
        report_note(web->bench->report, "run as root to also measure how quickly a revocation closes downloads");
    else if (lapse_is_ok(result))
        result = downloads_run(web->bench, web->ports[PORT_CHECKED], 1, count_downloads(web->bench), error);
    return result;
}

static lapse_result validate_settings(struct bench *bench, struct lapse_error *error)
{
    struct bench_settings *settings = &bench->settings;
    settings->connections = settings->connections > 0 ? settings->connections : CONNECTIONS;
    settings->seconds = settings->seconds > 0 ? settings->seconds : settings->brief ? 1 : SECONDS;
    if (settings->connections > HTTP_LOAD_CONNECTIONS_MAX)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--connections must be at most %d for agent",
                          HTTP_LOAD_CONNECTIONS_MAX);
    return lapse_ok();
}

static lapse_result prepare_servers(struct web *web, struct lapse_error *error)
{
    struct bench *bench = web->bench;
    lapse_result result = programs_find(web, error);
    if (lapse_is_ok(result))
        result = system_reserve(bench->system, 1 + count_downloads(bench), error);
    if (lapse_is_ok(result))
        result = system_make_items(bench->system, bench->writers, 0, 1 + count_downloads(bench), 0, error);
    if (lapse_is_ok(result))
        result = ports_find(web->ports, PORTS, error);
    if (lapse_is_ok(result))
        result = directory_make(web->dir, error);
    if (lapse_is_ok(result))
        result = page_write(web, error);
    if (lapse_is_ok(result))
        result = agent_config(web, error);
    if (lapse_is_ok(result))
        result = proxy_config(web, error);
    return lapse_is_ok(result) ? processes_start(web, error) : result;
}

static lapse_result run_agent(struct bench *bench, struct lapse_error *error)
{
    struct web web = {.bench = bench};
    report_setting(bench->report, "connections", bench->settings.connections);
    report_setting(bench->report, "seconds", bench->settings.seconds);
    lapse_result result = prepare_servers(&web, error);
    if (lapse_is_ok(result))
        result = wait_permitted(&web, error);
    if (lapse_is_ok(result))
        result = measure_all(&web, error);
    for (uint32_t i = 0; i < web.n_proxies; i++)
        process_end(&web.proxies[i], 2000);
    process_end(&web.empty, 2000);
    process_end(&web.agent, 2000);
    directory_remove(web.dir);
    return result;
}

const struct scenario scenario_agent = {
    .name = "agent",
    .summary = "requests per second through nginx and lapse agent",
    .flags = "--connections --duration --client",
    .endpoint_flags = "--connections --duration --client",
    .needs = NEEDS_LAPSE,
    .check = validate_settings,
    .run = run_agent,
};
