#include "bench/lapse/subscriber.h"

#include <jansson.h>
#include <netinet/tcp.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

#include "base/check.h"
#include "bench/lapse/cluster.h"

/* Timeout of each read from the agent. */
#define TIMEOUT_S 60
/* Size of the largest event, header or response. */
#define TEXT_SIZE 16384
#define DATA_PREFIX "data: "
#define LENGTH_PREFIX "Content-Length:"

struct subscriber {
    uint16_t port;
    void (*on_terminate)(void *connection);
    char *run_id;
    uv_thread_t thread;
    FILE *stream, *reports; /* These belong to `thread`. */
    uv_mutex_t checks_lock;
    FILE *checks;
    _Atomic unsigned long n_requests;
    uv_mutex_t table_lock;
    void **connections; /* A connection's name is its index. The entry of a closed connection is NULL. */
    size_t n_connections, capacity;
};

/* --- HTTP --------------------------------------------------------------------------------------------------------- */

/* Returns a connection for buffered reading, or NULL. */
static FILE *connect_to_agent(uint16_t port)
{
    const struct sockaddr_in address = {AF_INET, htons(port), {htonl(INADDR_LOOPBACK)}};
    const struct timeval timeout = {.tv_sec = TIMEOUT_S};
    const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), on = 1;
    if (fd < 0)
        return NULL;
    CHECK(setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) == 0);
    CHECK(setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout) == 0);
    FILE *http = connect(fd, (const struct sockaddr *)&address, sizeof address) == 0 ? fdopen(fd, "r") : NULL;
    if (http == NULL)
        close(fd);
    return http;
}

static void disconnect_from_agent(FILE **http)
{
    if (*http != NULL)
        fclose(*http);
    *http = NULL;
}

/* Sends a request, and reads the response's header. Returns whether the status is 200, and sets the body's length if
 * the header has one. */
static bool send_request(FILE *http, const char *request, size_t *length)
{
    char line[TEXT_SIZE];
    int status = 0;
    if (http == NULL || send(fileno(http), request, strlen(request), MSG_NOSIGNAL) != (ssize_t)strlen(request) ||
        fscanf(http, "HTTP/1.%*d %d", &status) != 1)
        return false;
    while (fgets(line, sizeof line, http) != NULL) {
        if (strcmp(line, "\r\n") == 0)
            return status == 200;
        if (strncasecmp(line, LENGTH_PREFIX, strlen(LENGTH_PREFIX)) == 0)
            *length = strtoul(line + strlen(LENGTH_PREFIX), NULL, 10);
    }
    return false;
}

/* Returns a new connection at the start of the response's body, or NULL. HTTP/1.0 avoids the chunked encoding. */
static FILE *get_path(uint16_t port, const char *path)
{
    char request[256];
    size_t length;
    FILE *http = connect_to_agent(port);
    snprintf(request, sizeof request, "GET %s HTTP/1.0\r\nHost: localhost\r\n\r\n", path);
    if (!send_request(http, request, &length))
        disconnect_from_agent(&http);
    return http;
}

/* Posts `body` with the run's ID, and releases it. Returns the response, or NULL. The second attempt replaces a
 * connection that the agent has closed as idle. */
static json_t *post_json(const struct subscriber *subscriber, FILE **http, const char *path, json_t *body)
{
    char response[TEXT_SIZE], *request;
    size_t length = 0;
    json_t *result = NULL;
    CHECK(json_object_set_new(body, "program", json_string(subscriber->run_id)) == 0);
    char *text = json_dumps(body, JSON_COMPACT);
    CHECK(text != NULL);
    const int len = asprintf(&request,
                             "POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"
                             "Content-Length: %zu\r\n\r\n%s",
                             path, strlen(text), text);
    CHECK(len > 0);
    for (int attempt = 0; attempt < 2 && result == NULL; attempt++) {
        if (*http == NULL)
            *http = connect_to_agent(subscriber->port);
        if (send_request(*http, request, &length) && length <= sizeof response &&
            fread(response, length, 1, *http) == 1)
            result = json_loadb(response, length, 0, NULL);
        else
            disconnect_from_agent(http);
    }
    free(request);
    free(text);
    json_decref(body);
    return result;
}

/* --- The stream --------------------------------------------------------------------------------------------------- */

/* Returns the data of the next event, or NULL at the end of the stream. */
static json_t *read_event(FILE *stream)
{
    char line[TEXT_SIZE];
    while (stream != NULL && fgets(line, sizeof line, stream) != NULL)
        if (strncmp(line, DATA_PREFIX, strlen(DATA_PREFIX)) == 0)
            return json_loads(line + strlen(DATA_PREFIX), 0, NULL);
    return NULL;
}

/* Terminates the connection at `index`, unless it is closed. Returns false if the table has no such index. */
static bool terminate_connection(struct subscriber *subscriber, size_t index)
{
    uv_mutex_lock(&subscriber->table_lock);
    const bool exists = index < subscriber->n_connections;
    if (exists && subscriber->connections[index] != NULL) {
        subscriber->on_terminate(subscriber->connections[index]);
        subscriber->connections[index] = NULL;
    }
    uv_mutex_unlock(&subscriber->table_lock);
    return exists;
}

