/* Tests one webhook's thread against misbehaving receivers, with real sockets and real libcurl. */
#include <arpa/inet.h>
#include <netdb.h>
#include <pthread.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "node/webhooks/hook_deliver.h"
#include "tests/unit/unit.h"
#include "tests/unit/wait.h"

/* --- an unresponsive name server ---------------------------------------------------------------------------------- */

static pthread_mutex_t names = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t names_changed = PTHREAD_COND_INITIALIZER;
static bool asked, released;

/* Also replaces the function for libcurl, because the program's symbol takes precedence. Numeric addresses need no
 * lookup. */
int getaddrinfo(const char *restrict name, const char *restrict service, const struct addrinfo *restrict hints,
                struct addrinfo **restrict result)
{
    (void)name, (void)service, (void)hints, (void)result;
    CHECK(pthread_mutex_lock(&names) == 0);
    asked = true;
    CHECK(pthread_cond_broadcast(&names_changed) == 0);
    while (!released)
        CHECK(pthread_cond_wait(&names_changed, &names) == 0);
    CHECK(pthread_mutex_unlock(&names) == 0);
    return EAI_AGAIN;
}

static void wait_asked(void)
{
    CHECK(pthread_mutex_lock(&names) == 0);
    while (!asked)
        CHECK(pthread_cond_wait(&names_changed, &names) == 0);
    CHECK(pthread_mutex_unlock(&names) == 0);
}

static void release_names(void)
{
    CHECK(pthread_mutex_lock(&names) == 0);
    released = true;
    CHECK(pthread_cond_broadcast(&names_changed) == 0 && pthread_mutex_unlock(&names) == 0);
}

/* --- a receiver --------------------------------------------------------------------------------------------------- */

struct receiver {
    int listener;
    uint16_t port;
    pthread_t thread;
    /* The response that the receiver sends first. It then repeats `more` for as long as the client reads. */
    const char *answer;
    const char *more;
    bool hangs; /* Keeps the connection open instead of closing it. */
    _Atomic(int) connections;
    char request[4096]; /* Start of the last request. */
};

static void send_all(int fd, const char *text)
{
    (void)!send(fd, text, strlen(text), MSG_NOSIGNAL);
}

static void *run_receiver(void *arg)
{
    struct receiver *receiver = arg;
    int fd;
    while ((fd = accept(receiver->listener, NULL, NULL)) >= 0) {
        receiver->connections++;
        ssize_t len = recv(fd, receiver->request, sizeof receiver->request - 1, 0);
        receiver->request[len < 0 ? 0 : len] = '\0';
        send_all(fd, receiver->answer);
        while (receiver->more != NULL && send(fd, receiver->more, strlen(receiver->more), MSG_NOSIGNAL) > 0)
            continue;
        char byte;
        while (receiver->hangs && recv(fd, &byte, 1, 0) > 0)
            continue;
        (void)shutdown(fd, SHUT_WR);
        while (recv(fd, receiver->request + sizeof receiver->request - 1, 1, 0) > 0)
            continue;
        (void)close(fd);
    }
    return NULL;
}

static void receiver_start(struct receiver *receiver)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof address;
    receiver->listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    expect(receiver->listener >= 0 && bind(receiver->listener, (struct sockaddr *)&address, len) == 0 &&
           listen(receiver->listener, 8) == 0 &&
           getsockname(receiver->listener, (struct sockaddr *)&address, &len) == 0);
    receiver->port = ntohs(address.sin_port);
    expect_eq(pthread_create(&receiver->thread, NULL, run_receiver, receiver), 0);
}

static void receiver_stop(struct receiver *receiver)
{
    (void)shutdown(receiver->listener, SHUT_RDWR);
    expect_eq(pthread_join(receiver->thread, NULL), 0);
    (void)close(receiver->listener);
}

/* --- the sender --------------------------------------------------------------------------------------------------- */

struct asker {
    uv_loop_t loop;
    struct mailbox mailbox;
    struct hook_options options;
    struct hook_thread *thread;
    struct hook_delivery delivery;
    bool answered;
};

static void on_answer(struct mail *mail)
{
    struct asker *asker = CONTAINER_OF(mail, struct asker, delivery.mail);
    asker->answered = true;
    uv_stop(&asker->loop);
}

