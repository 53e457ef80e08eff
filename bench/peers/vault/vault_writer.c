/* Vault's requests and responses, and a writer that sends each call over a new connection. */
#include "bench/peers/vault/vault.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/queue.h>

#include "bench/peers/peer_query.h"
#include "net/tcp_stream.h"

struct call {
    LIST_ENTRY(call) entry;
    struct system_writer *writer;
    struct stream *stream;
    char *lease; /* Receives the new lease's ID; NULL for a revocation. */
    system_done done;
    void *arg;
    bool is_redirected;
    size_t received;
    char request[VAULT_REQUEST_SIZE], response[VAULT_RESPONSE_SIZE];
};

struct system_writer {
    struct vault *vault;
    struct bench_loop *loop;
    const char *address;
    LIST_HEAD(, call) calls;
    struct bench_gate *closing; /* Counts the remaining calls while the writer closes; otherwise NULL. */
};

/* --- messages ----------------------------------------------------------------------------------------------------- */

void vault_format_request(const struct vault *vault, const char *path, const char *json, char out[VAULT_REQUEST_SIZE])
{
    int n = snprintf(out, VAULT_REQUEST_SIZE,
                     "%s /v1/%s HTTP/1.0\r\nHost: localhost\r\nX-Vault-No-Request-Forwarding: true\r\n"
                     "X-Vault-Token: %s\r\nContent-Length: %zu\r\n\r\n%s",
                     json == NULL ? "GET" : "POST", path, vault->token, json == NULL ? 0 : strlen(json),
                     json == NULL ? "" : json);
    CHECK(n > 0 && n < VAULT_REQUEST_SIZE);
}

void vault_format_revocation(const struct vault *vault, const char *lease, char out[VAULT_REQUEST_SIZE])
{
    char json[2 * VAULT_VALUE_SIZE];
    CHECK(lease[0] != '\0');
    snprintf(json, sizeof json, "{\"lease_id\":\"%s\",\"sync\":true}", lease);
    vault_format_request(vault, "sys/leases/revoke", json, out);
}

int vault_status(const char *response)
{
    const char *space = strchr(response, ' ');
    return strncmp(response, "HTTP/", 5) == 0 && space != NULL ? (int)strtol(space, NULL, 10) : 0;
}

lapse_result vault_check_response(const char *response, struct lapse_error *error)
{
    int status = vault_status(response);
    const char *body = strstr(response, "\r\n\r\n");
    if (status / 100 == 2)
        return lapse_ok();
    /* A node that is losing or gaining leadership reports some internal failures as 400. */
    bool is_permanent = status == 403 || status == 404 || status == 405;
    return lapse_fail(error, is_permanent ? LAPSE_INTERNAL : LAPSE_UNAVAILABLE, "vault returned status %d: %.200s",
                      status, body == NULL ? "" : body + 4);
}

/* --- calls -------------------------------------------------------------------------------------------------------- */

static void on_open(struct stream *stream, const struct stream_peer *peer)
{
    struct call *call = stream->owner;
    (void)peer;
    if (!lapse_is_ok(stream_write(stream, slice_str(call->request))))
        stream_close(stream, &(struct lapse_error){LAPSE_UNAVAILABLE, "cannot send the request"});
}

static void on_data(struct stream *stream, struct slice bytes)
{
    struct call *call = stream->owner;
    size_t capacity = sizeof call->response - 1 - call->received, n = bytes.len < capacity ? bytes.len : capacity;
    memcpy(call->response + call->received, bytes.data, n);
    call->received += n;
}

static void call_connect(struct call *call, const char *address);

/* Returns the address of the node to which a standby has redirected the call, or NULL. */
static const char *find_redirect(const struct call *call)
{
    const struct peer *peer = &call->writer->vault->peer;
    char location[PEER_ADDRESS_SIZE + 32];
    for (uint32_t i = 0; i < peer->system.n_nodes && vault_status(call->response) == 307; i++) {
        snprintf(location, sizeof location, "Location: http://%s/", peer->address[i]);
        if (strstr(call->response, location) != NULL)
            return peer->address[i];
    }
    return NULL;
}

