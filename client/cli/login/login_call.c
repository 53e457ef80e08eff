/* See login_call.h. One libcurl multi handle runs the probes concurrently, and keeps the winner's connection open.
 *
 * An address that the user gave is verified as any HTTPS server is. An address that was learned from the cluster must
 * present either a node certificate of this cluster, or a certificate that is valid for the address that the user gave.
 * A certificate for the learned name is not sufficient, because the name may have been reassigned. */
#include "client/cli/login/login_call.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/limits.h"
#include "base/minmax.h"
#include "client/lib/membership.h"
#include "client/cli/login/login.h"
#include "client/cli/login/login_targets.h"
#include "net/http_client.h"
#include "net/tls/certificate.h"

/* Delay before a health check of the next address starts in parallel (RFC 8305, section 5). */
#define STAGGER_MS 250
/* Delay before the next address is tried, if the current node received an earlier request and did not respond. It is
 * long, because only that node has the request's result. */
#define NO_RESPONSE_STAGGER_MS 3000
#define RETRY_MS 500
#define POLL_MS 50
#define HTTP_UNAVAILABLE 503
#define URL_SIZE 400

#define SET(probe, option, value) CHECK(curl_easy_setopt((probe)->client.curl, option, value) == CURLE_OK)

/* The connection to one login address, which is first used for a health check. */
struct probe {
    struct selection *selection;
    const struct login_target *target;
    struct http_client client;
    struct curl_slist *connect_to;
    struct buf received;
    long status;       /* HTTP status of the latest response; 0: there was none. */
    bool expects_node; /* The server must present a node certificate. */
    bool is_sent;      /* The current request was sent. */
    bool is_untrusted;
    bool is_removed;  /* The server has presented the certificate of a removed node. */
    int64_t retry_ms; /* Time on the boot clock at which a node without a quorum is checked again; 0 means never. */
    struct lapse_error error;
};

/* The search for a healthy node. */
struct selection {
    struct login_endpoint *port;
    CURLM *multi;
    struct curl_slist *headers;
    struct membership membership;
    char given[LOGIN_ADDRESS_SIZE]; /* HOST:PORT of the first address that the user gave. */
    struct login_target targets[LIMIT_LOGIN_TARGETS];
    struct probe probes[LIMIT_LOGIN_TARGETS];
    size_t n_targets, n_started, n_failed;
    int64_t next_ms; /* Time on the boot clock at which the next address is checked. */
    struct probe *winner;
    json_t *description; /* The DescribeLoginResponse of the first healthy node. */
};

static const char *get_string(const json_t *object, const char *name)
{
    const char *value = json_string_value(json_object_get(object, name));
    return value == NULL ? "" : value;
}

/* --- one connection ----------------------------------------------------------------------------------------------- */

static CURLcode on_tls_context(CURL *curl, void *context, void *arg)
{
    const struct probe *probe = arg;
    (void)curl;
    certificate_require_node(context, get_string(probe->selection->port->nodes, "trust_domain"));
    return CURLE_OK;
}

/* Runs before each request. libcurl silently resends a request if a reused connection closes without a response, which
 * this callback prevents. */
static int on_connected(void *arg, char *remote_ip, char *local_ip, int remote_port, int local_port)
{
    struct probe *probe = arg;
    (void)remote_ip, (void)local_ip, (void)remote_port, (void)local_port;
    X509 *leaf = http_client_peer_certificate(&probe->client);
    probe->is_removed = leaf != NULL && membership_is_removed(&probe->selection->membership, certificate_node_id(leaf));
    if (probe->is_sent || probe->is_removed)
        return CURL_PREREQFUNC_ABORT;
    probe->is_sent = true;
    return CURL_PREREQFUNC_OK;
}

