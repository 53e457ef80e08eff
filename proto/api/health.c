/* The state is one atomic variable. A thread that changes it wakes every loop through its uv_async_t. Each loop then
 * notifies its own Watch calls, so no thread accesses the calls of another.
 *
 *    health_set --> atomic, uv_async_send to all --> (each loop) on_changed
 */
#include "proto/api/health.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/queue.h>

#include "base/check.h"
#include "base/wire.h"
#include "proto/api/descriptors_index.h"

/* grpc.health.v1.HealthCheckResponse.ServingStatus */
enum serving_status { STATUS_SERVING = 1, STATUS_NOT_SERVING = 2, STATUS_SERVICE_UNKNOWN = 3 };
enum { REQUEST_SERVICE = 1, RESPONSE_STATUS = 1 };

struct watcher {
    LIST_ENTRY(watcher) entry; /* Not linked if the service is unknown. */
    struct grpc_call *call;
    enum serving_status sent_status; /* The last status that was sent. */
};

struct health {
    uv_async_t changed;
    LIST_HEAD(, watcher) watchers;
    LIST_ENTRY(health) entry; /* Entry in the process-wide list. */
};

static _Atomic bool serving_now;
static pthread_mutex_t list_lock = PTHREAD_MUTEX_INITIALIZER;
static LIST_HEAD(, health) list;

void health_set(bool serving)
{
    struct health *health;
    if (atomic_exchange(&serving_now, serving) == serving)
        return;
    CHECK(pthread_mutex_lock(&list_lock) == 0);
    LIST_FOREACH (health, &list, entry)
        CHECK(uv_async_send(&health->changed) == 0);
    CHECK(pthread_mutex_unlock(&list_lock) == 0);
}

bool health_is_serving(void)
{
    return atomic_load(&serving_now);
}

static enum serving_status current_status(void)
{
    return health_is_serving() ? STATUS_SERVING : STATUS_NOT_SERVING;
}

/* Reads the service's name from a request. Returns false if the message is malformed. */
static bool parse_request(struct slice request, struct slice *service)
{
    struct wire_reader reader = wire_reader(request);
    struct wire_field field;
    *service = slice_of(NULL, 0);
    while (wire_next(&reader, &field))
        if (field.number == REQUEST_SERVICE && field.type == WIRE_BYTES)
            *service = field.bytes;
    return !reader.failed;
}

static bool is_served(struct slice service)
{
    return service.len == 0 || descriptor_has_service(service);
}

static struct slice status_message(enum serving_status status, uint8_t out[2])
{
    out[0] = RESPONSE_STATUS << 3 | WIRE_VARINT;
    out[1] = (uint8_t)status;
    return slice_of(out, 2);
}

static void on_check(struct grpc_call *call, struct slice request)
{
    struct slice service;
    uint8_t message[2];
    if (!parse_request(request, &service))
        grpc_call_finish(call, LAPSE_INVALID_ARGUMENT, "the message is not a valid HealthCheckRequest");
    else if (!is_served(service))
        grpc_call_finish(call, LAPSE_NOT_FOUND,
                         "unknown service: this server does not provide a service with that name");
    else
        grpc_call_reply(call, status_message(current_status(), message));
}

/* Sends the status if it has changed. The send queue grows slowly, because changes are rare. A client that does not
 * read its stream needs only the latest status. */
static void send_status(struct watcher *watcher, enum serving_status status)
{
    uint8_t message[2];
    if (watcher->sent_status == status)
        return;
    watcher->sent_status = status;
    struct blob *blob = blob_new(status_message(status, message));
    if (!grpc_call_send(watcher->call, blob))
        grpc_call_finish(watcher->call, LAPSE_RESOURCE_EXHAUSTED,
                         "the client reads the stream too slowly; call Watch again");
    blob_unref(blob);
}

static void on_watch(struct grpc_call *call, struct slice request)
{
    struct health *health = grpc_call_method(call)->data;
    struct slice service;
    if (!parse_request(request, &service)) {
        grpc_call_finish(call, LAPSE_INVALID_ARGUMENT, "the message is not a valid HealthCheckRequest");
        return;
    }
    struct watcher *watcher = mem_calloc(1, sizeof *watcher);
    watcher->call = call;
    grpc_call_set_data(call, watcher);
    if (!is_served(service)) {
        /* Do not add the watcher to the list, because the status of an unknown service never changes. */
        send_status(watcher, STATUS_SERVICE_UNKNOWN);
        return;
    }
    LIST_INSERT_HEAD(&health->watchers, watcher, entry);
    send_status(watcher, current_status());
}

static void on_watch_close(struct grpc_call *call)
{
    struct watcher *watcher = grpc_call_data(call);
    if (watcher == NULL)
        return;
    if (watcher->sent_status != STATUS_SERVICE_UNKNOWN)
        LIST_REMOVE(watcher, entry);
    free(watcher);
}

static void on_changed(uv_async_t *changed)
{
    struct health *health = CONTAINER_OF(changed, struct health, changed);
    struct watcher *watcher;
    LIST_FOREACH (watcher, &health->watchers, entry)
        send_status(watcher, current_status());
}

struct health *health_new(uv_loop_t *loop)
{
    struct health *health = mem_calloc(1, sizeof *health);
    CHECK(uv_async_init(loop, &health->changed, on_changed) == 0);
    CHECK(pthread_mutex_lock(&list_lock) == 0);
    LIST_INSERT_HEAD(&list, health, entry);
    CHECK(pthread_mutex_unlock(&list_lock) == 0);
    return health;
}

void health_methods(struct health *health, struct grpc_method methods[HEALTH_METHODS])
{
    methods[0] = (struct grpc_method){.path = "/grpc.health.v1.Health/Check", .on_message = on_check, .data = health};
    methods[1] = (struct grpc_method){.path = "/grpc.health.v1.Health/Watch",
                                      .server_streams = true,
                                      .on_message = on_watch,
                                      .on_close = on_watch_close,
                                      .data = health};
}

static void on_async_closed(uv_handle_t *handle)
{
    free(CONTAINER_OF(handle, struct health, changed));
}

void health_free(struct health *health)
{
    if (health == NULL)
        return;
    CHECK(LIST_EMPTY(&health->watchers)); /* The loop's connections must be closed. */
    CHECK(pthread_mutex_lock(&list_lock) == 0);
    LIST_REMOVE(health, entry);
    CHECK(pthread_mutex_unlock(&list_lock) == 0);
    uv_close((uv_handle_t *)&health->changed, on_async_closed);
}
