/* Tests the agent's interface for custom proxies that keep client connections open, over real sockets and with a fake
 * guard. */
#include <arpa/inet.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/log.h"
#include "client/point/limits.h"
#include "client/agent/http/http.h"
#include "client/agent/programs/program_files.h"
#include "tests/unit/client/fake_guard.h"
#include "tests/unit/unit.h"

static struct lapse_guard guard;
static struct agent_config config;
static struct counters counters;
static struct agent_decider *decider;
static struct worker_pool *pool;
static struct programs *programs;
static struct agent_http *http;
static char directory[] = "/tmp/lapse-programs-XXXXXX";

static void start_agent(void)
{
    struct lapse_error error;
    const struct agent_http_options options = {.address = "127.0.0.1:0", .config = &config};
    log_setup(LOG_ERROR, LOG_TEXT, STDERR_FILENO);
    guard.n_scans = 0;
    decider = agent_decider_new(&guard, &counters, &config.maps);
    pool = worker_pool_new(1, LIMIT_AGENT_WAITING);
    expect(lapse_is_ok(programs_open(directory, 5000, &guard, &programs, &error)), "%s", error.message);
    agent_decider_set_programs(decider, programs);
    programs_scan(programs);
    struct agent_http_options with = options;
    with.decider = decider;
    with.pool = pool;
    expect(lapse_is_ok(agent_http_start(&with, &http, &error)), "%s", error.message);
}

static void stop_agent(void)
{
    agent_http_quiesce(http);
    worker_pool_end(pool);
    programs_stop(programs);
    agent_http_stop(http);
    worker_pool_free(pool);
    agent_decider_free(decider);
    programs_free(programs);
}

static void setup(void)
{
    CHECK(mkdtemp(directory) != NULL);
    fake_guard_init(&guard);
    fake_guard_grant(&guard, "user:dev1", "db/orders", "connect");
    start_agent();
}

static void teardown(void)
{
    stop_agent();
    program_file_remove(directory, "proxy");
    CHECK(rmdir(directory) == 0);
}

TestSuite(agent_programs, .init = setup, .fini = teardown);

/* --- Requests and events of a program ----------------------------------------------------------------------------- */

struct reader {
    int fd;
    char text[8192];
    size_t len;
};

static struct reader send_request(const char *request)
{
    const struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(agent_http_port(http)), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    struct reader reader = {.fd = socket(AF_INET, SOCK_STREAM, 0)};
    expect_eq(connect(reader.fd, (const struct sockaddr *)&address, sizeof address), 0);
    expect_eq(send(reader.fd, request, strlen(request), 0), (ssize_t)strlen(request));
    return reader;
}

/* Reads until `text` has arrived. */
static void read_until(struct reader *reader, const char *text)
{
    while (strstr(reader->text, text) == NULL) {
        ssize_t n = recv(reader->fd, reader->text + reader->len, sizeof reader->text - 1 - reader->len, 0);
        expect_gt(n, 0, "\"%s\" never came, but: %s", text, reader->text);
        reader->len += (size_t)n;
    }
}

static struct reader open_stream(const char *last_id, char id[33])
{
    char request[256];
    (void)snprintf(
        request, sizeof request,
        "GET /v1/connections?version=2&program=proxy HTTP/1.1\r\nHost: localhost\r\nLast-Event-ID: %s\r\n\r\n",
        last_id);
    struct reader reader = send_request(request);
    read_until(&reader, "retry: 200\n\n");
    const char *at = strstr(reader.text, "id: ");
    expect_not_null(at, "%s", reader.text);
    memcpy(id, at + 4, 32);
    id[32] = '\0';
    return reader;
}

/* Closes the stream and waits until the agent detects this on its next write. */
static void break_stream(struct reader *reader)
{
    struct programs_status status;
    (void)close(reader->fd);
    do {
        programs_tick(programs);
        (void)usleep(1000);
        programs_get_status(programs, &status);
    } while (status.connected > 0);
}

static void send_post(const char *path, const char *expected, const char *format, const char *id,
                      const char *connection)
{
    char body[512], request[1024];
    (void)snprintf(body, sizeof body, format, id, connection);
    (void)snprintf(
        request, sizeof request,
        "POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: %zu\r\n\r\n%s", path,
        strlen(body), body);
    struct reader reader = send_request(request);
    read_until(&reader, expected);
    (void)close(reader.fd);
}