/* Makes the cluster's CA certificates the only trust anchors, and requires a node certificate. */
static void require_node(struct probe *probe)
{
    const char *pem = get_string(probe->selection->port->nodes, "ca_certificates");
    struct curl_blob anchors = {.data = (void *)pem, .len = strlen(pem), .flags = CURL_BLOB_COPY};
    SET(probe, CURLOPT_CAINFO, NULL);
    SET(probe, CURLOPT_CAPATH, NULL);
    SET(probe, CURLOPT_CAINFO_BLOB, &anchors);
    SET(probe, CURLOPT_SSL_CTX_FUNCTION, on_tls_context);
    SET(probe, CURLOPT_SSL_CTX_DATA, probe);
}

/* `body` must stay valid until finish_request. */
static void start_request(struct probe *probe, const char *method, const char *body, uint32_t timeout_ms)
{
    const struct selection *selection = probe->selection;
    bool uses_given_name = probe->target->is_learned && !probe->expects_node;
    char url[URL_SIZE];
    (void)snprintf(url, sizeof url, "https://%s/lapse.v1.Authentication/%s",
                   uses_given_name ? selection->given : probe->target->address, method);
    if (selection->port->deadline_ms != 0)
        timeout_ms = (uint32_t)max_i64(min_i64(selection->port->deadline_ms - clock_boot_ms(), timeout_ms), 1);
    buf_clear(&probe->received);
    probe->is_sent = false;
    http_client_prepare(&probe->client, &(struct http_request){.url = url,
                                                               .headers = selection->headers,
                                                               .posts = true,
                                                               .body = slice_str(body),
                                                               .timeout_ms = timeout_ms,
                                                               .response = &probe->received});
    CHECK(curl_multi_add_handle(selection->multi, probe->client.curl) == CURLM_OK);
}

static void start_probe(struct probe *probe, bool expects_node)
{
    const char *ca_file = probe->selection->port->ca_file;
    http_client_close(&probe->client);
    http_client_open(&probe->client, ca_file == NULL ? "" : ca_file, LIMIT_MESSAGE_OUT, false);
    SET(probe, CURLOPT_PRIVATE, probe);
    SET(probe, CURLOPT_CONNECT_TO, probe->connect_to);
    SET(probe, CURLOPT_PREREQFUNCTION, on_connected);
    SET(probe, CURLOPT_PREREQDATA, probe);
    probe->expects_node = expects_node;
    if (expects_node)
        require_node(probe);
    start_request(probe, "Describe", "{}", LIMIT_LOGIN_PROBE_MS);
}

/* Parses a complete HTTP response. An error response yields the node's code and message. */
static lapse_result parse_response(struct probe *probe, json_t **response)
{
    json_t *parsed = json_loadb((const char *)probe->received.data, probe->received.len, 0, NULL);
    if (probe->status == 200 && json_is_object(parsed)) {
        *response = parsed;
        return lapse_ok();
    }
    const char *code = json_string_value(json_object_get(parsed, "code"));
    const char *message = json_string_value(json_object_get(parsed, "message"));
    int i = LAPSE_OK + 1;
    while (code != NULL && i <= LAPSE_UNAUTHENTICATED && strcasecmp(lapse_code_name((enum lapse_code)i), code) != 0)
        i++;
    lapse_result result =
        code == NULL || message == NULL
            ? lapse_fail(&probe->error, LAPSE_UNAVAILABLE, "not a Lapse login port (HTTP status %ld)", probe->status)
            : lapse_fail(&probe->error, i <= LAPSE_UNAUTHENTICATED ? (enum lapse_code)i : LAPSE_UNKNOWN, "%s", message);
    json_decref(parsed);
    return result;
}

/* Returns a short reason, so that the reasons of all addresses fit into one error message. */
static const char *describe_failure(CURLcode code)
{
    switch (code) {
    case CURLE_COULDNT_RESOLVE_HOST:
        return "name not resolved";
    case CURLE_COULDNT_CONNECT:
        return "cannot connect";
    case CURLE_OPERATION_TIMEDOUT:
        return "timed out";
    case CURLE_PEER_FAILED_VERIFICATION:
        return "certificate not trusted";
    case CURLE_ABORTED_BY_CALLBACK:
    case CURLE_GOT_NOTHING:
    case CURLE_RECV_ERROR:
    case CURLE_SEND_ERROR:
        return "connection closed";
    default:
        return curl_easy_strerror(code);
    }
}