static void asker_start(struct asker *asker, const char *url, uint32_t timeout_ms)
{
    *asker = (struct asker){.options = {.name = "chat", .timeout_ms = timeout_ms}};
    (void)snprintf(asker->options.url, sizeof asker->options.url, "%s", url);
    expect_eq(uv_loop_init(&asker->loop), 0);
    mailbox_init(&asker->mailbox, &asker->loop, 8, METRIC_EDGE_MAIL);
    asker->thread = hook_thread_start(&asker->options, &asker->mailbox);
    asker->delivery.mail.run = on_answer;
    buf_init(&asker->delivery.headers, LIMIT_HEADER_BYTES);
    buf_init(&asker->delivery.body, LIMIT_MESSAGE_OUT);
    expect(lapse_is_ok(buf_printf(&asker->delivery.headers, "Content-Type: text/plain\nX-One: 1\n")));
    expect(lapse_is_ok(buf_printf(&asker->delivery.body, "the body")));
}

static void asker_stop(struct asker *asker)
{
    hook_thread_stop(asker->thread);
    mailbox_close(&asker->mailbox);
    while (uv_run(&asker->loop, UV_RUN_DEFAULT) != 0)
        continue; /* on_answer stops the loop. */
    expect_eq(uv_loop_close(&asker->loop), 0);
    buf_free(&asker->delivery.headers);
    buf_free(&asker->delivery.body);
}

static void deliver_request(struct asker *asker)
{
    asker->answered = false;
    hook_deliver(asker->thread, &asker->delivery);
    while (!asker->answered)
        (void)uv_run(&asker->loop, UV_RUN_DEFAULT);
}

static void deliver_to(struct receiver *receiver, struct asker *asker, uint32_t timeout_ms)
{
    char url[64];
    receiver_start(receiver);
    (void)snprintf(url, sizeof url, "http://127.0.0.1:%u/hook", receiver->port);
    asker_start(asker, url, timeout_ms);
    deliver_request(asker);
}

static void teardown(struct receiver *receiver, struct asker *asker)
{
    asker_stop(asker);
    receiver_stop(receiver);
}

/* --- tests -------------------------------------------------------------------------------------------------------- */

Test(hook_deliver, a_2xx_status_is_success_regardless_of_the_body)
{
    static const struct {
        const char *name, *answer, *more;
        bool hangs;
    } cases[] = {
        {"whole", "HTTP/1.1 204 No Content\r\n\r\n", NULL, false},
        {"body never ends", "HTTP/1.1 200 OK\r\n\r\n", "0123456789abcdef", false},
        {"body never comes", "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n", NULL, true},
        {"body is cut off", "HTTP/1.1 202 Accepted\r\nContent-Length: 5\r\n\r\nab", NULL, false},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct receiver receiver = {.answer = cases[i].answer, .more = cases[i].more, .hangs = cases[i].hangs};
        struct asker asker;
        deliver_to(&receiver, &asker, cases[i].hangs ? 500 : 60000);
        expect(asker.delivery.taken, "%s: %s", cases[i].name, asker.delivery.message);
        teardown(&receiver, &asker);
    }
}

/* Makes one delivery to `url`, where no server listens. Checks the number of connections to the proxy and the error
 * message. */
static void expect_way(struct receiver *proxy, const char *url, int connections, const char *words)
{
    struct asker asker;
    int before = proxy->connections;
    asker_start(&asker, url, 60000);
    deliver_request(&asker);
    expect_eq(proxy->connections - before, connections, "%s", url);
    expect_not_null(strstr(asker.delivery.message, words), "%s: %s", url, asker.delivery.message);
    asker_stop(&asker);
}

Test(hook_deliver, a_proxy_receives_only_the_destination)
{
    struct receiver proxy = {.answer = "HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n"};
    char url[64];
    receiver_start(&proxy);
    (void)snprintf(url, sizeof url, "http://127.0.0.1:%u", proxy.port);
    expect(setenv("HTTPS_PROXY", url, 1) == 0 && setenv("http_proxy", url, 1) == 0 &&
           setenv("NO_PROXY", "10.0.0.0/8,chat.example", 1) == 0);
    release_names();
    expect_way(&proxy, "https://hooks.example/x", 1, "the proxy (HTTPS_PROXY) returned HTTP 403");
    expect(strstr(proxy.request, "CONNECT hooks.example:443 ") == proxy.request, "%s", proxy.request);
    expect_null(strstr(proxy.request, "X-One"));
    expect_way(&proxy, "https://chat.example/x", 0, "resolve");
    expect_way(&proxy, "http://127.0.0.1:1/x", 0, "connect");
    expect_way(&proxy, "https://127.0.0.1:1/x", 0, "connect");
    expect_way(&proxy, "https://[::1]:1/x", 0, "connect");
    receiver_stop(&proxy);
}