#define QUESTION "{\"subject\":\"user:dev1\",\"resource\":\"db/orders\",\"action\":\"connect\""

static void request_check(const char *expected, const char *id, const char *connection)
{
    send_post("/v1/check", expected, QUESTION ",\"program\":\"%s\",\"connection\":\"%s\"}", id, connection);
}

static void confirm_termination(const char *expected, const char *id, const char *connection)
{
    send_post("/v1/connections", expected, "{\"program\":\"%s\",\"ended\":\"%s\"}", id, connection);
}

static void end_access(uint32_t session)
{
    const struct lapse_guard_termination ending = {
        .grant = "01M0000000000000000000TEST", .reason = "REVOKED", .detail = "laptop\nlost", .revision = 8};
    programs_on_end_session(&guard.sessions[session], &ending);
}

static void warn_of_expiry(uint32_t session, int64_t deadline_ms)
{
    const struct lapse_guard_termination ending = {
        .grant = "01M0000000000000000000TEST", .reason = "EXPIRED", .detail = "", .deadline_ms = deadline_ms};
    programs_on_warn_session(&guard.sessions[session], &ending);
}

/* --- The tests ---------------------------------------------------------------------------------------------------- */

Test(agent_programs, a_connection_ends_only_when_the_program_reports_it)
{
    char id[33];
    struct reader stream = open_stream("", id);
    request_check("\"permit\":true", id, "c17");
    request_check("\"permit\":true", id, "c18");
    expect_eq(guard.n_open, 2);
    end_access(0);
    read_until(&stream, "data: {\"connections\":[\"c17\"],\"reason\":\"REVOKED\",\"detail\":\"laptop\\nlost\"");
    expect_eq(guard.n_open, 2, "the stream alone confirms nothing");
    confirm_termination("{\"ended\":true}", id, "c17");
    expect_eq(guard.n_open, 1);
    expect_null(guard.sessions[0].data);
    /* Repeat the confirmation, as a program does after a lost response. */
    confirm_termination("{\"ended\":true}", id, "c17");
    (void)close(stream.fd);
}

Test(agent_programs, the_connections_of_one_cause_are_terminated_and_confirmed_together)
{
    char id[33], name[8];
    struct reader stream = open_stream("", id);
    for (int i = 0; i < 4; i++) {
        (void)snprintf(name, sizeof name, "c%d", i);
        request_check("\"permit\":true", id, name);
    }
    break_stream(&stream);
    end_access(0);
    end_access(1);
    programs_on_end_session(
        &guard.sessions[2],
        &(struct lapse_guard_termination){.grant = "01M000000000000000000OTHER", .reason = "EXPIRED", .detail = ""});
    char request[256];
    (void)snprintf(
        request, sizeof request,
        "GET /v1/connections?version=2&program=proxy HTTP/1.1\r\nHost: localhost\r\nLast-Event-ID: %s\r\n\r\n", id);
    stream = send_request(request);
    read_until(&stream, "\"version\":2,\"workers\":[]}");
    read_until(&stream, "{\"connections\":[\"c0\",\"c1\"],\"reason\":\"REVOKED\"");
    read_until(&stream, "{\"connections\":[\"c2\"],\"reason\":\"EXPIRED\"");
    send_post("/v1/connections", "HTTP/1.1 400 ", "{\"program\":\"%s\",\"ended\":[%s]}", id, "\"c0\",7");
    expect_eq(guard.n_open, 4, "an invalid batch confirms nothing");
    send_post("/v1/connections", "{\"ended\":true}", "{\"program\":\"%s\",\"ended\":[%s]}", id,
              "\"c0\",\"unknown\",\"c2\"");
    expect(guard.n_open == 2 && guard.sessions[1].data != NULL && guard.sessions[3].data != NULL);
    (void)close(stream.fd);
}

