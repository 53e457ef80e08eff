/* Vault as a system under test: integrated Raft storage, and the database secrets engine with one PostgreSQL server.
 *
 * An item is a lease of database credentials. Its synchronous revocation returns when Vault has dropped the role. Vault
 * has no stream of revocations, so there are no watchers. Each call has its own connection and uses HTTP/1.0, so that
 * a call that hangs delays no other call. Standbys redirect calls instead of forwarding them, because a standby
 * that has forwarded calls to a frozen node stays blocked long after the election. Included only by this directory. */
#ifndef LAPSE_BENCH_PEERS_VAULT_VAULT_H
#define LAPSE_BENCH_PEERS_VAULT_VAULT_H

#include "bench/databases/databases.h"
#include "bench/peers/peer.h"

#define VAULT_REQUEST_SIZE 2048
#define VAULT_RESPONSE_SIZE 8192
#define VAULT_VALUE_SIZE 128
#define VAULT_CREDENTIALS_PATH "database/creds/bench"

struct vault {
    struct peer peer;
    struct databases postgres;
    char token[VAULT_VALUE_SIZE], unseal_key[VAULT_VALUE_SIZE];
    char (*leases)[VAULT_VALUE_SIZE]; /* The lease ID of each item. */
};

static inline struct vault *vault_of(struct system *system)
{
    return CONTAINER_OF(peer_of(system), struct vault, peer);
}

/* Formats a request for /v1/`path`: a POST of `json`, or a GET if that is NULL. */
void vault_format_request(const struct vault *vault, const char *path, const char *json, char out[VAULT_REQUEST_SIZE]);
void vault_format_revocation(const struct vault *vault, const char *lease, char out[VAULT_REQUEST_SIZE]);
/* Returns the HTTP status of a response, or 0 if it has none. */
int vault_status(const char *response);
/* Fails unless the status is 2xx: with UNAVAILABLE if a retry may succeed, otherwise with INTERNAL. */
lapse_result vault_check_response(const char *response, struct lapse_error *error) LAPSE_MUST_USE;

lapse_result vault_writer_open(struct system *system, struct bench_loop *loop, uint32_t node,
                               struct system_writer **writer, struct lapse_error *error);
void vault_writer_close(struct system_writer *writer);
void vault_item_make(struct system_writer *writer, uint32_t item, int64_t ttl_ms, system_done done, void *arg);
void vault_item_end(struct system_writer *writer, uint32_t item, system_done done, void *arg);

#endif
