/* Probes a web server through libcurl. The proxy forwards the agent's reason for a denial in X-Lapse-Reason, as in the
 * shipped examples. That header shows that Lapse denied the request. */
#include <errno.h>
#include <stdlib.h>

#include "client/integrations/probe/target.h"
#include "net/http_client.h"
#include "proto/grant/reasons.h"

#define RESPONSE_MAX (1024u * 1024)

struct probe_connection {
    const struct probe_target *target;
    const char *url;
    struct http_client http;
    struct curl_slist *headers;
    char error[CURL_ERROR_SIZE];
};

static void close_connection(struct probe_connection *client)
{
    if (client == NULL)
        return;
    http_client_close(&client->http);
    curl_slist_free_all(client->headers);
    free(client);
}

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

static void send_request(struct probe_connection *client, struct probe_response *response)
{
    long status = 0;
    const char *reason = "";
    struct buf page;
    buf_init(&page, RESPONSE_MAX);
    const struct http_request request = {
        .url = client->url, .headers = client->headers, .timeout_ms = client->target->timeout_ms, .response = &page};
    CURLcode code = http_client_send(&client->http, &request, &status);
    if (status == 0) {
        probe_response(response, PROBE_UNKNOWN, "%s", http_client_fault(&client->http, code));
        response->is_rejected = is_connection_rejected(client, code);
    } else {
        enum probe_outcome outcome = classify_response(client, status, &page, &reason);
        const char *text = reason_text(reason);
        probe_response(response, outcome, "HTTP %ld%s%s%s%s", status, *reason == '\0' ? "" : ", ", reason,
                       text == reason ? "" : ": ", text == reason ? "" : text);
        response->is_rejected = status == 401 || status == 403;
    }
    buf_free(&page);
}

static struct probe_connection *attempt_access(const struct probe_target *target, const char *address,
                                               const struct probe_identity *identity, struct probe_response *response)
{
    struct probe_connection *client = mem_calloc(1, sizeof *client);
    client->target = target;
    client->url = address;
    http_client_open(&client->http, target->ca_file, RESPONSE_MAX, false);
    (void)curl_easy_setopt(client->http.curl, CURLOPT_ERRORBUFFER, client->error);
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
    .attempt = attempt_access, .request = send_request, .close = close_connection};
