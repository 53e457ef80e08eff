/* Tests the agent's HTTP endpoints over real sockets, with a fake guard. */
#include <arpa/inet.h>
#include <netinet/in.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/log.h"
#include "client/point/limits.h"
#include "client/agent/http/http.h"
#include "client/agent/limits.h"
#include "client/point/point.h"
#include "proto/api/authzen.h"
#include "proto/grant/token.h"
#include "tests/unit/client/fake_guard.h"
#include "tests/unit/unit.h"
#include "tests/unit/wait.h"

static struct lapse_guard guard;
static struct agent_config config;
static struct agent_decider *decider;
static struct worker_pool *pool;
static struct agent_http *http;
static struct enforcement_point point;
static char reply[65536];

static void set_setting(const char *key, const char *value)
{
    struct lapse_error error;
    expect(lapse_is_ok(settings_set(agent_map_settings, NULL, key, value, agent_maps_get(&config.maps, "all"), &error)),
           "%s", error.message);
}

static struct agent_http *listen_at(const char *address)
{
    struct lapse_error error;
    struct agent_http *made = NULL;
    const struct agent_http_options options = {address, &config, decider, pool, &point, NULL};
    expect(lapse_is_ok(agent_http_start(&options, &made, &error)), "%s", error.message);
    return made;
}

static void setup(void)
{
    struct lapse_error error;
    log_setup(LOG_ERROR, LOG_TEXT, STDERR_FILENO);
    fake_guard_init(&guard);
    config.proxy.kind = AGENT_PROXY_HAPROXY;
    agent_proxy_apply_profile(&config.proxy);
    set_setting("subject", "user:${header:X-Forwarded-User}");
    set_setting("resource", "web/${path}");
    set_setting("action", "${method}");
    decider = agent_decider_new(&guard, &point.counters, &config.maps);
    pool = worker_pool_new(2, LIMIT_AGENT_WAITING);
    http = listen_at("127.0.0.1:0");
    (void)snprintf(config.point.metrics, sizeof config.point.metrics, "127.0.0.1:0");
    point.config = &config.point;
    point.guard = &guard;
    expect(lapse_is_ok(point_metrics_start(&point, -1, &error)), "%s", error.message);
}

static void teardown(void)
{
    agent_http_quiesce(http);
    worker_pool_end(pool);
    agent_http_stop(http);
    metrics_port_stop(&point.metrics);
    worker_pool_free(pool);
    agent_decider_free(decider);
}

TestSuite(agent_http, .init = setup, .fini = teardown);

static int connect_to_agent(uint16_t port)
{
    const struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    expect_geq(fd, 0);
    expect_eq(connect(fd, (const struct sockaddr *)&address, sizeof address), 0);
    return fd;
}

static void send_text(int fd, const char *text)
{
    expect_eq(send(fd, text, strlen(text), MSG_NOSIGNAL), (ssize_t)strlen(text));
}

/* Reads until the server closes the connection. */
static const char *read_all(int fd)
{
    size_t len = 0;
    ssize_t n = 0;
    while ((n = recv(fd, reply + len, sizeof reply - 1 - len, 0)) > 0)
        len += (size_t)n;
    reply[len] = '\0';
    (void)close(fd);
    return reply;
}

static const char *ask_at(uint16_t port, const char *request)
{
    int fd = connect_to_agent(port);
    send_text(fd, request);
    return read_all(fd);
}

#define END "Host: localhost\r\nConnection: close\r\n\r\n"

static const char *request_auth(const char *headers)
{
    char request[8192];
    (void)snprintf(request, sizeof request, "GET /auth HTTP/1.1\r\n%s" END, headers);
    return ask_at(agent_http_port(http), request);
}

static const char *request_check(const char *json)
{
    static char request[65536];
    (void)snprintf(request, sizeof request,
                   "POST /v1/check HTTP/1.1\r\nContent-Type: application/json\r\nContent-Length: %zu\r\n" END "%s",
                   strlen(json), json);
    return ask_at(agent_http_port(http), request);
}

static void assert_says(const char *answer, const char *text)
{
    expect_not_null(strstr(answer, text), "\"%s\" is not in:\n%s", text, answer);
}

#define ASKED "X-Original-URI: /reports/q3?x=1\r\nX-Original-Method: GET\r\nX-Forwarded-User: dev1\r\n"

Test(agent_http, a_grant_permits_and_the_headers_identify_it)
{
    fake_guard_grant(&guard, "user:dev1", "web/reports/q3", "get");
    const char *answer = request_auth(ASKED);
    assert_says(answer, "HTTP/1.1 200 ");
    assert_says(answer, "X-Lapse-Decision: permit\r\n");
    assert_says(answer, "X-Lapse-Reason: ALLOWS\r\n");
    assert_says(answer, "X-Lapse-Grant: 01M0000000000000000000TEST\r\n");
    assert_says(answer, "X-Lapse-Valid-For-Ms: 2900\r\n");
    assert_says(answer, "X-Lapse-Revision: 7\r\n");
    assert_says(answer, "Cache-Control: no-store\r\n");
}

Test(agent_http, without_a_grant_it_denies_with_the_reason)
{
    const char *answer = request_auth(ASKED);
    assert_says(answer, "HTTP/1.1 403 ");
    assert_says(answer, "X-Lapse-Decision: deny\r\n");
    assert_says(answer, "X-Lapse-Reason: NO_GRANT\r\n");
}

#define FROM_BROWSER "Accept: text/html,application/xhtml+xml,*/*;q=0.8\r\n"

