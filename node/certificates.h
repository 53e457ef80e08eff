/* A node's certificate, key, authorities and deny list: read at the start, and again whenever their files have changed
 * or somebody asks for it. Unusable files never replace working ones. On the core loop's thread. */
#ifndef LAPSE_NODE_CERTIFICATES_H
#define LAPSE_NODE_CERTIFICATES_H

#include "net/tls/tls_watch.h"
#include "node/config/config.h"

/* New connections are to use `identity` (borrowed), and those that don't verify any more are to end. */
typedef void (*certificates_renewed_cb)(void *arg, struct tls_identity *identity);

/* The struct must not move or be freed until the loop has ended after _close. */
struct certificates {
    const struct config *config; /* says which files */
    struct tls_identity *identity;
    certificates_renewed_cb renewed;
    void *arg;
    struct tls_watch watch;
};

/* The files that `config` names; borrows it. */
struct tls_files certificates_files(const struct config *config);
/* Borrows `config`. As tls_identity_load. */
lapse_result certificates_open(struct certificates *certificates, uv_loop_t *loop, const struct config *config,
                               certificates_renewed_cb renewed, void *arg, struct lapse_error *error) LAPSE_MUST_USE;
/* Reads the files that `fresh` names, changed or not. They are the ones to watch from then on, so the caller's own
 * configuration has to name them, too. On failure nothing changes. */
lapse_result certificates_reload(struct certificates *certificates, const struct config *fresh,
                                 struct lapse_error *error) LAPSE_MUST_USE;
/* No callback follows; `identity` stays until _free. */
void certificates_close(struct certificates *certificates);
void certificates_free(struct certificates *certificates);

#endif