static void run_stream(void *arg)
{
    struct subscriber *subscriber = arg;
    for (json_t *event; (event = read_event(subscriber->stream)) != NULL; json_decref(event)) {
        json_t *names = json_object_get(event, "connections"), *name;
        size_t i, index;
        json_array_foreach (names, i, name)
            if (json_is_string(name) && sscanf(json_string_value(name), "%zu", &index) == 1)
                terminate_connection(subscriber, index);
        if (json_array_size(names) > 0)
            json_decref(
                post_json(subscriber, &subscriber->reports, "/v1/connections", json_pack("{s:O}", "ended", names)));
    }
    disconnect_from_agent(&subscriber->stream);
    disconnect_from_agent(&subscriber->reports);
    for (size_t index = 0; terminate_connection(subscriber, index);)
        index++;
}

struct subscriber *subscriber_open(uint16_t port, void (*on_terminate)(void *connection))
{
    FILE *readiness = get_path(port, "/readyz");
    if (readiness == NULL)
        return NULL;
    disconnect_from_agent(&readiness);
    FILE *stream = get_path(port, "/v1/connections?version=2&program=lapse-bench");
    json_t *event = read_event(stream);
    const char *run_id = json_string_value(json_object_get(event, "program"));
    struct subscriber *subscriber = NULL;
    if (run_id != NULL) {
        subscriber = mem_alloc(sizeof *subscriber);
        *subscriber = (struct subscriber){
            .port = port, .on_terminate = on_terminate, .run_id = mem_strdup(run_id), .stream = stream};
        CHECK(uv_mutex_init(&subscriber->checks_lock) == 0 && uv_mutex_init(&subscriber->table_lock) == 0);
        CHECK(uv_thread_create(&subscriber->thread, run_stream, subscriber) == 0);
    } else {
        disconnect_from_agent(&stream);
    }
    json_decref(event);
    return subscriber;
}

void subscriber_free(struct subscriber *subscriber)
{
    if (subscriber == NULL)
        return;
    CHECK(uv_thread_join(&subscriber->thread) == 0);
    disconnect_from_agent(&subscriber->checks);
    uv_mutex_destroy(&subscriber->checks_lock);
    uv_mutex_destroy(&subscriber->table_lock);
    free(subscriber->connections);
    free(subscriber->run_id);
    free(subscriber);
}

/* --- Checks ------------------------------------------------------------------------------------------------------- */

/* Like post_json, on the connection that the checking threads share. */
static json_t *post_shared(struct subscriber *subscriber, const char *path, json_t *body)
{
    uv_mutex_lock(&subscriber->checks_lock);
    json_t *response = post_json(subscriber, &subscriber->checks, path, body);
    uv_mutex_unlock(&subscriber->checks_lock);
    return response;
}

static bool check_connection(struct subscriber *subscriber, const struct lapse_guard_query *query, const char *name)
{
    json_t *response = post_shared(subscriber, "/v1/check",
                                   json_pack("{s:s,s:s,s:s,s:s}", "connection", name, "subject", query->subject,
                                             "resource", query->resource, "action", query->action));
    const bool is_allowed = json_is_true(json_object_get(response, "permit"));
    json_decref(response);
    return is_allowed;
}

bool subscriber_admit(struct subscriber *subscriber, const struct lapse_guard_query *query, void *connection)
{
    char name[CLUSTER_TEXT_SIZE];
    uv_mutex_lock(&subscriber->table_lock);
    ARRAY_GROW(subscriber->connections, subscriber->n_connections, subscriber->capacity);
    const size_t index = subscriber->n_connections++;
    subscriber->connections[index] = connection;
    uv_mutex_unlock(&subscriber->table_lock);
    snprintf(name, sizeof name, "%zu", index);
    if (check_connection(subscriber, query, name))
        return true;
    uv_mutex_lock(&subscriber->table_lock);
    subscriber->connections[index] = NULL;
    uv_mutex_unlock(&subscriber->table_lock);
    return false;
}

bool subscriber_check(struct subscriber *subscriber, const struct lapse_guard_query *query)
{
    char name[CLUSTER_TEXT_SIZE];
    snprintf(name, sizeof name, "request-%lu", subscriber->n_requests++);
    if (!check_connection(subscriber, query, name))
        return false;
    json_decref(post_shared(subscriber, "/v1/connections", json_pack("{s:s}", "ended", name)));
    return true;
}

bool subscriber_has_revision(struct subscriber *subscriber, uint64_t revision)
{
    /* This subject has no grant, but a denial also reports the cache's revision. */
    json_t *response = post_shared(subscriber, "/v1/check",
                                   json_pack("{s:s,s:s,s:s,s:s,s:I}", "connection", "revision", "subject",
                                             "user:lapse-bench", "resource", CLUSTER_QUIET_RESOURCE, "action",
                                             CLUSTER_ACTION, "revision", (json_int_t)revision));
    const bool has_revision = json_integer_value(json_object_get(response, "revision")) >= (json_int_t)revision;
    json_decref(response);
    return has_revision;
}
