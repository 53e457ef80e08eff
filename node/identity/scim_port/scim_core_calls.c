/* A request's calls to the core. Okta does not retry a failed request, but waits a minute for its response, so calls
 * are retried here while there is no leader. */
#include <errno.h>
#include <semaphore.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/random.h"
#include "node/identity/scim_port/scim_port_internal.h"
#include "store/operations/command_validate.h"

#define CALL_MS 5000
#define RETRY_US (100 * 1000)

struct core_request {
    struct scim_exchange *exchange;
    scim_read_store_cb read_store;
    void *arg;
    const struct command *command; /* NULL for a read. */
    sem_t responded;
};

static void on_core_response(struct core_call *call)
{
    CHECK(sem_post(&((struct core_request *)call->owner)->responded) == 0);
}

/* Checks the token against the store, because the port's copy of the tokens may be stale. */
static void read_as_client(struct core_call *call, const struct store *store)
{
    const struct core_request *request = call->owner;
    const struct object *object = store_object(store, OBJECT_SCIM_CLIENT, slice_str(request->exchange->client_name));
    struct scim_client client;
    if (object != NULL && lapse_is_ok(scim_client_decode(object->value, true, &client, NULL)) &&
        scim_client_has_token(&client, slice_of(request->exchange->token, SHA256_BYTES), call->time_ms))
        request->read_store(store, &client, request->arg);
    else
        (void)lapse_fail(&call->error, LAPSE_UNAUTHENTICATED, "this token is no longer valid");
}

/* Makes one attempt. Returns whether a retry may succeed. */
static bool submit_once(struct core_request *request, struct lapse_error *error)
{
    struct scim_port *port = request->exchange->port;
    struct core_call *call = core_call_new(request->command == NULL ? CORE_READ_STORE : CORE_SYSTEM_WRITE, "", CALL_MS);
    call->owner = request;
    call->on_response = on_core_response;
    call->turn_owner = turns_owner(request->exchange->client_name);
    call->state.read_store = read_as_client;
    /* The reads continue without their client, because the request may turn out to disable a user. */
    if (request->command != NULL)
        call->write.http_connection = http1_limited_connection(request->exchange->connection);
    if (request->command != NULL && !lapse_is_ok(command_accept(request->command, &call->write.command, error))) {
        core_call_free(call);
        return false;
    }
    CHECK(pthread_mutex_lock(&port->lock) == 0);
    bool closed = port->closed, taken = !closed && core_submit(port->core, call);
    CHECK(pthread_mutex_unlock(&port->lock) == 0);
    while (taken && sem_wait(&request->responded) != 0)
        CHECK(errno == EINTR);
    if (!taken)
        (void)lapse_fail(&call->error, LAPSE_UNAVAILABLE, "this node is overloaded or stopping");
    *error = call->error;
    core_call_free(call);
    return !closed &&
           (error->code == LAPSE_UNAVAILABLE || error->code == LAPSE_UNKNOWN || error->code == LAPSE_DEADLINE_EXCEEDED);
}

static bool submit_with_retries(struct core_request *request)
{
    static const struct {
        enum lapse_code code;
        unsigned status;
        const char *type;
    } refusals[] = {{LAPSE_INVALID_ARGUMENT, 400, "invalidValue"},
                    {LAPSE_UNAUTHENTICATED, 401},
                    {LAPSE_NOT_FOUND, 404},
                    {LAPSE_ALREADY_EXISTS, 409, "uniqueness"},
                    {LAPSE_ABORTED, SCIM_CHANGED_MEANWHILE},
                    {LAPSE_RESOURCE_EXHAUSTED, 507}};
    struct scim_exchange *exchange = request->exchange;
    struct lapse_error error;
    CHECK(sem_init(&request->responded, 0, 0) == 0);
    while (submit_once(request, &error) && clock_boot_ms() < exchange->until_ms)
        (void)usleep(RETRY_US);
    CHECK(sem_destroy(&request->responded) == 0);
    for (size_t i = 0; i < ARRAY_LEN(refusals); i++)
        if (error.code == refusals[i].code)
            return scim_fail(&exchange->error, refusals[i].status, refusals[i].type, "%s", error.message);
    return error.code == LAPSE_OK || scim_fail(&exchange->error, 503, NULL, "%s", error.message);
}

bool scim_read_store(struct scim_exchange *exchange, scim_read_store_cb read_store, void *arg)
{
    return submit_with_retries(&(struct core_request){.exchange = exchange, .read_store = read_store, .arg = arg});
}

/* Sets a request key, so that the command takes effect only once, however often it is retried. */
bool scim_commit(struct scim_exchange *exchange, const struct command *command)
{
    struct command once = *command;
    random_bytes(once.key.bytes, sizeof once.key.bytes);
    return submit_with_retries(&(struct core_request){.exchange = exchange, .command = &once});
}
