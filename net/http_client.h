/* One HTTP request at a time, by libcurl, on a thread that may wait: for webhooks, OpenID providers and `lapse login`.
 *
 * Requests go only to the address that an operator configured: redirects are not followed. A proxy is used only if the
 * client was opened with `by_proxy`, and then only for HTTPS (which the proxy can't read) and never for this machine.
 * TLS 1.2 at least. */
#ifndef LAPSE_NET_HTTP_CLIENT_H
#define LAPSE_NET_HTTP_CLIENT_H

#include <curl/curl.h>
#include <stdatomic.h>

#include "base/bytes.h"

struct http_client {
    CURL *curl;
    bool by_proxy;
    char fault[128];
    size_t answer_max, answered;
    struct buf *answer;
    _Atomic(bool) break_off;
};

struct http_request {
    const char *url;
    struct curl_slist *headers;
    bool posts; /* POST `body`; otherwise GET */
    struct slice body;
    uint32_t timeout_ms;
    struct buf *answer; /* gets the answer's body; NULL: it is thrown away */
};

/* `ca_file`: authorities to trust; empty: the system's. An answer of more than `answer_max` bytes, headers included, is
 * aborted. `by_proxy`: use the proxy in HTTPS_PROXY, except for the hosts in NO_PROXY, as curl(1) reads them. Call it
 * on the thread that makes the requests. */
void http_client_open(struct http_client *client, const char *ca_file, size_t answer_max, bool by_proxy);
/* Configures client->curl for the request without sending it, for callers that run it in a libcurl multi handle. */
void http_client_prepare(struct http_client *client, const struct http_request *request);
/* Returns CURLE_OK if the answer is complete. `*status` gets the HTTP status, also of an incomplete answer; 0: there
 * was none. */
CURLcode http_client_ask(struct http_client *client, const struct http_request *request, long *status);
/* Returns a text that says why the last request got no complete answer. Valid until the next request. */
const char *http_client_fault(struct http_client *client, CURLcode code);
/* Returns how long the last answer asks us to wait (Retry-After, in seconds or as a date); 0: it doesn't ask. */
int64_t http_client_retry_after_ms(const struct http_client *client);
/* Any thread, also before http_client_open: aborts the current request, and all later ones, within about a second. */
void http_client_break_off(struct http_client *client);
void http_client_close(struct http_client *client);

/* Resolves the host of `url` (net/resolver.h), and blocks for at most `timeout_ms`. `*addresses` gets a list for
 * CURLOPT_RESOLVE, which the caller frees. It is NULL on failure, and for a host that is left to libcurl, such as a numeric
 * address. Returns CURLE_OPERATION_TIMEDOUT while the lookup is in progress, or CURLE_COULDNT_RESOLVE_HOST. */
CURLcode http_resolve_url(const char *url, uint32_t timeout_ms, struct curl_slist **addresses);
/* Returns the certificate that the server has presented (borrowed), or NULL. Call it from a callback of the transfer. */
struct x509_st *http_client_peer_certificate(const struct http_client *client);

#endif