Test(hook_deliver, any_other_status_is_a_failure_with_a_reason)
{
    static const struct {
        const char *answer, *more, *words;
        bool hangs;
    } cases[] = {
        {"HTTP/1.1 302 Found\r\nLocation: http://127.0.0.1:1/\r\nContent-Length: 0\r\n\r\n", NULL, "302", false},
        {"HTTP/1.1 500 Oops\r\nContent-Length: 0\r\n\r\n", NULL, "500", false},
        {"", NULL, "", false},
        {"HTTP/1.1 2", NULL, "", false},
        {"no HTTP at all\r\n\r\n", NULL, "", false},
        {"HTTP/1.1 500 Oops\r\n", "X-Endless: 0123456789abcdef\r\n", "", false},
        {"HTTP/1.1 500 Oops\r\n\r\n", "0123456789abcdef", "", false},
        {"HTTP/1.1 100 Continue\r\n\r\n", "HTTP/1.1 100 Continue\r\n\r\n", "", false},
        {"", NULL, "", true},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct receiver receiver = {.answer = cases[i].answer, .more = cases[i].more, .hangs = cases[i].hangs};
        struct asker asker;
        deliver_to(&receiver, &asker, cases[i].hangs ? 500 : 60000);
        expect_not(asker.delivery.taken, "case %zu", i);
        expect_neq(asker.delivery.message[0], '\0', "case %zu", i);
        expect_not_null(strstr(asker.delivery.message, cases[i].words), "case %zu: %s", i, asker.delivery.message);
        teardown(&receiver, &asker);
    }
}

Test(hook_deliver, a_receiver_may_request_a_delay)
{
#define BUSY(header) "HTTP/1.1 429 Too Many Requests\r\nContent-Length: 0\r\n" header "\r\n"
    static const struct {
        const char *answer;
        int64_t least_ms, most_ms;
    } cases[] = {
        {BUSY(""), 0, 0},
        {BUSY("Retry-After: 30\r\n"), 30000, 30000},
        {BUSY("Retry-After: Fri, 31 Dec 9999 23:59:59 GMT\r\n"), 3600000, INT64_MAX},
        {BUSY("Retry-After: Sat, 01 Jan 2000 00:00:00 GMT\r\n"), 0, 0},
        {BUSY("Retry-After: soon\r\n"), 0, 0},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct receiver receiver = {.answer = cases[i].answer};
        struct asker asker;
        deliver_to(&receiver, &asker, 60000);
        expect_not(asker.delivery.taken);
        expect(asker.delivery.retry_after_ms >= cases[i].least_ms && asker.delivery.retry_after_ms <= cases[i].most_ms,
               "case %zu", i);
        teardown(&receiver, &asker);
    }
}

Test(hook_deliver, posts_the_given_request_unchanged)
{
    struct receiver receiver = {.answer = "HTTP/1.1 204 No Content\r\n\r\n"};
    struct asker asker;
    deliver_to(&receiver, &asker, 60000);
    expect_eq(strncmp(receiver.request, "POST /hook HTTP/1.1\r\n", 21), 0);
    expect_not_null(strstr(receiver.request, "\r\nX-One: 1\r\n"));
    expect_not_null(strstr(receiver.request, "\r\nContent-Length: 8\r\n"));
    expect_null(strstr(receiver.request, "Expect:"));
    expect_null(strstr(receiver.request, "x-www-form-urlencoded"));
    teardown(&receiver, &asker);
}

Test(hook_deliver, a_hung_receiver_does_not_delay_shutdown)
{
    struct receiver receiver = {.answer = "", .hangs = true};
    struct asker asker;
    char url[64];
    receiver_start(&receiver);
    (void)snprintf(url, sizeof url, "http://127.0.0.1:%u/hook", receiver.port);
    asker_start(&asker, url, 60000);
    hook_deliver(asker.thread, &asker.delivery);
    WAIT_UNTIL(receiver.connections > 0);
    int64_t begin_ms = clock_boot_ms();
    asker_stop(&asker);
    expect_lt(clock_boot_ms() - begin_ms, 30000, "half of its timeout");
    expect(asker.answered, "its mail has come");
    expect_not(asker.delivery.taken);
    receiver_stop(&receiver);
}

/* The name server responds only after hook_thread_stop has returned, so the test hangs if that function waits for the
 * lookup. */
Test(hook_deliver, a_silent_name_server_does_not_delay_shutdown, .timeout = 120)
{
    struct asker asker;
    asker_start(&asker, "http://receiver.example.org/hook", 60000);
    hook_deliver(asker.thread, &asker.delivery);
    wait_asked();
    asker_stop(&asker);
    expect_not(asker.delivery.taken);
    release_names();
    (void)usleep(200000); /* Lets libcurl's thread finish. */
}
