#include "net/http_client.h"

#include <openssl/ssl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "net/resolver.h"

/* How often a request that waits for a DNS lookup checks whether it was aborted. */
#define ABORT_CHECK_MS 250

#define SET(client, option, value) CHECK(curl_easy_setopt((client)->curl, option, value) == CURLE_OK)

static size_t count_received(struct http_client *client, size_t size)
{
    client->response_len += size;
    return client->response_len > client->response_max ? 0 : size;
}

static size_t on_header(char *data, size_t size, size_t n, void *arg)
{
    (void)data;
    return count_received(arg, size * n);
}

static size_t on_body(char *data, size_t size, size_t n, void *arg)
{
    struct http_client *client = arg;
    bool fits = count_received(client, size * n) == size * n;
    if (fits && client->response != NULL)
        fits = lapse_is_ok(buf_append(client->response, data, size * n));
    return fits ? size * n : 0;
}

static int on_progress(void *arg, curl_off_t down_total, curl_off_t down, curl_off_t up_total, curl_off_t up)
{
    struct http_client *client = arg;
    (void)down_total, (void)down, (void)up_total, (void)up;
    return atomic_load(&client->break_off);
}

/* --- Proxies ------------------------------------------------------------------------------------------------------ */

static bool is_loopback_host(const char *host)
{
    size_t len = strlen(host), name_len = strlen("localhost");
    return strncmp(host, "127.", 4) == 0 || strcmp(host, "[::1]") == 0 ||
           (len >= name_len && strcasecmp(host + len - name_len, "localhost") == 0 &&
            (len == name_len || host[len - name_len - 1] == '.'));
}

/* Returns true if the URL may be requested through a proxy. A proxy could read plain HTTP, and it would resolve a
 * loopback address to its own host. */
static bool may_use_proxy(const char *url)
{
    char *scheme = NULL, *host = NULL;
    CURLU *parts = curl_url();
    CHECK(parts != NULL);
    bool may = curl_url_set(parts, CURLUPART_URL, url, 0) == CURLUE_OK &&
               curl_url_get(parts, CURLUPART_SCHEME, &scheme, 0) == CURLUE_OK &&
               curl_url_get(parts, CURLUPART_HOST, &host, 0) == CURLUE_OK && strcmp(scheme, "https") == 0 &&
               !is_loopback_host(host);
    curl_free(scheme);
    curl_free(host);
    curl_url_cleanup(parts);
    return may;
}

