/* The receiving side of HAProxy's PROXY protocol, versions 1 and 2. A load balancer sends one header at the start of
 * each connection, which contains the address of its client.
 *
 * The header is not authenticated, so a listener never guesses whether it is present. It is required from the listed
 * load balancers, and rejected from all other peers. */
#ifndef LAPSE_NET_PROXY_PROTOCOL_H
#define LAPSE_NET_PROXY_PROTOCOL_H

#include <sys/socket.h>

#include "base/bytes.h"

/* Maximum length of a version 1 header, which also exceeds the fixed part of a version 2 header. */
#define PROXY_PROTOCOL_V1_MAX 107u

/* The load balancers of one listener. The callbacks run on the listener's thread, and `host` is a numeric address. */
struct proxy_protocol {
    bool (*is_load_balancer)(void *arg, const char *host);
    /* Reports a rejected connection, at most once in 10 s. */
    void (*on_rejected)(void *arg, const char *host, const char *reason);
    void *arg;
    int64_t next_report_ms; /* Private; initially 0. */
};

enum proxy_protocol_status { PROXY_PROTOCOL_INCOMPLETE, PROXY_PROTOCOL_COMPLETE, PROXY_PROTOCOL_REJECTED };

/* Reads the header of one connection. It owns no memory. */
struct proxy_protocol_reader {
    struct proxy_protocol *protocol;
    bool is_from_load_balancer;
    /* The peer's address, until a complete header replaces it with the client's. A header without a client, such as
     * that of a health check, leaves it unchanged. */
    struct sockaddr_storage address;
    size_t len;                           /* Number of bytes consumed. */
    uint8_t front[PROXY_PROTOCOL_V1_MAX]; /* The first of those bytes. */
};

/* Starts reading a connection from `peer`. `protocol` must outlive the reader. */
void proxy_protocol_begin(struct proxy_protocol_reader *reader, struct proxy_protocol *protocol,
                          const struct sockaddr_storage *peer);
/* Consumes the header from the front of `bytes`, which must not be empty, and leaves the data that follows it. It
 * consumes nothing from a peer that is not a load balancer. Call it again only after INCOMPLETE. */
enum proxy_protocol_status proxy_protocol_read(struct proxy_protocol_reader *reader, struct slice *bytes);

#endif