/* Returns the outcome of a request that libcurl has completed with `code`. The error is in probe->error. */
static lapse_result finish_request(struct probe *probe, CURLcode code, json_t **response)
{
    (void)curl_easy_getinfo(probe->client.curl, CURLINFO_RESPONSE_CODE, &probe->status);
    probe->is_untrusted = code == CURLE_PEER_FAILED_VERIFICATION || code == CURLE_SSL_CACERT_BADFILE;
    if (probe->is_removed)
        return lapse_fail(&probe->error, LAPSE_UNAVAILABLE, "the node was removed from the cluster");
    return code == CURLE_OK ? parse_response(probe, response)
                            : lapse_fail(&probe->error, LAPSE_UNAVAILABLE, "%s", describe_failure(code));
}

/* --- finding a healthy node --------------------------------------------------------------------------------------- */

/* Runs the requests in flight. Returns the connection whose request has completed, or NULL after at most POLL_MS. */
static struct probe *poll_requests(struct selection *selection, CURLcode *code)
{
    int n;
    char *probe = NULL;
    CHECK(curl_multi_perform(selection->multi, &n) == CURLM_OK);
    const CURLMsg *message = curl_multi_info_read(selection->multi, &n);
    if (message == NULL) {
        (void)curl_multi_poll(selection->multi, NULL, 0, POLL_MS, NULL);
        return NULL;
    }
    *code = message->data.result;
    CHECK(curl_easy_getinfo(message->easy_handle, CURLINFO_PRIVATE, &probe) == CURLE_OK);
    CHECK(curl_multi_remove_handle(selection->multi, message->easy_handle) == CURLM_OK);
    return (struct probe *)(void *)probe;
}

static struct selection *selection_new(struct login_endpoint *port)
{
    struct selection *selection = mem_calloc(1, sizeof *selection);
    char path[LOGIN_PATH_SIZE];
    selection->port = port;
    if (port->directory != NULL)
        membership_load(login_file(port->directory, LOGIN_MEMBERS_FILE, path), &selection->membership);
    selection->multi = curl_multi_init();
    selection->headers = curl_slist_append(NULL, "Content-Type: application/json");
    CHECK(selection->multi != NULL && selection->headers != NULL);
    selection->n_targets = login_targets_list(port->address, get_string(port->nodes, "login_addresses"),
                                              get_string(port->nodes, "preferred"), selection->targets);
    for (size_t i = 0; i < selection->n_targets && selection->given[0] == '\0'; i++)
        if (!selection->targets[i].is_learned)
            memcpy(selection->given, selection->targets[i].address, sizeof selection->given);
    return selection;
}

static void close_probe(struct probe *probe)
{
    if (probe->client.curl != NULL)
        (void)curl_multi_remove_handle(probe->selection->multi, probe->client.curl);
    http_client_close(&probe->client);
}

static void selection_free(struct selection *selection)
{
    for (struct probe *probe = selection->probes; probe < selection->probes + selection->n_started; probe++) {
        close_probe(probe);
        curl_slist_free_all(probe->connect_to);
        buf_wipe(&probe->received);
    }
    (void)curl_multi_cleanup(selection->multi);
    curl_slist_free_all(selection->headers);
    json_decref(selection->description);
    free(selection);
}

static void start_next_probe(struct selection *selection)
{
    char connect_to[LOGIN_ADDRESS_SIZE + 2];
    struct probe *probe = &selection->probes[selection->n_started];
    probe->selection = selection;
    probe->target = &selection->targets[selection->n_started++];
    (void)snprintf(connect_to, sizeof connect_to, "::%s", probe->target->endpoint);
    probe->connect_to = curl_slist_append(NULL, connect_to);
    CHECK(probe->connect_to != NULL);
    buf_init(&probe->received, LIMIT_MESSAGE_OUT);
    start_probe(probe, probe->target->is_learned);
}

