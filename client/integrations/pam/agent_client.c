#include "client/integrations/pam/agent_client.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#include "client/limits.h"

#define RETRY_NS 10000000 /* Retry interval while the agent's listen queue is full. */

static int64_t now_ms(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static lapse_result connect_to(int fd, const struct pam_arguments *arguments, int64_t until_ms,
                               struct lapse_error *error)
{
    const struct timespec pause = {.tv_nsec = RETRY_NS};
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    if (strlen(arguments->socket) >= sizeof address.sun_path)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "socket=: the path is longer than %zu bytes",
                          sizeof address.sun_path - 1);
    memcpy(address.sun_path, arguments->socket, strlen(arguments->socket) + 1);
    while (connect(fd, (struct sockaddr *)&address, sizeof address) != 0) {
        if ((errno != EAGAIN && errno != EINTR) || now_ms() >= until_ms)
            return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot connect to the agent at %s: %s", arguments->socket,
                              strerror(errno));
        (void)nanosleep(&pause, NULL);
    }
    /* Root owns the socket's directory, but a caller could be redirected to another directory. Verify the peer as
     * well. */
    struct ucred peer;
    socklen_t len = sizeof peer;
    if (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &len) != 0 || peer.uid != 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE,
                          "the socket %s is not trusted, because the process that listens on it does not run as root",
                          arguments->socket);
    return lapse_ok();
}

static lapse_result send_request(int fd, const json_t *request, struct lapse_error *error)
{
    char *text = json_dumps(request, JSON_COMPACT);
    size_t len = text == NULL ? 0 : strlen(text);
    ssize_t sent = text == NULL ? -1 : send(fd, text, len, MSG_NOSIGNAL);
    free(text);
    if (sent != (ssize_t)len || len == 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot send the request to the agent");
    return lapse_ok();
}

/* A signal must neither shorten nor extend the timeout. */
static bool wait_readable(int fd, int64_t until_ms)
{
    struct pollfd poller = {.fd = fd, .events = POLLIN};
    for (;;) {
        int64_t left_ms = until_ms - now_ms();
        int n = poll(&poller, 1, left_ms > 0 ? (int)left_ms : 0);
        if (n > 0)
            return true;
        if (n == 0 || errno != EINTR)
            return false;
    }
}

static lapse_result receive_response(int fd, int64_t until_ms, json_t **response, struct lapse_error *error)
{
    char bytes[LIMIT_LOCAL_MESSAGE];
    ssize_t n = wait_readable(fd, until_ms) ? recv(fd, bytes, sizeof bytes, 0) : -1;
    json_t *object = n <= 0 ? NULL : json_loadb(bytes, (size_t)n, JSON_REJECT_DUPLICATES, NULL);
    if (!json_is_object(object)) {
        json_decref(object);
        return lapse_fail(error, LAPSE_UNAVAILABLE,
                          n < 0 ? "timed out waiting for the agent's response"
                                : "the agent closed the connection without a valid response");
    }
    const char *code = json_string_value(json_object_get(object, "error"));
    if (code != NULL) {
        const char *message = json_string_value(json_object_get(object, "message"));
        (void)lapse_fail(error, LAPSE_FAILED_PRECONDITION, "the agent rejected the request: %s: %s", code,
                         message == NULL ? "" : message);
        json_decref(object);
        return lapse_failed(LAPSE_FAILED_PRECONDITION);
    }
    *response = object;
    return lapse_ok();
}

lapse_result pam_send_request(const struct pam_arguments *arguments, const json_t *request, json_t **response,
                              struct lapse_error *error)
{
    int64_t until_ms = now_ms() + arguments->timeout_ms;
    int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot create a socket: %s", strerror(errno));
    lapse_result result = connect_to(fd, arguments, until_ms, error);
    if (lapse_is_ok(result))
        result = send_request(fd, request, error);
    if (lapse_is_ok(result))
        result = receive_response(fd, until_ms, response, error);
    (void)close(fd);
    return result;
}