static void configure_console(void)
{
    (void)snprintf(config.console_url, sizeof config.console_url, "https://console.example.org");
}

Test(agent_http, a_denied_browser_receives_a_page_with_a_link_to_the_request_form)
{
    assert_says(request_auth(ASKED FROM_BROWSER), "<p>Request one: lapse request --resource web/reports/q3 ");
    configure_console();
    assert_says(request_auth(ASKED "Accept: */*\r\n"), "Content-Type: text/plain");
    const char *answer = request_auth(ASKED FROM_BROWSER);
    assert_says(answer, "HTTP/1.1 403 ");
    assert_says(answer, "Content-Type: text/html");
    assert_says(answer, "Content-Security-Policy: default-src 'none'");
    assert_says(answer, "<dd>dev1</dd>");
    assert_says(answer, "<dd>web/reports/q3</dd>");
    assert_says(answer, "(NO_GRANT)</dd>");
    assert_says(answer, "href=\"https://console.example.org/#/request?resource=web%2Freports%2Fq3&amp;actions=get\"");
    guard.state = LAPSE_GUARD_STALE;
    answer = request_auth(ASKED FROM_BROWSER);
    assert_says(answer, "Try again in a minute");
    expect_null(strstr(answer, "href"), "a request cannot resolve an outage");
}

Test(agent_http, nginx_fetches_the_same_page_from_a_separate_url)
{
    char url[2048], request[4096];
    configure_console();
    config.proxy.kind = AGENT_PROXY_NGINX;
    const char *answer = request_auth(
        "X-Original-URI: /a+b=c%20d\r\nX-Original-Method: GET\r\nX-Forwarded-User: dev1+x\r\n" FROM_BROWSER);
    char *page = strdup(strstr(answer, "<!doctype"));
    assert_says(page, "?resource=web%2Fa%2Bb%3Dc%2520d&amp;");
    expect_eq(sscanf(strstr(answer, "X-Lapse-Page: "), "X-Lapse-Page: %2047s", url), 1);
    (void)snprintf(request, sizeof request, "GET %s HTTP/1.1\r\n" END, url);
    answer = ask_at(agent_http_port(http), request);
    assert_says(answer, "HTTP/1.1 403 ");
    assert_says(answer, "Content-Security-Policy: default-src 'none'");
    expect_str_eq(strstr(answer, "<!doctype"), page);
    free(page);
    (void)snprintf(request, sizeof request, "GET %s HTTP/1.1\r\nSec-Fetch-Site: cross-site\r\n" END, url);
    assert_says(ask_at(agent_http_port(http), request), "X-Lapse-Reason: FOREIGN_CALLER\r\n");
}

Test(agent_http, the_url_of_a_page_is_omitted_if_it_could_overflow_the_buffer_of_nginx)
{
    char headers[4096];
    configure_console();
    config.proxy.kind = AGENT_PROXY_NGINX;
    (void)snprintf(headers, sizeof headers,
                   "X-Original-URI: /%02000d\r\nX-Original-Method: GET\r\nX-Forwarded-User: dev1\r\n" FROM_BROWSER, 0);
    const char *answer = request_auth(headers);
    assert_says(answer, "(NO_GRANT)</dd>");
    expect_null(strstr(answer, "X-Lapse-Page"));
}

#define MARKUP "%22%27%3E%3Cscript%3E%26"

Test(agent_http, the_page_escapes_every_value)
{
    const char *const reasons[] = {"NO_GRANT", ("OTHER_RESOURCE" MARKUP), "NOT_ACTIVE"};
    char request[1024];
    for (size_t i = 0; i < 2 * ARRAY_LEN(reasons); i++) {
        if (i == ARRAY_LEN(reasons))
            configure_console();
        (void)snprintf(request, sizeof request,
                       "GET /denial?reason=%s&subject=%s%%E2%%80%%AE&resource=%s&action=%s&grant=%s HTTP/1.1\r\n" END,
                       reasons[i % ARRAY_LEN(reasons)], MARKUP, MARKUP, MARKUP, MARKUP);
        const char *answer = ask_at(agent_http_port(http), request);
        assert_says(answer, "<dd>&quot;&#39;&gt;&lt;script&gt;&amp;&lt;U+202E&gt;</dd>");
        expect_null(strstr(answer, "<script"), "%s", answer);
    }
}

Test(agent_http, the_page_without_parameters_returns_the_proxys_denial_as_plain_text)
{
    const char *response = ask_at(agent_http_port(http),
                                  "GET /denial HTTP/1.1\r\nX-Lapse-Reason: LOCKED\r\nX-Lapse-Message: no <b>\r\n" END);
    assert_says(response, "X-Lapse-Reason: LOCKED\r\n");
    assert_says(response, "Content-Type: text/plain");
    assert_says(response, "\r\n\r\nno <b>\n");
}

Test(agent_http, a_missing_subject_returns_401)
{
    const char *answer = request_auth("X-Original-URI: /reports/q3\r\nX-Original-Method: GET\r\n");
    assert_says(answer, "HTTP/1.1 401 ");
    assert_says(answer, "X-Lapse-Reason: NO_SUBJECT\r\n");
    assert_says(answer, "WWW-Authenticate: ");
}

Test(agent_http, a_guard_that_is_not_ready_denies)
{
    fake_guard_grant(&guard, "user:dev1", "web/reports/q3", "get");
    guard.state = LAPSE_GUARD_STALE;
    const char *answer = request_auth(ASKED);
    assert_says(answer, "HTTP/1.1 403 ");
    assert_says(answer, "X-Lapse-Reason: STALE\r\n");
}