Test(agent_programs, a_resumed_stream_has_the_latest_warning_of_each_connection_that_may_stay_open)
{
    char id[33], again[33], name[8];
    struct reader stream = open_stream("", id);
    for (int i = 0; i < 5; i++) {
        (void)snprintf(name, sizeof name, "c%d", i);
        request_check("\"permit\":true", id, name);
    }
    break_stream(&stream);
    for (uint32_t i = 0; i < 5; i++)
        warn_of_expiry(i, 1000);
    warn_of_expiry(0, 2000);
    end_access(1);
    warn_of_expiry(1, 2000);
    confirm_termination("{\"ended\":true}", id, "c2");
    stream = open_stream(id, again);
    read_until(&stream, "\"expiring\":[\"c0\"],\"deadline_ms\":2000,");
    const char *termination = strstr(stream.text, "{\"connections\":[\"c1\"],");
    expect_not_null(termination);
    expect_not_null(strstr(termination, "data: {\"connections\":[],\"expiring\":[\"c3\",\"c4\"],\"deadline_ms\":1000,"
                                        "\"remaining_ms\":0,\"grant\":\"01M0000000000000000000TEST\"}\n\n"));
    expect_eq(guard.n_open, 4, "a warning closes nothing");
    (void)close(stream.fd);
}

Test(agent_programs, the_first_event_names_the_other_workers_of_the_service)
{
    static const char *const names[] = {"proxy.lapse-worker-12", "proxy.lapse-worker-", "proxy.lapse-worker-2x",
                                        "proxy2", "proxy2.lapse-worker-2"};
    char id[33];
    struct lapse_error error;
    stop_agent();
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        expect(lapse_is_ok(program_file_write(directory, names[i], &error)));
    start_agent();
    struct reader stream = open_stream("", id);
    read_until(&stream, "\"workers\":[\"proxy.lapse-worker-12\"]}");
    struct reader other =
        send_request("GET /v1/connections?version=2&program=proxy.lapse-worker-12 HTTP/1.1\r\nHost: localhost\r\n\r\n");
    read_until(&other, "\"workers\":[\"proxy\"]}");
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        program_file_remove(directory, names[i]);
    (void)close(stream.fd);
    (void)close(other.fd);
}

Test(agent_programs, a_session_is_deferred_until_the_program_requests_its_record)
{
    char id[33];
    struct reader stream = open_stream("", id);
    request_check("\"permit\":true", id, "c1");
    expect_eq(guard.sessions[0].delay_ms, 5000);
    send_post("/v1/connections", "HTTP/1.1 410 ", "{\"program\":\"%s\",\"record\":\"%s\"}", id, "c2");
    send_post("/v1/connections", "{\"recorded\":true}", "{\"program\":\"%s\",\"record\":\"%s\"}", id, "c1");
    expect(guard.sessions[0].delay_ms == 0 && guard.n_open == 1);
    (void)close(stream.fd);
}

Test(agent_programs, a_broken_stream_resumes_at_its_position)
{
    char id[33], again[33];
    struct reader stream = open_stream("", id);
    request_check("\"permit\":true", id, "c1");
    request_check("\"permit\":true", id, "c2");
    end_access(0);
    read_until(&stream, "\"c1\"");
    break_stream(&stream);
    end_access(1);
    request_check("\"permit\":false,\"reason\":\"NO_CONNECTION\"", id, "c3");
    stream = open_stream(id, again);
    expect_str_eq(id, again);
    read_until(&stream, "\"c1\"");
    read_until(&stream, "\"c2\"");
    expect_eq(guard.n_open, 2);
    (void)close(stream.fd);
}

Test(agent_programs, a_new_run_is_responsible_for_sessions_of_the_previous_run)
{
    char id[33], fresh[33];
    struct reader stream = open_stream("", id);
    request_check("\"permit\":true", id, "c1");
    struct reader second =
        send_request("GET /v1/connections?version=2&program=proxy HTTP/1.1\r\nHost: localhost\r\n\r\n");
    read_until(&second, "HTTP/1.1 409 ");
    break_stream(&stream);
    expect_eq(guard.n_open, 1, "sessions of a silent program count as open");
    stream = open_stream("", fresh);
    expect_str_neq(id, fresh);
    expect_eq(guard.n_open, 0);
    request_check("\"reason\":\"NO_CONNECTION\"", id, "c2");
    confirm_termination("HTTP/1.1 410 ", id, "c1");
    (void)close(stream.fd);
    (void)close(second.fd);
}