static void on_close(struct stream *stream, const struct lapse_error *why)
{
    struct call *call = stream->owner;
    struct bench_gate *closing = call->writer->closing;
    const char *redirect = closing != NULL || call->is_redirected ? NULL : find_redirect(call);
    struct lapse_error error;
    if (redirect != NULL) {
        call->is_redirected = true;
        call_connect(call, redirect);
        return;
    }
    lapse_result result = closing != NULL       ? lapse_fail(&error, LAPSE_CANCELLED, "the writer was closed")
                          : call->received == 0 ? lapse_fail(&error, LAPSE_UNAVAILABLE, "vault: %s", why->message)
                                                : vault_check_response(call->response, &error);
    if (lapse_is_ok(result) && call->lease != NULL &&
        !peer_json_text(call->response, "lease_id", call->lease, VAULT_VALUE_SIZE))
        result = lapse_fail(&error, LAPSE_INTERNAL, "vault returned credentials without a lease");
    LIST_REMOVE(call, entry);
    call->done(call->arg, lapse_is_ok(result) ? NULL : &error);
    free(call);
    if (closing != NULL)
        bench_gate_step(closing);
}

static void call_connect(struct call *call, const char *address)
{
    static const struct stream_handler handler = {.on_open = on_open, .on_data = on_data, .on_close = on_close};
    const struct tcp_options options = {.send_max = VAULT_REQUEST_SIZE};
    struct lapse_error error;
    memset(call->response, 0, call->received);
    call->received = 0;
    lapse_result result =
        tcp_connect(bench_loop_uv(call->writer->loop), address, &options, handler, call, &call->stream, &error);
    CHECK(lapse_is_ok(result)); /* Connecting fails immediately only for a malformed address. */
}

/* The caller fills in the request before it returns to the loop. */
static struct call *call_start(struct system_writer *writer, system_done done, void *arg)
{
    struct call *call = mem_calloc(1, sizeof *call);
    call->writer = writer;
    call->done = done;
    call->arg = arg;
    LIST_INSERT_HEAD(&writer->calls, call, entry);
    call_connect(call, writer->address);
    return call;
}

void vault_item_make(struct system_writer *writer, uint32_t item, int64_t ttl_ms, system_done done, void *arg)
{
    CHECK(ttl_ms == 0);
    struct call *call = call_start(writer, done, arg);
    call->lease = writer->vault->leases[item];
    vault_format_request(writer->vault, VAULT_CREDENTIALS_PATH, NULL, call->request);
}

void vault_item_end(struct system_writer *writer, uint32_t item, system_done done, void *arg)
{
    vault_format_revocation(writer->vault, writer->vault->leases[item], call_start(writer, done, arg)->request);
}

/* --- opening and closing ------------------------------------------------------------------------------------------ */

lapse_result vault_writer_open(struct system *system, struct bench_loop *loop, uint32_t node,
                               struct system_writer **writer, struct lapse_error *error)
{
    (void)error;
    *writer = mem_alloc(sizeof **writer);
    **writer =
        (struct system_writer){.vault = vault_of(system), .loop = loop, .address = peer_of(system)->address[node - 1]};
    return lapse_ok();
}

static void cancel_calls(void *arg)
{
    struct system_writer *writer = arg;
    struct call *call;
    writer->closing = bench_gate_new();
    LIST_FOREACH (call, &writer->calls, entry) {
        bench_gate_expect(writer->closing, 1);
        stream_close(call->stream, &(struct lapse_error){LAPSE_CANCELLED, "the writer was closed"});
    }
}

void vault_writer_close(struct system_writer *writer)
{
    if (writer == NULL)
        return;
    bench_loop_call(writer->loop, cancel_calls, writer);
    while (!bench_gate_wait(writer->closing, 1000))
        uv_sleep(1);
    bench_gate_free(writer->closing);
    free(writer);
}