static bool has_proxy(void)
{
    static const char *const names[] = {"https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (getenv(names[i]) != NULL && *getenv(names[i]) != '\0')
            return true;
    return false;
}

const char *http_client_fault(struct http_client *client, CURLcode code)
{
    long status = 0;
    (void)curl_easy_getinfo(client->curl, CURLINFO_HTTP_CONNECTCODE, &status);
    if (!client->by_proxy || !has_proxy())
        return curl_easy_strerror(code);
    if (status != 0 && status / 100 != 2)
        (void)snprintf(client->fault, sizeof client->fault, "the proxy (HTTPS_PROXY) returned HTTP %ld", status);
    else
        (void)snprintf(client->fault, sizeof client->fault, "%s (HTTPS_PROXY is set)", curl_easy_strerror(code));
    return client->fault;
}

/* --- Name resolution ---------------------------------------------------------------------------------------------- */

/* Formats the addresses as an entry for CURLOPT_RESOLVE. The prefix "+" makes the entry expire from libcurl's cache
 * like the result of libcurl's own lookup. */
static struct curl_slist *format_addresses(const char *host, const char *port, const struct resolver_addresses *found)
{
    char entry[LIMIT_RESOLVER_NAME + 16 + LIMIT_RESOLVER_ADDRESSES * (RESOLVER_ADDRESS_SIZE + 3)];
    (void)snprintf(entry, sizeof entry, "+%s:%s", host, port);
    for (unsigned i = 0; i < found->count; i++) {
        const char *address = found->items[i];
        if (strchr(address, '%') != NULL)
            return NULL; /* CURLOPT_RESOLVE accepts no interface name. */
        if (!cstr_append(entry, sizeof entry, strchr(address, ':') != NULL ? "%c[%s]" : "%c%s", i == 0 ? ':' : ',',
                         address))
            return NULL;
    }
    return curl_slist_append(NULL, entry);
}

CURLcode http_resolve_url(const char *url, uint32_t timeout_ms, struct curl_slist **addresses)
{
    char *scheme = NULL, *host = NULL, *port = NULL;
    struct sockaddr_storage numeric;
    struct resolver_addresses found;
    lapse_result result = lapse_failed(LAPSE_INVALID_ARGUMENT);
    CURLU *parts = curl_url();
    CHECK(parts != NULL);
    if (curl_url_set(parts, CURLUPART_URL, url, 0) == CURLUE_OK &&
        curl_url_get(parts, CURLUPART_SCHEME, &scheme, 0) == CURLUE_OK &&
        curl_url_get(parts, CURLUPART_HOST, &host, 0) == CURLUE_OK &&
        curl_url_get(parts, CURLUPART_PORT, &port, CURLU_DEFAULT_PORT) == CURLUE_OK && host[0] != '[' &&
        !resolver_parse_address(host, 0, &numeric) && !is_loopback_host(host))
        result = resolver_resolve(host, strcmp(scheme, "https") == 0 ? RESOLVER_VERIFIED : RESOLVER_UNVERIFIED,
                                  timeout_ms, &found, NULL);
    *addresses = lapse_is_ok(result) ? format_addresses(host, port, &found) : NULL;
    curl_free(scheme);
    curl_free(host);
    curl_free(port);
    curl_url_cleanup(parts);
    if (result.code == LAPSE_DEADLINE_EXCEEDED)
        return CURLE_OPERATION_TIMEDOUT;
    return result.code == LAPSE_UNAVAILABLE ? CURLE_COULDNT_RESOLVE_HOST : CURLE_OK;
}

/* Waits for the addresses of the request's host, and subtracts the time spent from `*timeout_ms`. */
static CURLcode resolve_request(struct http_client *client, const char *url, uint32_t *timeout_ms,
                                struct curl_slist **addresses)
{
    const int64_t deadline_ms = clock_boot_ms() + *timeout_ms;
    for (;;) {
        const CURLcode code = http_resolve_url(url, MIN(*timeout_ms, ABORT_CHECK_MS), addresses);
        const int64_t left_ms = deadline_ms - clock_boot_ms();
        *timeout_ms = left_ms > 0 ? (uint32_t)left_ms : 1; /* To libcurl, 0 means no timeout. */
        if (code != CURLE_OPERATION_TIMEDOUT)
            return code;
        if (left_ms <= 0)
            return CURLE_COULDNT_RESOLVE_HOST;
        if (atomic_load(&client->break_off))
            return CURLE_ABORTED_BY_CALLBACK;
    }
}

/* --- Requests ----------------------------------------------------------------------------------------------------- */

/* Returns this distribution's file of CA certificates if libcurl's default file does not exist, and otherwise NULL. The
 * libcurl of the relocatable archive has Debian's default on every distribution. */
static const char *find_other_ca_bundle(CURL *curl)
{
    static const char *const bundles[] = {
        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", /* Fedora, RHEL, Amazon Linux */
        "/etc/ssl/ca-bundle.pem",                            /* SUSE */
        "/etc/ssl/cert.pem",                                 /* Alpine, Arch */
    };
    char *built_in = NULL;
    if (curl_easy_getinfo(curl, CURLINFO_CAINFO, &built_in) != CURLE_OK || built_in == NULL ||
        access(built_in, F_OK) == 0)
        return NULL;
    for (size_t i = 0; i < ARRAY_LEN(bundles); i++)
        if (access(bundles[i], F_OK) == 0)
            return bundles[i];
    return NULL;
}

void http_set_ca_file(CURL *curl, const char *ca_file)
{
    const char *file = ca_file[0] != '\0' ? ca_file : find_other_ca_bundle(curl);
    if (file == NULL)
        return;
    CHECK(curl_easy_setopt(curl, CURLOPT_CAINFO, file) == CURLE_OK);
    /* Without this setting, libcurl would also trust the system's directory of CA certificates. */
    CHECK(curl_easy_setopt(curl, CURLOPT_CAPATH, NULL) == CURLE_OK);
}

void http_client_open(struct http_client *client, const char *ca_file, size_t response_max, bool by_proxy)
{
    client->by_proxy = by_proxy;
    client->response_max = response_max;
    client->curl = curl_easy_init();
    CHECK(client->curl != NULL);
    SET(client, CURLOPT_PROTOCOLS_STR, "http,https");
    SET(client, CURLOPT_NOSIGNAL, 1L);
    /* Do not wait for libcurl's resolver thread, which an unresponsive DNS server may block. */
    SET(client, CURLOPT_QUICK_EXIT, 1L);
    SET(client, CURLOPT_FOLLOWLOCATION, 0L);
    SET(client, CURLOPT_SUPPRESS_CONNECT_HEADERS, 1L);
    SET(client, CURLOPT_SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2);
    SET(client, CURLOPT_USERAGENT, "lapse/" LAPSE_VERSION);
    SET(client, CURLOPT_WRITEFUNCTION, on_body);
    SET(client, CURLOPT_WRITEDATA, client);
    SET(client, CURLOPT_HEADERFUNCTION, on_header);
    SET(client, CURLOPT_HEADERDATA, client);
    SET(client, CURLOPT_NOPROGRESS, 0L);
    SET(client, CURLOPT_XFERINFOFUNCTION, on_progress);
    SET(client, CURLOPT_XFERINFODATA, client);
    http_set_ca_file(client->curl, ca_file);
}

void http_client_prepare(struct http_client *client, const struct http_request *request)
{
    client->response_len = 0;
    client->response = request->response;
    SET(client, CURLOPT_URL, request->url);
    /* With NULL, libcurl takes the proxy from the environment. */
    SET(client, CURLOPT_PROXY, client->by_proxy && may_use_proxy(request->url) ? NULL : "");
    SET(client, CURLOPT_HTTPHEADER, request->headers);
    SET(client, CURLOPT_FRESH_CONNECT, (long)request->is_single_use);
    SET(client, CURLOPT_TIMEOUT_MS, (long)request->timeout_ms);
    SET(client, CURLOPT_CONNECTTIMEOUT_MS, (long)request->timeout_ms);
    if (request->posts) {
        SET(client, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)request->body.len);
        SET(client, CURLOPT_POSTFIELDS, request->body.len > 0 ? (const char *)request->body.data : "");
    } else {
        SET(client, CURLOPT_HTTPGET, 1L);
    }
}

