#include "node/shared/call_metrics.h"

#include <stdio.h>

#include "base/check.h"

#define METHODS_MAX 128u
#define CODES (LAPSE_UNAUTHENTICATED + 1)
#define LABELS_SIZE 192
#define FROM_US 100

static struct {
    _Atomic(const char *) path; /* For example "/lapse.v1.Grants/Get". */
    _Atomic(bool) streams;
    _Atomic(uint64_t) begun, ended[CODES];
    struct histogram took;
} methods[METHODS_MAX];
static _Atomic(size_t) n_methods;

/* Spelled as in gRPC's Go libraries. */
static const char *const codes[CODES] = {
    "OK",       "Canceled",       "Unknown",          "InvalidArgument",   "DeadlineExceeded",
    "NotFound", "AlreadyExists",  "PermissionDenied", "ResourceExhausted", "FailedPrecondition",
    "Aborted",  "OutOfRange",     "Unimplemented",    "Internal",          "Unavailable",
    "DataLoss", "Unauthenticated"};

void call_metrics_name(const struct grpc_method *table, size_t n)
{
    CHECK(n <= METHODS_MAX);
    for (size_t i = 0; i < n; i++) {
        atomic_store(&methods[i].streams, table[i].client_streams || table[i].server_streams);
        atomic_store(&methods[i].path, table[i].path);
    }
    atomic_store(&n_methods, n);
}

void call_metrics_begun(size_t method)
{
    CHECK(method < METHODS_MAX);
    atomic_fetch_add_explicit(&methods[method].begun, 1, memory_order_relaxed);
}

void call_metrics_ended(size_t method, enum lapse_code code, int64_t took_us)
{
    CHECK(method < METHODS_MAX && (unsigned)code < CODES);
    atomic_fetch_add_explicit(&methods[method].ended[code], 1, memory_order_relaxed);
    if (!atomic_load_explicit(&methods[method].streams, memory_order_relaxed))
        histogram_add(&methods[method].took, took_us);
}

static const char *labels_of(size_t method, char out[LABELS_SIZE])
{
    const char *path = methods[method].path, *name = strrchr(path, '/');
    int service = name == path ? 0 : (int)(name - path) - 1; /* "/openapi.json" has no service. */
    (void)snprintf(out, LABELS_SIZE, "grpc_service=\"%.*s\",grpc_method=\"%s\"", service, path + 1, name + 1);
    return out;
}

static void write_codes(struct exposition *page, size_t method, const char *labels)
{
    char text[LABELS_SIZE + 40];
    for (size_t code = 0; code < CODES; code++) {
        uint64_t n = atomic_load_explicit(&methods[method].ended[code], memory_order_relaxed);
        (void)snprintf(text, sizeof text, "%s,grpc_code=\"%s\"", labels, codes[code]);
        if (n > 0 || code == LAPSE_OK)
            exposition_sample(page, "grpc_server_handled_total", text, (double)n);
    }
}

/* Writes no histogram for methods that were never called, which is most of them in most clusters. */
void call_metrics_write(struct exposition *page)
{
    char labels[LABELS_SIZE];
    size_t n = atomic_load(&n_methods);
    exposition_metric(page, "grpc_server_started_total", "counter", "Number of gRPC calls started");
    for (size_t i = 0; i < n; i++)
        exposition_sample(page, "grpc_server_started_total", labels_of(i, labels),
                          (double)atomic_load_explicit(&methods[i].begun, memory_order_relaxed));
    exposition_metric(page, "grpc_server_handled_total", "counter", "Number of gRPC calls completed, by status code");
    for (size_t i = 0; i < n; i++)
        write_codes(page, i, labels_of(i, labels));
    exposition_metric(page, "grpc_server_handling_seconds", "histogram",
                      "Time from receiving a unary gRPC request to sending its response");
    for (size_t i = 0; i < n; i++)
        if (!atomic_load(&methods[i].streams) && atomic_load_explicit(&methods[i].begun, memory_order_relaxed) > 0)
            exposition_histogram(page, "grpc_server_handling_seconds", labels_of(i, labels), &methods[i].took, FROM_US);
}
