/* Resolves host names in the background and remembers the last good addresses of each
 * (docs/concepts/failover.md).
 *
 * The cache belongs to the process, and any thread may call these functions. A name has at most one lookup in progress.
 * It runs getaddrinfo on a detached thread, so it occupies no shared thread pool and does not delay the process's exit.
 * Its result is cached even if every caller has timed out.
 *
 * A request starts a lookup, or joins the current one. If addresses are cached, it waits only briefly for that lookup.
 * So callers get current addresses while DNS is healthy, and the previous ones while it is slow or fails. */
#ifndef LAPSE_NET_RESOLVER_H
#define LAPSE_NET_RESOLVER_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/queue.h>
#include <sys/socket.h>

#include "base/result.h"
#include "net/limits.h"

#define RESOLVER_FILE_NAME "dns-cache"
/* Size of a numeric IPv6 address with an interface name. */
#define RESOLVER_ADDRESS_SIZE 64

/* The kind of server that a name denotes, which determines how old its cached addresses may be. */
enum resolver_use {
    RESOLVER_CLUSTER,  /* A node or a proxy of Lapse. Addresses of any age are used, and are saved in the cache file. */
    RESOLVER_VERIFIED, /* Another server that TLS authenticates. Addresses of any age are used. */
    /* A server that TLS does not authenticate. Addresses are used for LIMIT_RESOLVER_UNVERIFIED_MS after their
     * lookup. */
    RESOLVER_UNVERIFIED,
};

/* Numeric addresses in the order in which to try them, with alternating address families (RFC 8305, section 4). */
struct resolver_addresses {
    unsigned count;
    char items[LIMIT_RESOLVER_ADDRESSES][RESOLVER_ADDRESS_SIZE];
    /* The addresses come from the cache file, and this process's first lookup of the name is still in progress. */
    bool is_unconfirmed;
};

/* Converts a numeric IPv4 or IPv6 address. Returns false for anything else. */
bool resolver_parse_address(const char *text, uint16_t port, struct sockaddr_storage *address);

/* Returns the addresses of `host`, and blocks for at most `timeout_ms`. Fails as resolver_begin and resolver_finish. */
lapse_result resolver_resolve(const char *host, enum resolver_use use, uint32_t timeout_ms,
                              struct resolver_addresses *addresses, struct lapse_error *error) LAPSE_MUST_USE;

/* A DNS request of a caller that must not block. The caller sets `use`, `wake` and `arg`. */
struct resolver_request {
    enum resolver_use use;
    /* Called on another thread, possibly more than once, when a lookup has completed. It must not call the resolver. */
    void (*wake)(void *arg);
    void *arg;
    struct resolver_entry *entry;
    LIST_ENTRY(resolver_request) link;
};

/* Registers the request. `*wait_ms` holds the caller's timeout, and is set to the time to wait, which may be 0. The
 * caller calls resolver_finish after that time or after `wake`. Returns INVALID_ARGUMENT if `host` is not a valid name,
 * and RESOURCE_EXHAUSTED if too many names are being resolved. */
lapse_result resolver_begin(struct resolver_request *request, const char *host, uint32_t *wait_ms,
                            struct lapse_error *error) LAPSE_MUST_USE;
/* Unregisters the request and returns the best known addresses. If there are none, it returns DEADLINE_EXCEEDED while
 * the lookup is in progress, and UNAVAILABLE if the lookup has failed. */
lapse_result resolver_finish(struct resolver_request *request, struct resolver_addresses *addresses,
                             struct lapse_error *error) LAPSE_MUST_USE;

/* Starts a lookup of a name that the caller may need later, when DNS may be unavailable. */
void resolver_prefetch(const char *host, enum resolver_use use);
/* Starts a lookup of each name that this process has requested and last looked up at least `age_ms` ago. */
void resolver_refresh(uint32_t age_ms);
/* Moves an address to the end of the name's addresses, because its server accepted a connection and then failed. */
void resolver_demote(const char *host, const char *address);

/* Loads RESOLVER_FILE_NAME from `directory`, and saves it there whenever addresses change. The directory and its parent
 * are created when needed. Call it before the first request. `on_save_error` may be NULL, and runs on another thread.
 * Returns DATA_LOSS if the file is damaged. The file is then ignored, and replaced after the next successful lookup. */
lapse_result resolver_use_directory(const char *directory, void (*on_save_error)(const char *message),
                                    struct lapse_error *error) LAPSE_MUST_USE;

#endif
