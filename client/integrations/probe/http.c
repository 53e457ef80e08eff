/* Probes a web server through libcurl. The proxy forwards the agent's reason for a denial in X-Lapse-Reason, as in the
 * shipped examples. That header shows that Lapse denied the request.
 *
 * A response that has no Content-Length and does not complete promptly is a stream, and stays open for read_stream. */
#include <errno.h>
#include <stdlib.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/clock.h"
#include "client/integrations/probe/target.h"
#include "net/http_client.h"
#include "proto/grant/reasons.h"

#define RESPONSE_MAX (1024u * 1024)
/* Time from the start of a response until it counts as a stream. */
#define STREAM_AFTER_MS 250

struct probe_connection {
    const struct probe_target *target;
    const char *url;
    struct http_client http;
    CURLM *multi; /* Runs the requests of `http`, and keeps the connection between them. */
    struct curl_slist *headers, *addresses;
    bool is_transferring; /* `http` is in `multi`. */
    bool has_new_data;
    CURLcode code; /* The result of the last transfer. */
    struct buf page;
    char error[CURL_ERROR_SIZE];
};

/* A configured denial string is searched for in the body. The application's own responses also carry a reason, which is
 * "ALLOWS". */
static bool has_refused(const struct probe_connection *client, const struct buf *page, const char **reason)
{
    const char *words = client->target->refused;
    struct curl_header *header = NULL;
    if (*words != '\0')
        return page->len > 0 && memmem(page->data, page->len, words, strlen(words)) != NULL;
    if (curl_easy_header(client->http.curl, "X-Lapse-Reason", 0, CURLH_HEADER, -1, &header) == CURLHE_OK)
        *reason = header->value;
    return **reason != '\0' && strcmp(*reason, "ALLOWS") != 0;
}

static enum probe_outcome classify_response(const struct probe_connection *client, long status, const struct buf *page,
                                            const char **reason)
{
    if (status == (long)client->target->status)
        return PROBE_ALLOWED;
    return (status == 401 || status == 403) && has_refused(client, page, reason) ? PROBE_DENIED : PROBE_UNKNOWN;
}

/* Returns true if a request without a response was refused by the host, or by a server that requires another client
 * certificate. */
static bool is_connection_rejected(const struct probe_connection *client, CURLcode code)
{
    static const char *const alerts[] = {"alert certificate required", "alert unknown ca", NULL};
    long cause = 0;
    (void)curl_easy_getinfo(client->http.curl, CURLINFO_OS_ERRNO, &cause);
    return code == CURLE_COULDNT_CONNECT ? cause == ECONNREFUSED : probe_contains_any(slice_str(client->error), alerts);
}

/* Returns the status of the response, or 0 if it has not arrived. */
static long get_status(const struct probe_connection *client)
{
    long status = 0;
    (void)curl_easy_getinfo(client->http.curl, CURLINFO_RESPONSE_CODE, &status);
    return status;
}

/* Returns true if the request was admitted, and the response has begun without announcing its length. */
static bool may_be_stream(const struct probe_connection *client)
{
    curl_off_t length = 0;
    (void)curl_easy_getinfo(client->http.curl, CURLINFO_CONTENT_LENGTH_DOWNLOAD_T, &length);
    return get_status(client) == (long)client->target->status && length < 0;
}

/* Discards the body of a stream. Stores any other body, and aborts the transfer if that exceeds RESPONSE_MAX. */
static size_t on_body(char *data, size_t size, size_t n, void *arg)
{
    struct probe_connection *client = arg;
    client->has_new_data = true;
    return may_be_stream(client) || lapse_is_ok(buf_append(&client->page, data, size * n)) ? size * n : 0;
}

static void stop_transfer(struct probe_connection *client, CURLcode code)
{
    if (client->is_transferring)
        (void)curl_multi_remove_handle(client->multi, client->http.curl);
    client->is_transferring = false;
    client->code = code;
}

/* Sends and receives without blocking. */
static void continue_transfer(struct probe_connection *client)
{
    int n;
    if (curl_multi_perform(client->multi, &n) != CURLM_OK)
        stop_transfer(client, CURLE_RECV_ERROR);
    const CURLMsg *done = curl_multi_info_read(client->multi, &n);
    if (done != NULL)
        stop_transfer(client, done->data.result);
}

