/* Loads a node's certificate, key, CA certificates and deny list at startup, and again when their files change or a
 * reload is requested. Invalid files never replace working ones, and never delay a revocation (tls_identity_renew). All
 * functions run on the core loop's thread. */
#ifndef LAPSE_NODE_CERTIFICATES_H
#define LAPSE_NODE_CERTIFICATES_H

#include "net/tls/tls_watch.h"
#include "node/config/config.h"

struct certificates_handler {
    /* Reports a new TLS identity, which is borrowed. New connections must use this identity, and open connections whose
     * certificates it rejects must be closed. */
    void (*on_renewed)(void *arg, struct tls_identity *identity);
    /* Reports why the changed files were rejected, or "" if they were loaded. */
    void (*on_checked)(void *arg, const char *error);
};

/* Do not move or free this struct until the loop has finished after certificates_close. */
struct certificates {
    const struct config *config; /* Names the files. */
    struct tls_identity *identity;
    struct certificates_handler handler;
    void *arg;
    struct tls_watch watch;
};

/* Returns the files that `config` names. The result points into `config`. */
struct tls_files certificates_files(const struct config *config);
/* Loads the files and starts watching them. Borrows `config`. Fails like tls_identity_load and
 * tls_identity_verify. */
lapse_result certificates_open(struct certificates *certificates, uv_loop_t *loop, const struct config *config,
                               struct certificates_handler handler, void *arg,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Reads the files that `fresh` names and watches them from now on. The caller must update
 * its own configuration to name them too. Changes nothing on failure. */
lapse_result certificates_reload(struct certificates *certificates, const struct config *fresh,
                                 struct lapse_error *error) LAPSE_MUST_USE;
/* Stops the callbacks. `identity` remains valid until certificates_free. */
void certificates_close(struct certificates *certificates);
void certificates_free(struct certificates *certificates);

#endif
