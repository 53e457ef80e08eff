/* Probes a web server through libcurl. The proxy forwards the agent's reason for a denial in X-Lapse-Reason, as in the
 * shipped examples. That header shows that Lapse denied the request. */
#include <errno.h>
#include <stdlib.h>

#include "client/enforce/probe/target.h"
#include "net/http_client.h"
#include "proto/grant/reasons.h"

#define ANSWER_MAX (1024u * 1024)

struct visit {
    const struct probe_target *target;
    const char *url;
    struct http_client client;
    struct curl_slist *headers;
    char error[CURL_ERROR_SIZE];
};

static void close_connection(struct visit *visit)
{
    if (visit == NULL)
        return;
    http_client_close(&visit->client);
    curl_slist_free_all(visit->headers);
    free(visit);
}

/* A configured denial string is searched for in the body. The application's own responses also carry a reason, which is
 * "ALLOWS". */
static bool has_refused(const struct visit *visit, const struct buf *page, const char **reason)
{
    const char *words = visit->target->refused;
    struct curl_header *header = NULL;
    if (*words != '\0')
        return page->len > 0 && memmem(page->data, page->len, words, strlen(words)) != NULL;
    if (curl_easy_header(visit->client.curl, "X-Lapse-Reason", 0, CURLH_HEADER, -1, &header) == CURLHE_OK)
        *reason = header->value;
    return **reason != '\0' && strcmp(*reason, "ALLOWS") != 0;
}

static enum probe_outcome classify_response(const struct visit *visit, long status, const struct buf *page,
                                            const char **reason)
{
    if (status == (long)visit->target->status)
        return PROBE_ALLOWED;
    return (status == 401 || status == 403) && has_refused(visit, page, reason) ? PROBE_DENIED : PROBE_UNKNOWN;
}

/* Returns true if a request without a response was refused by the host, or by a server that requires another client
 * certificate. */
static bool is_connection_rejected(const struct visit *visit, CURLcode code)
{
    static const char *const alerts[] = {"alert certificate required", "alert unknown ca", NULL};
    long cause = 0;
    (void)curl_easy_getinfo(visit->client.curl, CURLINFO_OS_ERRNO, &cause);
    return code == CURLE_COULDNT_CONNECT ? cause == ECONNREFUSED : probe_contains_any(slice_str(visit->error), alerts);
}

static void send_request(struct visit *visit, struct probe_response *response)
{
    long status = 0;
    const char *reason = "";
    struct buf page;
    buf_init(&page, ANSWER_MAX);
    const struct http_request request = {
        .url = visit->url, .headers = visit->headers, .timeout_ms = visit->target->timeout_ms, .response = &page};
    CURLcode code = http_client_send(&visit->client, &request, &status);
    if (status == 0) {
        probe_response(response, PROBE_UNKNOWN, "%s", http_client_fault(&visit->client, code));
        response->is_rejected = is_connection_rejected(visit, code);
    } else {
        enum probe_outcome outcome = classify_response(visit, status, &page, &reason);
        const char *text = reason_text(reason);
        probe_response(response, outcome, "HTTP %ld%s%s%s%s", status, *reason == '\0' ? "" : ", ", reason,
                       text == reason ? "" : ": ", text == reason ? "" : text);
        response->is_rejected = status == 401 || status == 403;
    }
    buf_free(&page);
}

static struct visit *attempt_access(const struct probe_target *target, const char *address,
                                    const struct probe_identity *identity, struct probe_response *response)
{
    struct visit *visit = mem_calloc(1, sizeof *visit);
    visit->target = target;
    visit->url = address;
    http_client_open(&visit->client, target->ca_file, ANSWER_MAX, false);
    (void)curl_easy_setopt(visit->client.curl, CURLOPT_ERRORBUFFER, visit->error);
    for (uint32_t i = 0; i < target->n_headers; i++)
        visit->headers = curl_slist_append(visit->headers, target->headers[i]);
    if (target->bound) {
        (void)curl_easy_setopt(visit->client.curl, CURLOPT_SSLCERT, identity->certificate);
        (void)curl_easy_setopt(visit->client.curl, CURLOPT_SSLKEY, identity->key);
    }
    send_request(visit, response);
    if (response->outcome == PROBE_ALLOWED)
        return visit;
    close_connection(visit);
    return NULL;
}

const struct probe_driver probe_driver_http = {
    .attempt = attempt_access, .request = send_request, .leave = close_connection};