Test(agent_http, duplicate_proxy_headers_are_rejected)
{
    fake_guard_grant(&guard, "user:dev1", "web/reports/q3", "get");
    assert_says(request_auth(ASKED "x-original-uri: /reports/q4\r\n"), "X-Lapse-Reason: BAD_REQUEST\r\n");
    assert_says(request_auth(ASKED "X-Forwarded-User: oncall\r\n"), "X-Lapse-Reason: AMBIGUOUS_VALUE\r\n");
    assert_says(request_auth("X-Original-Method: GET\r\nX-Forwarded-User: dev1\r\n"),
                "X-Lapse-Reason: BAD_REQUEST\r\n");
}

Test(agent_http, too_many_headers_are_refused)
{
    char headers[6000] = ASKED;
    fake_guard_grant(&guard, "user:dev1", "web/reports/q3", "get");
    for (unsigned i = 0; i < LIMIT_AGENT_HEADERS; i++)
        (void)snprintf(headers + strlen(headers), sizeof headers - strlen(headers), "X-%u: y\r\n", i);
    assert_says(request_auth(headers), "X-Lapse-Reason: BAD_REQUEST\r\n");
}

Test(agent_http, a_check_consumes_a_use_of_a_counted_grant)
{
    struct fake_grant *grant = fake_guard_grant(&guard, "user:dev1", "web/reports/q3", "get");
    grant->counts = true;
    grant->uses = 2;
    assert_says(request_auth(ASKED), "HTTP/1.1 200 ");
    assert_says(request_auth(ASKED), "HTTP/1.1 200 ");
    assert_says(request_auth(ASKED), "X-Lapse-Reason: USED_UP\r\n");
    guard.use_fails = true;
    const char *answer = request_auth(ASKED);
    assert_says(answer, "HTTP/1.1 403 ");
    assert_says(answer, "X-Lapse-Reason: CLUSTER_TIMEOUT\r\n");
}

Test(agent_http, a_pending_use_blocks_no_other_request)
{
    struct fake_grant *grant = fake_guard_grant(&guard, "user:dev1", "web/counted", "get");
    grant->counts = true;
    grant->uses = 5;
    fake_guard_grant(&guard, "user:dev1", "web/reports/q3", "get");
    /* One subject cannot occupy both workers. */
    grant = fake_guard_grant(&guard, "user:dev2", "web/counted", "get");
    grant->counts = true;
    grant->uses = 5;
    guard.hold = true;
    int waiting[3];
    for (size_t i = 0; i < ARRAY_LEN(waiting); i++) {
        waiting[i] = connect_to_agent(agent_http_port(http));
        send_text(waiting[i], "GET /auth HTTP/1.1\r\nX-Original-URI: /counted\r\nX-Original-Method: GET\r\n");
        send_text(waiting[i], i < 2 ? "X-Forwarded-User: dev1\r\n" END : "X-Forwarded-User: dev2\r\n" END);
    }
    WAIT_UNTIL(atomic_load(&guard.holding) >= 2);
    assert_says(request_auth(ASKED), "HTTP/1.1 200 ");
    guard.hold = false;
    for (size_t i = 0; i < ARRAY_LEN(waiting); i++)
        assert_says(read_all(waiting[i]), "HTTP/1.1 200 ");
}

Test(agent_http, stopping_responds_to_pending_requests)
{
    struct fake_grant *grant = fake_guard_grant(&guard, "user:dev1", "web/reports/q3", "get");
    grant->counts = true;
    grant->uses = 1;
    int fd = connect_to_agent(agent_http_port(http));
    send_text(fd, "GET /auth HTTP/1.1\r\n" ASKED END);
    WAIT_UNTIL(atomic_load(&guard.holding) >= 1);
    teardown();
    (void)read_all(fd);
    http = NULL;
    point.metrics.http.daemon = NULL;
    pool = worker_pool_new(1, LIMIT_AGENT_WAITING);
    decider = NULL;
}

Test(agent_http, connections_are_kept_alive)
{
    fake_guard_grant(&guard, "user:dev1", "web/reports/q3", "get");
    int fd = connect_to_agent(agent_http_port(http));
    for (int i = 0; i < 100; i++) {
        send_text(fd, "GET /auth HTTP/1.1\r\nHost: localhost\r\n" ASKED "\r\n");
        ssize_t n = recv(fd, reply, sizeof reply - 1, 0);
        expect_gt(n, 0);
        reply[n] = '\0';
        assert_says(reply, "HTTP/1.1 200 ");
    }
    (void)close(fd);
}

/* --- Programs ----------------------------------------------------------------------------------------------------- */

Test(agent_http, programs_send_checks_as_json)
{
    fake_guard_grant(&guard, "user:dev1", "db/orders", "read");
    const char *answer = request_check("{\"subject\":\"user:dev1\",\"resource\":\"db/orders\",\"action\":\"read\"}");
    assert_says(answer, "HTTP/1.1 200 ");
    assert_says(answer, "\"permit\":true");
    assert_says(answer, "\"valid_for_ms\":2900,\"deadline_ms\":1799582400000}");
    answer = request_check("{\"subject\":\"user:dev1\",\"resource\":\"db/orders\",\"action\":\"write\"}");
    assert_says(answer, "\"valid_for_ms\":0}");
    assert_says(answer, "HTTP/1.1 200 ");
    assert_says(answer, "\"permit\":false,\"reason\":\"NO_GRANT\"");
}