/* Returns the name of a target for messages. It includes the IP address only if the host name has several. */
static const char *name_target(const struct selection *selection, const struct login_target *target)
{
    for (const struct login_target *other = selection->targets; other < selection->targets + selection->n_targets;
         other++)
        if (other != target && strcmp(other->address, target->address) == 0)
            return target->endpoint;
    return target->address;
}

/* Lists each address with its reason. Consecutive addresses with the same reason share it. */
static lapse_result report_failures(const struct selection *selection, struct lapse_error *error)
{
    char list[LAPSE_ERROR_MESSAGE_SIZE] = "";
    bool needs_trust = false;
    for (size_t i = 0; i < selection->n_targets; i++) {
        const struct probe *probe = &selection->probes[i];
        const char *name = name_target(selection, probe->target), *reason = probe->error.message;
        bool is_last = i + 1 == selection->n_targets;
        needs_trust = needs_trust || (probe->is_untrusted && !probe->target->is_learned);
        if (!is_last && strcmp(reason, probe[1].error.message) == 0)
            cstr_append(list, sizeof list, "%s, ", name);
        else /* Omit the advice that follows the colon in a node's message. */
            cstr_append(list, sizeof list, "%s: %.*s%s", name, (int)strcspn(reason, ":"), reason, is_last ? "" : "; ");
    }
    return lapse_fail(error, LAPSE_UNAVAILABLE, "no login port is available: %s. %s", list,
                      needs_trust ? "If the certificate is from your own CA, use --trust FILE"
                                  : "Check the address and your network, or contact an operator");
}

/* Stores what the selected node reported about the cluster's nodes. The selected node is tried first next time. */
static void remember_nodes(const struct selection *selection)
{
    const json_t *description = selection->description;
    json_decref(selection->port->nodes);
    selection->port->nodes =
        json_pack("{s:s, s:s, s:s, s:s}", "login_addresses", get_string(description, "login_addresses"),
                  "ca_certificates", get_string(description, "ca_certificates"), "trust_domain",
                  get_string(description, "trust_domain"), "preferred", selection->winner->target->endpoint);
}

static void start_due_probes(struct selection *selection)
{
    int64_t now_ms = clock_boot_ms();
    for (struct probe *probe = selection->probes; probe < selection->probes + selection->n_started; probe++)
        if (probe->retry_ms != 0 && now_ms >= probe->retry_ms) {
            probe->retry_ms = 0;
            start_probe(probe, probe->expects_node);
        }
    if (selection->n_started < selection->n_targets && now_ms >= selection->next_ms) {
        bool has_result = selection->n_started == 0 && selection->port->is_unanswered;
        selection->next_ms = now_ms + (has_result ? NO_RESPONSE_STAGGER_MS : STAGGER_MS);
        start_next_probe(selection);
    }
}

/* Sets selection->winner to the first healthy node, and cancels the checks of the other nodes. */
static lapse_result select_node(struct selection *selection, struct lapse_error *error)
{
    int64_t retry_until_ms = selection->port->waits_for_quorum ? clock_boot_ms() + LIMIT_LOGIN_ELECTION_MS : 0;
    if (selection->given[0] == '\0')
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the login address is empty; use HOST or HOST:PORT");
    while (selection->winner == NULL && selection->n_failed < selection->n_targets) {
        CURLcode code;
        start_due_probes(selection);
        struct probe *probe = poll_requests(selection, &code);
        if (probe == NULL)
            continue;
        if (lapse_is_ok(finish_request(probe, code, &selection->description))) {
            selection->winner = probe;
        } else if (probe->is_untrusted && probe->expects_node) {
            start_probe(probe, false);
        } else {
            selection->next_ms = 0;
            if (probe->status == HTTP_UNAVAILABLE && clock_boot_ms() < retry_until_ms)
                probe->retry_ms = clock_boot_ms() + RETRY_MS;
            else
                selection->n_failed++;
        }
    }
    if (selection->winner == NULL)
        return report_failures(selection, error);
    for (struct probe *probe = selection->probes; probe < selection->probes + selection->n_started; probe++)
        if (probe != selection->winner)
            close_probe(probe);
    remember_nodes(selection);
    return lapse_ok();
}

