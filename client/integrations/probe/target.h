/* A probe target, as seen by a client. Each kind uses a real client: http.c, postgresql.c and exec.c.
 *
 * A call blocks for at most the target's timeout. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROBE_TARGET_H
#define LAPSE_CLIENT_INTEGRATIONS_PROBE_TARGET_H

#include "client/integrations/probe/config.h"

/* PROBE_DENIED requires evidence in the response that Lapse denied the access. Otherwise a banned address, a failed
 * application or a network outage would look like a successful revocation. */
enum probe_outcome { PROBE_ALLOWED, PROBE_DENIED, PROBE_UNKNOWN };

#define PROBE_MESSAGE_SIZE 320

struct probe_response {
    enum probe_outcome outcome;
    /* The server, or its host, explicitly rejected the client. This shows that a bypass route is closed. It does not
     * show that a revocation was enforced, because the rejection need not come from Lapse. */
    bool is_rejected;
    char message[PROBE_MESSAGE_SIZE]; /* The target's response, for display. */
};

/* The prober's identity, and the certificate that it presents when a target requests one. */
struct probe_identity {
    const char *certificate, *key, *ca_file;
    char principal[LIMIT_PRINCIPAL + 1]; /* From the certificate. */
};

enum probe_stream { PROBE_STREAM_CLOSED, PROBE_STREAM_IDLE, PROBE_STREAM_RECEIVING };

struct probe_connection; /* An admitted connection. */

struct probe_driver {
    /* Connects as a new client and sends one request. `address` is the target's own address or one of its `bypasses`
     * entries. Returns NULL unless the result is PROBE_ALLOWED. */
    struct probe_connection *(*attempt)(const struct probe_target *target, const char *address,
                                        const struct probe_identity *identity, struct probe_response *response);
    /* Sends another request on the same connection. */
    void (*request)(struct probe_connection *client, struct probe_response *response);
    void (*close)(struct probe_connection *client); /* accepts NULL */
    /* Set only for databases. `begin_statement` starts a statement without waiting for it. The statement holds a lock
     * named after the target and the prober, and runs for `for_s` seconds unless it is terminated. `find_statement`
     * reports PROBE_ALLOWED if such a statement still holds the lock. */
    void (*begin_statement)(struct probe_connection *client, uint32_t for_s);
    void (*find_statement)(struct probe_connection *client, struct probe_response *response);
    /* Set only for HTTP. Discards the data that has arrived for the last request, without blocking, and returns the
     * state of the response. */
    enum probe_stream (*read_stream)(struct probe_connection *client);
};

extern const struct probe_driver probe_driver_http, probe_driver_postgresql, probe_driver_exec;
const struct probe_driver *probe_driver_of(enum probe_kind kind);

/* Fills `response` with the result and the message, reduced to one line. The kinds use this. */
void probe_response(struct probe_response *response, enum probe_outcome outcome, const char *format, ...)
    LAPSE_PRINTF(3, 4);
/* Returns true if `message` contains one of the NULL-terminated `strings`. */
bool probe_contains_any(struct slice message, const char *const *strings);
/* Returns PROBE_DENIED if `message` contains the target's configured denial string or, if there is none, one of the
 * NULL-terminated `usual` strings. Otherwise returns PROBE_UNKNOWN. */
enum probe_outcome probe_classify_error(const struct probe_target *target, const char *message,
                                        const char *const *usual);

#endif