Test(agent_http, G8_a_subject_with_slow_lookups_is_rejected_and_another_is_not)
{
    const char *slow = "{\"subject\":\"user:dev1\",\"resource\":\"db/orders\",\"action\":\"read\"}";
    fake_guard_grant(&guard, "user:dev2", "db/orders", "read");
    guard.check_us = 100000;
    for (int i = 0; strstr(request_check(slow), "\"reason\":\"BUSY\"") == NULL; i++)
        expect_lt(i, 200);
    assert_says(request_check("{\"subject\":\"user:dev2\",\"resource\":\"db/orders\",\"action\":\"read\"}"),
                "\"permit\":true");
}

Test(agent_http, json_credentials_reach_the_guard)
{
    uint8_t hash[32];
    memset(hash, 0xAB, sizeof hash);
    struct fake_grant *grant = fake_guard_grant(&guard, "user:dev1", "db/orders", "read");
    grant->certificate_sha256 = hash;
    grant->address = "192.0.2.7";
    grant->spiffe_id = "spiffe://example.org/x";
    assert_says(request_check("{\"subject\":\"user:dev1\",\"resource\":\"db/orders\",\"action\":\"read\"}"),
                "BINDING_MISSING");
    assert_says(
        request_check(
            "{\"subject\":\"user:dev1\",\"resource\":\"db/orders\",\"action\":\"read\",\"address\":\"192.0.2.7\","
            "\"spiffe_id\":\"spiffe://example.org/x\",\"certificate_sha256\":"
            "\"ABABABABABABABABABABABABABABABABABABABABABABABABABABABABABABABAB\"}"),
        "\"permit\":true");
}

Test(agent_http, a_check_can_require_a_minimum_revision)
{
    fake_guard_grant(&guard, "user:dev1", "db/orders", "read");
    assert_says(
        request_check("{\"subject\":\"user:dev1\",\"resource\":\"db/orders\",\"action\":\"read\",\"revision\":12}"),
        "\"revision\":12");
    const char *answer =
        request_check("{\"subject\":\"user:dev1\",\"resource\":\"db/orders\",\"action\":\"read\",\"revision\":5000}");
    assert_says(answer, "\"permit\":false,\"reason\":\"BEHIND\"");
}

Test(agent_http, invalid_requests_get_a_specific_error)
{
    static char long_question[LIMIT_AGENT_BODY + 100];
    assert_says(request_check("nonsense"), "HTTP/1.1 400 ");
    assert_says(request_check("[]"), "HTTP/1.1 400 ");
    assert_says(request_check("{\"subject\":\"a\",\"subject\":\"b\"}"), "HTTP/1.1 400 ");
    assert_says(request_check("{\"subject\":1}"), "subject must be a string");
    assert_says(request_check("{\"subject\":\"a\\u0000b\"}"), "HTTP/1.1 400 ");
    assert_says(request_check("{\"address\":\"nowhere\"}"), "address must be an IP address");
    assert_says(request_check("{\"certificate_sha256\":\"00\"}"), "64 hexadecimal digits");
    assert_says(request_check("{\"certificate\":\"00\"}"), "certificate must be a PEM-encoded certificate");
    assert_says(request_check("{\"revision\":-1}"), "revision must be");
    assert_says(request_check("{\"who\":\"a\"}"), "accepted: subject, resource");
    assert_says(request_check("{\"subject\":\"user:dev1\",\"resource\":\"db/*\",\"action\":\"read\"}"), "BAD_VALUE");
    memset(long_question, ' ', sizeof long_question - 1);
    assert_says(request_check(long_question), "HTTP/1.1 413 ");
    assert_says(ask_at(agent_http_port(http), "GET /v1/check HTTP/1.1\r\n" END), "HTTP/1.1 405 ");
}

/* --- Requests from web pages in a browser on this machine --------------------------------------------------------- */

#define QUESTION "{\"subject\":\"user:dev1\",\"resource\":\"db/orders\",\"action\":\"read\"}"

static const char *send_post(const char *path, const char *headers)
{
    char request[1024];
    (void)snprintf(request, sizeof request, "POST %s HTTP/1.1\r\n%sConnection: close\r\nContent-Length: %zu\r\n\r\n%s",
                   path, headers, strlen(QUESTION), QUESTION);
    return ask_at(agent_http_port(http), request);
}

#define IS_JSON "Content-Type: application/json\r\n"

Test(agent_http, a_foreign_web_page_neither_uses_a_grant_nor_reads_a_response)
{
    struct fake_grant *grant = fake_guard_grant(&guard, "user:dev1", "db/orders", "read");
    grant->counts = true;
    grant->uses = 1;
    static const char *const foreign[] = {
        "Host: evil.example\r\n" IS_JSON,
        "Host: localhost.evil.example:7480\r\n" IS_JSON,
        "Host: 127.0.0.1.evil.example\r\n" IS_JSON,
        "Host: 192.0.2.1\r\n" IS_JSON,
        "Host: localhost\r\nOrigin: https://evil.example\r\n" IS_JSON,
        "Host: localhost\r\nOrigin: null\r\n" IS_JSON,
        "Host: localhost\r\nSec-Fetch-Site: cross-site\r\n" IS_JSON,
    };
    for (size_t i = 0; i < ARRAY_LEN(foreign); i++) {
        assert_says(send_post("/v1/check", foreign[i]), "HTTP/1.1 403 ");
        assert_says(reply, "X-Lapse-Reason: FOREIGN_CALLER\r\n");
        assert_says(send_post(AUTHZEN_PATH, foreign[i]), "HTTP/1.1 403 ");
    }
    assert_says(send_post("/v1/check", foreign[0]), "add the name to http.hosts");
    assert_says(send_post("/v1/check", "Host: localhost\r\nContent-Type: text/plain\r\n"), "HTTP/1.1 415 ");
    assert_says(send_post("/v1/check", "Host: localhost\r\n"), "HTTP/1.1 415 ");
    assert_says(send_post("/v1/check", "Host: localhost\r\n" IS_JSON), "\"permit\":true");
}

