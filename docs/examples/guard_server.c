/* A server that embeds the guard. A client sends the token of a grant to read web/feed, followed by a newline. It
 * then receives an endless feed, until the grant expires or is revoked.
 *
 *   cc guard_server.c $(pkg-config --cflags --libs lapse libcrypto) -pthread -o guard_server
 *   LAPSE_ENDPOINTS=... LAPSE_CERTIFICATE=... LAPSE_KEY=... LAPSE_CA_FILE=... ./guard_server PORT
 */
#include <arpa/inet.h>
#include <err.h>
#include <errno.h>
#include <lapse_guard.h>
#include <netinet/in.h>
#include <openssl/sha.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define TOKEN_LENGTH 47

static struct lapse_guard *guard;

/* Runs on the guard's thread and must not block, so it only wakes the client's thread. */
static void on_terminate_session(void *arg, struct lapse_guard_session *session,
                                 const struct lapse_guard_termination *termination)
{
    (void)arg, (void)termination;
    shutdown(*(int *)lapse_guard_session_data(session), SHUT_RDWR);
}

/* Returns NULL if access is denied. */
static struct lapse_guard_session *begin_session(int *client)
{
    unsigned char line[TOKEN_LENGTH + 1], hash[SHA256_DIGEST_LENGTH];
    if (recv(*client, line, sizeof line, MSG_WAITALL) != sizeof line)
        return NULL;
    SHA256(line, TOKEN_LENGTH, hash);
    struct sockaddr_in peer;
    if (getpeername(*client, (struct sockaddr *)&peer, &(socklen_t){sizeof peer}) != 0)
        return NULL;
    char address[INET_ADDRSTRLEN];
    inet_ntop(AF_INET, &peer.sin_addr, address, sizeof address);
    const struct lapse_guard_session_options options = {
        .query = {.token_sha256 = {hash, sizeof hash}, .address = address, .resource = "web/feed", .action = "read"},
        .description = "feed",
        .data = client};
    struct lapse_guard_session *session = NULL;
    struct lapse_guard_decision decision;
    struct lapse_error error;
    if (!lapse_is_ok(lapse_guard_session_begin(guard, &options, &decision, &session, &error)))
        warnx("%s", error.message);
    return session;
}

static void *serve_client(void *arg)
{
    int client = (int)(intptr_t)arg;
    struct lapse_guard_session *session = begin_session(&client);
    while (session != NULL && lapse_guard_session_is_valid(session)) {
        if (send(client, "order 4711\n", 11, MSG_DONTWAIT | MSG_NOSIGNAL) < 0 && errno != EAGAIN)
            break;
        poll(&(struct pollfd){.fd = client, .events = POLLOUT}, 1, -1);
    }
    /* Reset the connection, which discards the kernel's send buffer. The descriptor must stay open until the session is
     * closed, because on_terminate_session may still use it. */
    connect(client, &(struct sockaddr){.sa_family = AF_UNSPEC}, sizeof(struct sockaddr));
    if (session != NULL)
        lapse_guard_session_close(session, NULL); /* A revocation waits for this call. */
    close(client);
    return NULL;
}

int main(int argc, char **argv)
{
    if (argc != 2)
        errx(64, "usage: guard_server PORT");
    const struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons((uint16_t)atoi(argv[1])), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    if (bind(listener, (const struct sockaddr *)&address, sizeof address) != 0 || listen(listener, SOMAXCONN) != 0)
        err(1, "cannot listen on port %s", argv[1]);

    const char *scope[] = {"web/feed"};
    const struct lapse_guard_options options = {.client = {.endpoints = getenv("LAPSE_ENDPOINTS"),
                                                           .certificate = getenv("LAPSE_CERTIFICATE"),
                                                           .key = getenv("LAPSE_KEY"),
                                                           .ca_file = getenv("LAPSE_CA_FILE")},
                                                .id = "feed",
                                                .scope = scope,
                                                .n_scope = 1,
                                                .lease_ms = 15000,
                                                .termination = LAPSE_TERMINATION_ALWAYS};
    const struct lapse_guard_callbacks callbacks = {.on_terminate_session = on_terminate_session};
    struct lapse_error error;
    if (!lapse_is_ok(lapse_guard_open(&options, &callbacks, NULL, &guard, &error)))
        errx(1, "%s", error.message);
    for (;;) {
        pthread_t thread;
        int client = accept(listener, NULL, NULL);
        if (client < 0 || pthread_create(&thread, NULL, serve_client, (void *)(intptr_t)client) != 0)
            errx(1, "cannot serve a client");
        pthread_detach(thread);
    }
}
