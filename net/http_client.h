/* A blocking libcurl client that sends one request at a time, for webhooks, OpenID providers and `lapse login`.
 *
 * Redirects are not followed, so requests go only to the address that an operator configured. A proxy is used only if
 * the client was opened with `by_proxy`, only for HTTPS, and never for loopback addresses. The minimum TLS version is
 * 1.2. */
#ifndef LAPSE_NET_HTTP_CLIENT_H
#define LAPSE_NET_HTTP_CLIENT_H

#include <curl/curl.h>
#include <stdatomic.h>

#include "base/bytes.h"

struct http_client {
    CURL *curl;
    bool by_proxy;
    char fault[128];
    size_t response_max, response_len;
    struct buf *response;
    _Atomic(bool) break_off;
};

struct http_request {
    const char *url;
    struct curl_slist *headers;
    bool posts; /* If true, the request is a POST of `body`. Otherwise it is a GET. */
    /* The server must not receive the request twice. libcurl resends a request if a reused connection closes without a
     * response, so such a request gets a new connection. */
    bool is_single_use;
    struct slice body;
    uint32_t timeout_ms;
    struct buf *response; /* Receives the response body. If it is NULL, the body is discarded. */
};

/* Initializes the client. Call it on the thread that sends the requests. `ca_file` contains the trusted CA
 * certificates, and "" selects those of the system. A response of more than `response_max` bytes, including headers, is
 * aborted. With `by_proxy`, HTTPS_PROXY and NO_PROXY apply as in curl(1). */
void http_client_open(struct http_client *client, const char *ca_file, size_t response_max, bool by_proxy);
/* Configures client->curl for the request without sending it, for callers that run it in a libcurl multi handle. */
void http_client_prepare(struct http_client *client, const struct http_request *request);
/* Sends the request and returns CURLE_OK if the response is complete. `*status` receives the HTTP status, even of an
 * incomplete response, or 0 if there was none. */
CURLcode http_client_send(struct http_client *client, const struct http_request *request, long *status);
/* Returns a description of why the last request failed. The string is valid until the next request. */
const char *http_client_fault(struct http_client *client, CURLcode code);
/* Returns the delay from the Retry-After header of the last response, or 0 if there was none. */
int64_t http_client_retry_after_ms(const struct http_client *client);
/* Aborts the current request within about a second, and makes all later requests fail. Any thread may call this
 * function, even before http_client_open. */
void http_client_break_off(struct http_client *client);
void http_client_close(struct http_client *client);

/* Makes `curl` trust only the CA certificates in `ca_file`, or those of the system if it is "". Copies the path. */
void http_set_ca_file(CURL *curl, const char *ca_file);
/* Resolves the host of `url` (net/resolver.h), and blocks for at most `timeout_ms`. `*addresses` gets a list for
 * CURLOPT_RESOLVE, which the caller frees. It is NULL on failure, and for a host that is left to libcurl, such as a
 * numeric address. Returns CURLE_OPERATION_TIMEDOUT while the lookup is in progress, or CURLE_COULDNT_RESOLVE_HOST. */
CURLcode http_resolve_url(const char *url, uint32_t timeout_ms, struct curl_slist **addresses);
/* Returns the certificate that the server has presented (borrowed), or NULL. Call it from a callback of the
 * transfer. */
struct x509_st *http_client_peer_certificate(const struct http_client *client);

#endif