Test(agent_http, the_host_must_be_a_loopback_name_or_a_configured_name)
{
    fake_guard_grant(&guard, "user:dev1", "db/orders", "read");
    (void)snprintf(config.hosts, sizeof config.hosts, "pdp.example.org, agent");
    static const char *const known[] = {"localhost",  "LOCALHOST:7480", "127.0.0.1:7480", "127.0.0.53",
                                        "[::1]:7480", "agent:80",       "PDP.example.org"};
    for (size_t i = 0; i < ARRAY_LEN(known); i++) {
        char headers[256];
        (void)snprintf(headers, sizeof headers, "Host: %s\r\nOrigin: http://%s\r\n" IS_JSON, known[i], known[i]);
        assert_says(send_post("/v1/check", headers), "\"permit\":true");
    }
    assert_says(send_post("/v1/check", "Host: example.org\r\n" IS_JSON), "HTTP/1.1 403 ");
}

/* Sends a request as the user `uid`. Every local user can connect to a loopback address. */
static const char *ask_as(uid_t uid, const char *request)
{
    int ends[2];
    expect_eq(pipe(ends), 0);
    pid_t child = fork();
    if (child == 0) {
        const char *said = setuid(uid) == 0 ? ask_at(agent_http_port(http), request) : "";
        _exit(write(ends[1], said, strlen(said)) < 0);
    }
    (void)close(ends[1]);
    (void)waitpid(child, NULL, 0);
    ssize_t len = read(ends[0], reply, sizeof reply - 1);
    reply[len < 0 ? 0 : len] = '\0';
    (void)close(ends[0]);
    return reply;
}

Test(agent_http, local_users_may_send_checks_only_when_listed)
{
    static const char question[] = "GET /auth HTTP/1.1\r\n" ASKED END;
    if (getuid() != 0)
        unit_skip("only root can be somebody else");
    fake_guard_grant(&guard, "user:dev1", "web/reports/q3", "get");
    config.http_callers = (struct agent_callers){.system = true};
    assert_says(ask_as(33, question), "HTTP/1.1 200 ");
    assert_says(ask_as(1001, question), "X-Lapse-Reason: FOREIGN_CALLER\r\n");
    assert_says(ask_as(1001, question), "permission denied for uid 1001");
    assert_says(ask_as(1001, "GET /v1/connections?version=2&program=x HTTP/1.1\r\n" END), "FOREIGN_CALLER");
    assert_says(ask_as(1001, "GET /healthz HTTP/1.1\r\n" END), "HTTP/1.1 200 ");
    config.http_callers = (struct agent_callers){.uids = {1001}, .n = 1};
    assert_says(ask_as(1001, question), "HTTP/1.1 200 ");
    assert_says(ask_as(33, question), "X-Lapse-Reason: FOREIGN_CALLER\r\n");
}

static const char *check_on(int fd)
{
    send_text(fd, "GET /auth HTTP/1.1\r\nHost: localhost\r\n" ASKED "\r\n");
    const ssize_t n = recv(fd, reply, sizeof reply - 1, 0);
    expect_gt(n, 0);
    reply[n] = '\0';
    return reply;
}

/* Identifying a caller needs a new socket, which the agent cannot open while the limit of open files is 0. */
Test(agent_http, the_caller_is_identified_once_per_connection_and_each_request_is_decided)
{
    struct rlimit limit;
    const int fd = connect_to_agent(agent_http_port(http));
    send_text(fd, "HEAD /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n");
    expect_gt(recv(fd, reply, sizeof reply, 0), 0);
    const int identified = connect_to_agent(agent_http_port(http));
    assert_says(check_on(identified), "X-Lapse-Reason: NO_GRANT\r\n");
    fake_guard_grant(&guard, "user:dev1", "web/reports/q3", "get");
    expect_eq(getrlimit(RLIMIT_NOFILE, &limit), 0);
    expect_eq(setrlimit(RLIMIT_NOFILE, &(struct rlimit){0, limit.rlim_max}), 0);
    const bool is_allowed = strstr(check_on(identified), "HTTP/1.1 200 ") != NULL;
    (void)check_on(fd);
    expect_eq(setrlimit(RLIMIT_NOFILE, &limit), 0);
    expect(is_allowed);
    assert_says(reply, "X-Lapse-Reason: FOREIGN_CALLER\r\n");
    (void)close(fd);
    (void)close(identified);
}

Test(agent_http, a_proxy_may_forward_the_client_origin_but_not_its_host)
{
    fake_guard_grant(&guard, "user:dev1", "web/reports/q3", "get");
    assert_says(request_auth(ASKED "Origin: https://app.example.org\r\nSec-Fetch-Site: cross-site\r\n"),
                "HTTP/1.1 200 ");
    assert_says(ask_at(agent_http_port(http),
                       "GET /auth HTTP/1.1\r\n" ASKED "Host: web.example.org\r\nConnection: close\r\n\r\n"),
                "X-Lapse-Reason: FOREIGN_CALLER\r\n");
}

