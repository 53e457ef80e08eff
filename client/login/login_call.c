/* One call to a login port. A renewal asks the node that was asked before first. */
#include "client/login/login_call.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/limits.h"
#include "net/http_client.h"

#define TIMEOUT_MS 30000
#define URL_SIZE 400
/* As in dist/lapsed.conf. */
#define DEFAULT_PORT ":7403"

/* The answer as JSON, or the refusal with its code. */
static lapse_result read_answer(const struct buf *got, long status, const char *address, json_t **answer,
                                struct lapse_error *error)
{
    json_t *read = json_loadb((const char *)got->data, got->len, 0, NULL);
    if (status == 200 && json_is_object(read)) {
        *answer = read;
        return lapse_ok();
    }
    const char *code = json_string_value(json_object_get(read, "code"));
    const char *message = json_string_value(json_object_get(read, "message"));
    int i = LAPSE_OK + 1;
    while (code != NULL && i <= LAPSE_UNAUTHENTICATED && strcasecmp(lapse_code_name((enum lapse_code)i), code) != 0)
        i++;
    lapse_result result =
        code == NULL || message == NULL
            ? lapse_fail(error, LAPSE_UNAVAILABLE, "%s answers with HTTP status %ld: is that a Lapse login port?",
                         address, status)
            : lapse_fail(error, i <= LAPSE_UNAUTHENTICATED ? (enum lapse_code)i : LAPSE_UNKNOWN, "%s", message);
    json_decref(read);
    return result;
}

static bool has_port(const char *address)
{
    const char *host_end = strrchr(address, ']'); /* of an IPv6 address */
    return strchr(host_end == NULL ? address : host_end, ':') != NULL;
}

#define NODES_MAX 16

static int compare(const void *a, const void *b)
{
    return strcmp(a, b);
}

/* In an order of their own, not in that of the answer, which is another one each time. */
static size_t find_nodes(const char *host, char nodes[NODES_MAX][INET6_ADDRSTRLEN])
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_ADDRCONFIG};
    struct addrinfo *found = NULL;
    size_t n = 0;
    if (getaddrinfo(host, NULL, &hints, &found) != 0)
        return 0;
    for (const struct addrinfo *at = found; at != NULL && n < NODES_MAX; at = at->ai_next)
        n += getnameinfo(at->ai_addr, at->ai_addrlen, nodes[n], INET6_ADDRSTRLEN, NULL, 0, NI_NUMERICHOST) == 0;
    freeaddrinfo(found);
    qsort(nodes, n, INET6_ADDRSTRLEN, compare);
    return n;
}

struct curl_slist *login_node_first(const char *address, const char *login)
{
    char nodes[NODES_MAX][INET6_ADDRSTRLEN], host[URL_SIZE], entry[URL_SIZE + NODES_MAX * INET6_ADDRSTRLEN];
    const char *port = has_port(address) ? strrchr(address, ':') : DEFAULT_PORT;
    uint32_t first = 0;
    (void)snprintf(host, sizeof host, "%.*s", (int)(has_port(address) ? port - address : (long)strlen(address)),
                   address);
    size_t n = host[0] == '[' ? 0 : find_nodes(host, nodes);
    if (n < 2)
        return NULL;
    for (; *login != '\0'; login++)
        first = first * 31 + (uint8_t)*login;
    int len = snprintf(entry, sizeof entry, "%s%s", host, port);
    for (size_t i = 0; i < n; i++)
        len += snprintf(entry + len, sizeof entry - (size_t)len, "%c%s", i == 0 ? ':' : ',', nodes[(first + i) % n]);
    return curl_slist_append(NULL, entry);
}

lapse_result login_call(const struct login_port *port, const char *method, json_t *request, json_t **answer,
                        struct lapse_error *error)
{
    char url[URL_SIZE];
    struct buf got;
    struct http_client client = {0};
    long status = 0;
    char *body = json_dumps(request, JSON_COMPACT);
    struct curl_slist *headers = curl_slist_append(NULL, "Content-Type: application/json");
    CHECK(body != NULL && headers != NULL);
    (void)snprintf(url, sizeof url, "https://%.300s%s/lapse.v1.Authentication/%s", port->address,
                   has_port(port->address) ? "" : DEFAULT_PORT, method);
    const char *login = json_string_value(json_object_get(request, "login"));
    struct curl_slist *addresses = login == NULL ? NULL : login_node_first(port->address, login);
    buf_init(&got, LIMIT_MESSAGE_OUT);
    http_client_open(&client, port->ca_file == NULL ? "" : port->ca_file, LIMIT_MESSAGE_OUT, false);
    const struct http_request post = {.url = url,
                                      .headers = headers,
                                      .posts = true,
                                      .body = slice_str(body),
                                      .addresses = addresses,
                                      .timeout_ms = TIMEOUT_MS,
                                      .answer = &got};
    CURLcode code = http_client_ask(&client, &post, &status);
    bool distrusted = code == CURLE_PEER_FAILED_VERIFICATION || code == CURLE_SSL_CACERT_BADFILE;
    lapse_result result =
        code == CURLE_OK
            ? read_answer(&got, status, port->address, answer, error)
            : lapse_fail(error, LAPSE_UNAVAILABLE, "%s: %s%s", port->address, curl_easy_strerror(code),
                         distrusted ? "; if its certificate is of your own authority, give that: --trust FILE" : "");
    http_client_close(&client);
    curl_slist_free_all(headers);
    curl_slist_free_all(addresses);
    explicit_bzero(body, strlen(body));
    free(body);
    buf_free(&got);
    json_decref(request);
    return result;
}