Test(agent_programs, the_next_agent_confirms_nothing_before_the_program_reconnects)
{
    char id[33], fresh[33], request[256];
    struct reader stream = open_stream("", id);
    expect_eq(guard.n_scans, 1);
    request_check("\"permit\":true", id, "c1");
    stop_agent();
    start_agent();
    expect_eq(guard.n_scans, 0);
    (void)snprintf(
        request, sizeof request,
        "GET /v1/connections?version=2&program=proxy HTTP/1.1\r\nHost: localhost\r\nLast-Event-ID: %s\r\n\r\n", id);
    struct reader late = send_request(request);
    read_until(&late, "HTTP/1.1 410 ");
    read_until(&late, "close all of its connections");
    expect_eq(guard.n_scans, 0);
    (void)close(stream.fd);
    stream = open_stream("", fresh);
    expect_eq(guard.n_scans, 1);
    programs_scan(programs);
    expect_eq(guard.n_scans, 2, "a connected program does not delay another scan");
    break_stream(&stream);
    stop_agent();
    start_agent();
    expect_eq(guard.n_scans, 1, "it held nothing");
    (void)close(late.fd);
}

Test(agent_programs, access_requires_a_connection_that_can_be_terminated)
{
    char id[33];
    struct reader stream = open_stream("", id);
    send_post("/v1/check", "GET /v1/connections", QUESTION "%s%s}", "", "");
    request_check("no program with an open event stream has this ID", "0123456789abcdef0123456789abcdef", "c1");
    request_check("\"permit\":true", id, "c1");
    request_check("the program already has a connection with this name", id, "c1");
    request_check("HTTP/1.1 400 ", id, "");
    request_check("HTTP/1.1 400 ", id, "a\\nb");
    request_check("HTTP/1.1 400 ", "", "c2");
    confirm_termination("HTTP/1.1 410 ", "", "c2");
    send_post("/v1/connections", "invalid request body", "{\"program\":\"%s%s\"}", id, "");
    guard.locked = true;
    request_check("\"reason\":\"LOCKED\"", id, "c2");
    expect_eq(guard.n_open, 1);
    (void)close(stream.fd);
}

Test(agent_programs, a_stream_without_the_version_is_rejected_and_confirms_no_connection)
{
    static const char *const queries[] = {"program=proxy", "version=1&program=proxy", "version=&draining=proxy"};
    char id[33], request[128];
    struct reader stream = open_stream("", id);
    request_check("\"permit\":true", id, "c1");
    break_stream(&stream);
    for (size_t i = 0; i < ARRAY_LEN(queries); i++) {
        (void)snprintf(request, sizeof request, "GET /v1/connections?%s HTTP/1.1\r\nHost: localhost\r\n\r\n",
                       queries[i]);
        stream = send_request(request);
        read_until(&stream, "HTTP/1.1 400 ");
        read_until(&stream, "?version=2&program=NAME");
        (void)close(stream.fd);
    }
    expect_eq(guard.n_open, 1);
}

Test(agent_programs, a_wrong_name_and_a_web_page_are_refused)
{
    struct reader reader = send_request("GET /v1/connections HTTP/1.1\r\nHost: localhost\r\n\r\n");
    read_until(&reader, "GET /v1/connections?version=2&program=NAME");
    reader = send_request("GET /v1/connections?version=2&program=..%2Fx HTTP/1.1\r\nHost: localhost\r\n\r\n");
    read_until(&reader, "HTTP/1.1 400 ");
    reader = send_request("GET /v1/connections?version=2&program=.x HTTP/1.1\r\nHost: localhost\r\n\r\n");
    read_until(&reader, "HTTP/1.1 400 ");
    reader = send_request(
        "GET /v1/connections?version=2&program=x HTTP/1.1\r\nHost: localhost\r\nOrigin: https://example.org\r\n\r\n");
    read_until(&reader, "FOREIGN_CALLER");
}

Test(agent_programs, the_directory_is_searchable_despite_the_umask_of_the_agent)
{
    char path[sizeof directory + 16];
    struct lapse_error error;
    struct stat status;
    (void)snprintf(path, sizeof path, "%s/programs", directory);
    (void)umask(0117);
    expect(lapse_is_ok(program_files_load(path, NULL, NULL, &error)), "%s", error.message);
    CHECK(stat(path, &status) == 0 && rmdir(path) == 0);
    expect((status.st_mode & 0777) == 0700, "the mode is %o", (unsigned)status.st_mode & 0777);
}