/* Starts a request, and closes the previous response if that is still open. Returns false if the host is unknown. */
static bool start_transfer(struct probe_connection *client)
{
    /* The request has no timeout, because a stream must stay open. await_response enforces the target's timeout. */
    const struct http_request request = {.url = client->url, .headers = client->headers};
    stop_transfer(client, CURLE_COULDNT_RESOLVE_HOST);
    buf_free(&client->page);
    buf_init(&client->page, RESPONSE_MAX);
    curl_slist_free_all(client->addresses);
    const CURLcode code = http_resolve_url(client->url, client->target->timeout_ms, &client->addresses);
    (void)curl_easy_setopt(client->http.curl, CURLOPT_RESOLVE, client->addresses);
    if (code != CURLE_OK)
        return false;
    http_client_prepare(&client->http, &request);
    CHECK(curl_multi_add_handle(client->multi, client->http.curl) == CURLM_OK);
    return client->is_transferring = true;
}

/* Waits until the response is complete, turns out to be a stream, or times out. Only a stream remains open. */
static void await_response(struct probe_connection *client, int64_t until_ms)
{
    for (;;) {
        continue_transfer(client);
        const int64_t now_ms = clock_boot_ms();
        if (may_be_stream(client))
            until_ms = MIN(until_ms, now_ms + STREAM_AFTER_MS);
        if (!client->is_transferring || now_ms >= until_ms)
            break;
        (void)curl_multi_poll(client->multi, NULL, 0, (int)(until_ms - now_ms), NULL);
    }
    if (client->is_transferring && !may_be_stream(client))
        stop_transfer(client, CURLE_OPERATION_TIMEDOUT);
}

static void send_request(struct probe_connection *client, struct probe_response *response)
{
    long status = 0;
    const char *reason = "";
    const int64_t until_ms = clock_boot_ms() + client->target->timeout_ms;
    if (start_transfer(client)) {
        await_response(client, until_ms);
        status = get_status(client);
    }
    if (status == 0) {
        probe_response(response, PROBE_UNKNOWN, "%s", http_client_fault(&client->http, client->code));
        response->is_rejected = is_connection_rejected(client, client->code);
    } else {
        enum probe_outcome outcome = classify_response(client, status, &client->page, &reason);
        const char *text = reason_text(reason);
        probe_response(response, outcome, "HTTP %ld%s%s%s%s", status, *reason == '\0' ? "" : ", ", reason,
                       text == reason ? "" : ": ", text == reason ? "" : text);
        response->is_rejected = status == 401 || status == 403;
    }
}

static enum probe_stream read_stream(struct probe_connection *client)
{
    client->has_new_data = false;
    continue_transfer(client);
    if (!client->is_transferring)
        return PROBE_STREAM_CLOSED;
    return client->has_new_data ? PROBE_STREAM_RECEIVING : PROBE_STREAM_IDLE;
}

static void close_connection(struct probe_connection *client)
{
    if (client == NULL)
        return;
    stop_transfer(client, CURLE_OK);
    http_client_close(&client->http);
    (void)curl_multi_cleanup(client->multi);
    curl_slist_free_all(client->headers);
    curl_slist_free_all(client->addresses);
    buf_free(&client->page);
    free(client);
}

static struct probe_connection *attempt_access(const struct probe_target *target, const char *address,
                                               const struct probe_identity *identity, struct probe_response *response)
{
    struct probe_connection *client = mem_calloc(1, sizeof *client);
    client->target = target;
    client->url = address;
    http_client_open(&client->http, target->ca_file, RESPONSE_MAX, false);
    (void)curl_easy_setopt(client->http.curl, CURLOPT_ERRORBUFFER, client->error);
    (void)curl_easy_setopt(client->http.curl, CURLOPT_WRITEFUNCTION, on_body);
    (void)curl_easy_setopt(client->http.curl, CURLOPT_WRITEDATA, client);
    client->multi = curl_multi_init();
    CHECK(client->multi != NULL);
    for (uint32_t i = 0; i < target->n_headers; i++)
        client->headers = curl_slist_append(client->headers, target->headers[i]);
    if (target->bound) {
        (void)curl_easy_setopt(client->http.curl, CURLOPT_SSLCERT, identity->certificate);
        (void)curl_easy_setopt(client->http.curl, CURLOPT_SSLKEY, identity->key);
    }
    send_request(client, response);
    if (response->outcome == PROBE_ALLOWED)
        return client;
    close_connection(client);
    return NULL;
}

const struct probe_driver probe_driver_http = {
    .attempt = attempt_access, .request = send_request, .close = close_connection, .read_stream = read_stream};