/* --- Bearer tokens ------------------------------------------------------------------------------------------------ */

#define TOKEN "lps_AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8"
#define OTHER_TOKEN "lps_zzECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8"

static struct fake_grant *grant_with_token(const char *resource)
{
    static uint8_t hash[32];
    expect(token_hash(slice_str(TOKEN), hash));
    struct fake_grant *grant = fake_guard_grant(&guard, "user:dev1", resource, "get");
    grant->token = hash;
    return grant;
}

static void take_tokens(void)
{
    set_setting("subject", "user:${header:X-Forwarded-User}");
    set_setting("token", "${header:Authorization}");
    set_setting("resource", "web/${path}");
    set_setting("action", "${method}");
    agent_decider_set_maps(decider, &config.maps);
}

#define ASKED_BY_TOKEN "X-Original-URI: /reports/q3\r\nX-Original-Method: GET\r\nAuthorization: "

Test(agent_http, a_token_identifies_the_subject_also_beside_another_name)
{
    take_tokens();
    grant_with_token("web/reports/q3");
    const char *answer = request_auth(ASKED_BY_TOKEN "Bearer " TOKEN "\r\nX-Forwarded-User: oncall\r\n");
    assert_says(answer, "HTTP/1.1 200 ");
    assert_says(answer, "X-Lapse-Subject: user:dev1\r\n");
    assert_says(request_auth(ASKED_BY_TOKEN "bearer " TOKEN "\r\n"), "HTTP/1.1 200 ");
    assert_says(request_auth(ASKED_BY_TOKEN TOKEN "\r\n"), "HTTP/1.1 200 ");
    guard.locked = true;
    answer = request_auth(ASKED_BY_TOKEN "Bearer " TOKEN "\r\n");
    assert_says(answer, "HTTP/1.1 403 ");
    assert_says(answer, "X-Lapse-Reason: LOCKED\r\n");
}

Test(agent_http, a_malformed_or_unknown_token_returns_401)
{
    take_tokens();
    grant_with_token("web/reports/q3");
    const char *answer = request_auth(ASKED_BY_TOKEN "Bearer " OTHER_TOKEN "\r\nX-Forwarded-User: dev1\r\n");
    assert_says(answer, "HTTP/1.1 401 ");
    assert_says(answer, "X-Lapse-Reason: UNKNOWN_TOKEN\r\n");
    assert_says(answer, "WWW-Authenticate: Bearer realm=\"lapse\", error=\"invalid_token\"\r\n");
    answer = request_auth(ASKED_BY_TOKEN "Bearer lps_short\r\nX-Forwarded-User: dev1\r\n");
    assert_says(answer, "HTTP/1.1 401 ");
    assert_says(answer, "X-Lapse-Reason: BAD_TOKEN\r\n");
    assert_says(answer, "invalid_token");
    expect_null(strstr(answer, "lps_short"), "the response does not echo the token");
    answer = request_auth(ASKED_BY_TOKEN "Bearer " TOKEN "\r\nAuthorization: Bearer " TOKEN "\r\n");
    assert_says(answer, "X-Lapse-Reason: AMBIGUOUS_VALUE\r\n");
    answer = request_auth("X-Original-URI: /reports/q3\r\nX-Original-Method: GET\r\n");
    assert_says(answer, "X-Lapse-Reason: NO_SUBJECT\r\n");
    assert_says(answer, "WWW-Authenticate: Bearer realm=\"lapse\"\r\n");
}

Test(agent_http, a_bound_token_without_its_binding_is_403)
{
    take_tokens();
    grant_with_token("web/reports/q3")->address = "192.0.2.7";
    const char *answer = request_auth(ASKED_BY_TOKEN "Bearer " TOKEN "\r\n");
    assert_says(answer, "HTTP/1.1 403 ");
    assert_says(answer, "X-Lapse-Reason: BINDING_MISSING\r\n");
    assert_says(request_auth(ASKED_BY_TOKEN "Bearer " TOKEN "\r\nX-Real-IP: 192.0.2.7\r\n"), "HTTP/1.1 200 ");
}

Test(agent_http, other_credentials_are_left_to_the_subject)
{
    take_tokens();
    fake_guard_grant(&guard, "user:dev2", "web/reports/q3", "get");
    assert_says(request_auth(ASKED_BY_TOKEN "Basic ZGV2Mjp4\r\nX-Forwarded-User: dev2\r\n"), "HTTP/1.1 200 ");
    char longer[2000];
    snprintf(longer, sizeof longer, ASKED_BY_TOKEN "Bearer %01000d\r\nX-Forwarded-User: dev2\r\n", 7);
    assert_says(request_auth(longer), "HTTP/1.1 200 ");
}

Test(agent_http, tokens_are_ignored_unless_enabled)
{
    grant_with_token("web/reports/q3");
    const char *answer = request_auth(ASKED_BY_TOKEN "Bearer " TOKEN "\r\n");
    assert_says(answer, "HTTP/1.1 401 ");
    assert_says(answer, "X-Lapse-Reason: NO_SUBJECT\r\n");
}