CURLcode http_client_send(struct http_client *client, const struct http_request *request, long *status)
{
    *status = 0;
    if (atomic_load(&client->break_off))
        return CURLE_ABORTED_BY_CALLBACK;
    struct http_request remaining = *request;
    struct curl_slist *addresses = NULL;
    CURLcode code = CURLE_OK;
    /* Skip the DNS lookup if a proxy is used. The proxy resolves the name itself, and this machine may be unable to
     * resolve it. */
    if (!client->by_proxy || !has_proxy() || !may_use_proxy(request->url))
        code = resolve_request(client, request->url, &remaining.timeout_ms, &addresses);
    if (code != CURLE_OK)
        return code;
    http_client_prepare(client, &remaining);
    SET(client, CURLOPT_RESOLVE, addresses);
    code = curl_easy_perform(client->curl);
    SET(client, CURLOPT_RESOLVE, NULL);
    curl_slist_free_all(addresses);
    (void)curl_easy_getinfo(client->curl, CURLINFO_RESPONSE_CODE, status);
    return code;
}

int64_t http_client_retry_after_ms(const struct http_client *client)
{
    curl_off_t seconds = 0;
    (void)curl_easy_getinfo(client->curl, CURLINFO_RETRY_AFTER, &seconds);
    /* A date in the past yields a negative number. */
    return seconds < 0 ? 0 : 1000 * (seconds > INT32_MAX ? INT32_MAX : seconds);
}

void http_client_break_off(struct http_client *client)
{
    atomic_store(&client->break_off, true);
}

void http_client_close(struct http_client *client)
{
    curl_easy_cleanup(client->curl);
    client->curl = NULL;
}

struct x509_st *http_client_peer_certificate(const struct http_client *client)
{
    const struct curl_tlssessioninfo *session = NULL;
    CHECK(curl_easy_getinfo(client->curl, CURLINFO_TLS_SSL_PTR, &session) == CURLE_OK);
    if (session->backend != CURLSSLBACKEND_OPENSSL || session->internals == NULL)
        return NULL;
    return SSL_get0_peer_certificate(session->internals);
}
