/* A stream over a TLS connection that a library has made and verified: libpq's, to a database. The rules of
 * net/tls/tls.h don't apply there: the library's configuration decides who may be at the other end. */
#ifndef LAPSE_NET_TLS_TLS_ADOPT_H
#define LAPSE_NET_TLS_TLS_ADOPT_H

#include <uv.h>

#include "net/stream.h"

/* `ssl` (an SSL of OpenSSL) is open, its socket `fd` does not block, and nobody else uses them until `release`, which
 * frees both: called once, before on_close. It is open from the beginning, so no on_open comes. UNAVAILABLE: `fd` can't
 * be watched; `release` is not called then. */
lapse_result tls_adopt(uv_loop_t *loop, void *ssl, int fd, void (*release)(void *arg), void *arg,
                       struct stream_handler handler, void *owner, struct stream **stream,
                       struct lapse_error *error) LAPSE_MUST_USE;

#endif