lapse_result login_describe(struct login_endpoint *port, json_t **response, struct lapse_error *error)
{
    struct selection *selection = selection_new(port);
    lapse_result result = select_node(selection, error);
    if (lapse_is_ok(result))
        *response = json_incref(selection->description);
    selection_free(selection);
    return result;
}

/* --- sending a request -------------------------------------------------------------------------------------------- */

static void deliver_rotated_token(const struct probe *probe, const struct login_request *request)
{
    json_t *failure = json_loadb((const char *)probe->received.data, probe->received.len, 0, NULL);
    if (*get_string(failure, "refresh_token") != '\0')
        request->on_rotated(request->arg, get_string(failure, "refresh_token"));
    json_decref(failure);
}

/* Sends the request to the selected node. Sets `*has_response` if an HTTP response arrived. */
static lapse_result send_request(struct selection *selection, const struct login_request *request, json_t **response,
                                 bool *has_response, struct lapse_error *error)
{
    struct probe *probe = selection->winner;
    CURLcode code;
    char *body = json_dumps(request->body, JSON_COMPACT);
    CHECK(body != NULL);
    start_request(probe, request->method, body, LIMIT_LOGIN_RESPONSE_MS);
    while (poll_requests(selection, &code) == NULL)
        continue;
    explicit_bzero(body, strlen(body));
    free(body);
    lapse_result result = finish_request(probe, code, response);
    *has_response = code == CURLE_OK;
    if (lapse_is_ok(result))
        return result;
    if (*has_response && request->on_rotated != NULL)
        deliver_rotated_token(probe, request);
    if (*has_response)
        return lapse_fail(error, result.code, "%s", probe->error.message);
    selection->port->is_unanswered = selection->port->is_unanswered || probe->is_sent;
    return lapse_fail(error, LAPSE_UNAVAILABLE, "the login port at %s did not respond (%s); run the command again",
                      name_target(selection, probe->target), probe->error.message);
}

/* The progress of one login_call. */
struct call {
    struct login_endpoint *port;
    const struct login_request *request;
    bool may_retry;
    char rejected_by[LOGIN_ADDRESS_SIZE]; /* The endpoint whose error response was the last result, if any. */
};

/* Selects a node and sends the request. Keeps the `previous` result if the node that returned it is still the first
 * healthy one: the cause is then elsewhere, for example at the provider. */
static lapse_result attempt_call(struct call *call, lapse_result previous, json_t **response, struct lapse_error *error)
{
    const struct login_request *request = call->request;
    struct selection *selection = selection_new(call->port);
    bool has_response = false;
    call->may_retry = false;
    lapse_result result = select_node(selection, error);
    if (lapse_is_ok(result) && strcmp(selection->winner->target->endpoint, call->rejected_by) == 0)
        result = previous;
    if (lapse_is_ok(result) && request->before_send != NULL)
        result = request->before_send(request->arg, request->body, error);
    if (lapse_is_ok(result)) {
        result = send_request(selection, request, response, &has_response, error);
        call->may_retry = !request->is_single_use && (result.code == LAPSE_UNAVAILABLE || result.code == LAPSE_UNKNOWN);
    }
    if (has_response)
        memcpy(call->rejected_by, selection->winner->target->endpoint, sizeof call->rejected_by);
    selection_free(selection);
    return result;
}

lapse_result login_call(struct login_endpoint *port, const struct login_request *request, json_t **response,
                        struct lapse_error *error)
{
    struct call call = {.port = port, .request = request, .may_retry = true};
    lapse_result result = lapse_ok();
    for (int i = 0; i < LIMIT_LOGIN_SENDS && call.may_retry; i++)
        result = attempt_call(&call, result, response, error);
    json_decref(request->body);
    return result;
}