Test(agent_http, programs_may_send_checks_with_a_token)
{
    grant_with_token("db/orders");
    const char *answer = request_check("{\"token\":\"" TOKEN "\",\"resource\":\"db/orders\",\"action\":\"get\"}");
    assert_says(answer, "\"permit\":true");
    assert_says(answer, "\"subject\":\"user:dev1\"");
    assert_says(request_check("{\"token\":\"" OTHER_TOKEN "\",\"resource\":\"db/orders\",\"action\":\"get\"}"),
                "\"reason\":\"UNKNOWN_TOKEN\"");
    assert_says(request_check("{\"token\":\"lps_\",\"resource\":\"db/orders\",\"action\":\"get\"}"), "HTTP/1.1 400 ");
    assert_says(request_check("{\"token\":7}"), "token must be");
}

/* --- AuthZEN ------------------------------------------------------------------------------------------------------ */

static const char *evaluate_as(const char *type, const char *more, const char *json)
{
    static char request[65536];
    (void)snprintf(request, sizeof request,
                   "POST /access/v1/evaluation HTTP/1.1\r\n%s%s%sContent-Length: %zu\r\n" END "%s",
                   type == NULL ? "" : "Content-Type: ", type == NULL ? "" : type, more, strlen(json), json);
    return ask_at(agent_http_port(http), request);
}

static const char *request_evaluation(const char *json)
{
    return evaluate_as("application/json\r\n", "", json);
}

#define EVALUATION_WITH(resource, action, more)                                                                        \
    "{\"subject\":{\"type\":\"user\",\"id\":\"dev1\"},\"resource\":{\"type\":\"database\",\"id\":\"" resource "\"},"   \
    "\"action\":{\"name\":\"" action "\"}" more "}"
#define EVALUATION(action) EVALUATION_WITH("db/orders", action, "")

Test(agent_http, an_evaluation_follows_the_authzen_specification)
{
    fake_guard_grant(&guard, "user:dev1", "db/orders", "read");
    const char *answer = request_evaluation(EVALUATION("read"));
    assert_says(answer, "HTTP/1.1 200 ");
    assert_says(answer, "Content-Type: application/json\r\n");
    assert_says(answer, "{\"decision\":true,\"context\":{\"reason\":\"ALLOWS\",");
    assert_says(answer, "\"subject\":\"user:dev1\"");
    answer = request_evaluation(EVALUATION("drop"));
    assert_says(answer, "HTTP/1.1 200 ");
    assert_says(answer, "{\"decision\":false,\"context\":{\"reason\":\"NO_GRANT\",");
    assert_says(evaluate_as("application/json; charset=utf-8\r\n", "X-Request-ID: 7f-1\r\n", EVALUATION("read")),
                "X-Request-ID: 7f-1\r\n");
    expect_null(strstr(evaluate_as("application/json\r\n", "X-Request-ID: a b\r\n", EVALUATION("read")), "a b"));
}

Test(agent_http, an_evaluation_uses_the_address_of_its_context)
{
    fake_guard_grant(&guard, "user:dev1", "db/orders", "read")->address = "192.0.2.7";
    assert_says(request_evaluation(EVALUATION_WITH("db/orders", "read", ",\"context\":{\"address\":\"192.0.2.7\"}")),
                "\"decision\":true");
    assert_says(request_evaluation(EVALUATION_WITH("db/orders", "read", ",\"context\":{\"address\":\"192.0.2.8\"}")),
                "\"decision\":false");
}

Test(agent_http, an_evaluation_of_an_invalid_resource_is_denied)
{
    assert_says(request_evaluation(EVALUATION_WITH("db/../hr", "read", "")),
                "{\"decision\":false,\"context\":{\"reason\":\"BAD_VALUE\"");
}

Test(agent_http, an_evaluation_waits_for_a_use_like_any_check)
{
    struct fake_grant *grant = fake_guard_grant(&guard, "user:dev1", "db/orders", "read");
    grant->counts = true;
    grant->uses = 1;
    assert_says(request_evaluation(EVALUATION("read")), "\"decision\":true");
    assert_says(request_evaluation(EVALUATION("read")), "\"reason\":\"USED_UP\"");
}

Test(agent_http, an_invalid_evaluation_gets_the_right_status)
{
    static char long_question[LIMIT_AGENT_BODY + 100];
    assert_says(request_evaluation("nonsense"), "HTTP/1.1 400 ");
    assert_says(request_evaluation("{\"subject\":{\"type\":\"user\",\"id\":\"dev1\"}}"), "resource is missing");
    assert_says(evaluate_as(NULL, "", EVALUATION("read")), "HTTP/1.1 415 ");
    assert_says(evaluate_as("text/plain\r\n", "", EVALUATION("read")), "HTTP/1.1 415 ");
    assert_says(evaluate_as("application/jsonp\r\n", "", EVALUATION("read")), "HTTP/1.1 415 ");
    memset(long_question, ' ', sizeof long_question - 1);
    assert_says(request_evaluation(long_question), "HTTP/1.1 413 ");
    assert_says(ask_at(agent_http_port(http), "GET /access/v1/evaluation HTTP/1.1\r\n" END), "HTTP/1.1 405 ");
    assert_says(reply, "Allow: POST\r\n");
    assert_says(ask_at(point.metrics.port, "POST /access/v1/evaluation HTTP/1.1\r\nContent-Length: 2\r\n" END "{}"),
                "HTTP/1.1 405 ");
}

/* --- Health and metrics ------------------------------------------------------------------------------------------- */

