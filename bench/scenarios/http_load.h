/* Generates HTTP/1.1 load over persistent connections, in a closed loop with one request per connection at a time. It
 * uses epoll on the caller's thread. */
#ifndef LAPSE_BENCH_SCENARIOS_HTTP_LOAD_H
#define LAPSE_BENCH_SCENARIOS_HTTP_LOAD_H

#include "bench/report/report.h"

#define HTTP_LOAD_CONNECTIONS_MAX 1024

struct http_load {
    uint16_t port;       /* A port on 127.0.0.1. */
    const char *request; /* The complete request, including the empty line. */
    uint32_t connections;
    uint32_t ms;
};

struct http_outcome {
    uint64_t ok, others; /* Numbers of responses with status 200 or 204, and with any other status. */
    int other_status;    /* An example of another status that was received. */
    double per_s;        /* Responses per second. */
};

/* Runs the load, and adds each response's latency to `samples`. Returns UNAVAILABLE if a connection cannot be opened or
 * breaks, or CANCELLED. */
lapse_result http_load_run(const struct http_load *load, struct samples *samples, struct http_outcome *outcome,
                           struct lapse_error *error) LAPSE_MUST_USE;
/* Sends one request, and sets `*status` from the response. Returns UNAVAILABLE as http_load_run does. */
lapse_result http_load_once(uint16_t port, const char *request, int *status, struct lapse_error *error) LAPSE_MUST_USE;

#endif