Test(agent_http, readiness_follows_the_state_of_the_guard)
{
    assert_says(ask_at(agent_http_port(http), "GET /readyz HTTP/1.1\r\n" END), "HTTP/1.1 200 ");
    guard.state = LAPSE_GUARD_STALE;
    const char *answer = ask_at(agent_http_port(http), "GET /readyz HTTP/1.1\r\n" END);
    assert_says(answer, "HTTP/1.1 503 ");
    assert_says(answer, "STALE: as the test says");
    assert_says(ask_at(agent_http_port(http), "GET /healthz HTTP/1.1\r\n" END), "HTTP/1.1 200 ");
}

Test(agent_http, a_point_is_ready_while_it_can_serve_at_one_resource)
{
    point_problems_add(&point.problems, "orders", POINT_SERVES_PARTLY, "one role fails");
    point_problems_add(&point.problems, "billing", POINT_SERVES_NOTHING, "the server is down");
    const char *response = ask_at(point.metrics.port, "GET /readyz HTTP/1.1\r\n" END);
    assert_says(response, "HTTP/1.1 200 ");
    assert_says(response, "ready, with a problem: billing: the server is down");

    point.problems = (struct point_problems){0};
    point_problems_add_directory(&point.problems, "/dev/null/sessions");
    response = ask_at(agent_http_port(http), "GET /readyz HTTP/1.1\r\n" END);
    assert_says(response, "HTTP/1.1 503 ");
    assert_says(response, "cannot record new sessions in /dev/null/sessions");
    assert_says(ask_at(point.metrics.port, "GET /metrics HTTP/1.1\r\n" END), "lapse_guard_ready 0\n");
    assert_says(ask_at(point.metrics.port, "GET /healthz HTTP/1.1\r\n" END), "HTTP/1.1 200 ");
}

Test(agent_http, a_stopping_point_is_not_ready_but_raises_no_alert)
{
    point.is_stopping = true;
    assert_says(ask_at(point.metrics.port, "GET /readyz HTTP/1.1\r\n" END), "HTTP/1.1 503 ");
    assert_says(ask_at(point.metrics.port, "GET /metrics HTTP/1.1\r\n" END), "lapse_guard_ready 1\n");
}

Test(agent_http, metrics_count_decisions_by_reason)
{
    fake_guard_grant(&guard, "user:dev1", "web/reports/q3", "get");
    (void)request_auth(ASKED);
    (void)request_auth(ASKED);
    (void)request_auth("X-Original-URI: /reports/q4\r\nX-Original-Method: GET\r\nX-Forwarded-User: dev1\r\n");
    const char *answer = ask_at(point.metrics.port, "GET /metrics HTTP/1.1\r\n" END);
    assert_says(answer, "lapse_guard_decisions_total{reason=\"ALLOWS\"} 2\n");
    assert_says(answer, "lapse_guard_decisions_total{reason=\"NO_GRANT\"} 1\n");
    assert_says(answer, "lapse_guard_decision_seconds_count 3\n");
    assert_says(answer, "lapse_guard_ready 1\n");
    assert_says(answer, "process_open_fds ");
    assert_says(ask_at(point.metrics.port, "GET /auth HTTP/1.1\r\n" END), "HTTP/1.1 404 ");
    assert_says(ask_at(agent_http_port(http), "GET /metrics HTTP/1.1\r\n" END), "HTTP/1.1 404 ");
}

Test(agent_http, maps_can_be_replaced_at_run_time)
{
    fake_guard_grant(&guard, "user:dev1", "web/other", "get");
    assert_says(request_auth(ASKED), "X-Lapse-Reason: NO_GRANT\r\n");
    set_setting("subject", "user:${header:X-Forwarded-User}");
    set_setting("resource", "web/other");
    set_setting("action", "${method}");
    agent_decider_set_maps(decider, &config.maps);
    assert_says(request_auth(ASKED), "HTTP/1.1 200 ");
}

/* --- Unix sockets ------------------------------------------------------------------------------------------------- */

Test(agent_http, a_unix_socket_is_for_its_owner_and_group_and_outlives_a_crash)
{
    char dir[] = "/tmp/lapse-test-agent-XXXXXX", address[64];
    struct sockaddr_un at = {.sun_family = AF_UNIX};
    struct stat there;
    struct lapse_error error;
    expect_not_null(mkdtemp(dir));
    (void)snprintf(at.sun_path, sizeof at.sun_path, "%s/x.sock", dir);
    (void)snprintf(address, sizeof address, "unix:%s/x.sock", dir);
    (void)umask(0117);
    /* Create the stale socket that a killed process leaves behind. */
    int left = socket(AF_UNIX, SOCK_STREAM, 0);
    expect_eq(bind(left, (struct sockaddr *)&at, sizeof at), 0);
    (void)close(left);
    struct agent_http *local = listen_at(address);
    expect_eq(stat(at.sun_path, &there), 0);
    expect_eq(there.st_mode & 0777, 0660);
    struct agent_http *second = NULL;
    const struct agent_http_options options = {address, &config, decider, pool, &point, NULL};
    expect_eq(agent_http_start(&options, &second, &error).code, LAPSE_UNAVAILABLE);
    assert_says(error.message, "another process listens there");
    int fd = socket(AF_UNIX, SOCK_STREAM, 0);
    expect_eq(connect(fd, (struct sockaddr *)&at, sizeof at), 0);
    send_text(fd, "GET /readyz HTTP/1.1\r\n" END);
    assert_says(read_all(fd), "HTTP/1.1 200 ");
    agent_http_stop(local);
    expect_neq(stat(at.sun_path, &there), 0, "the socket file was not removed");
    expect_eq(rmdir(dir), 0);
}
