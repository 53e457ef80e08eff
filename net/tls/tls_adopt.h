/* A stream over a TLS connection that another library has established and verified, such as libpq's connection to a
 * database. The rules of net/tls/tls.h do not apply, because that library's configuration determines which peers are
 * accepted. */
#ifndef LAPSE_NET_TLS_TLS_ADOPT_H
#define LAPSE_NET_TLS_TLS_ADOPT_H

#include <uv.h>

#include "net/stream.h"

/* Creates a stream from an established OpenSSL connection `ssl` on the non-blocking socket `fd`. The stream uses both
 * exclusively until it calls `release`, once and before on_close, which must free them. The stream is already open, so
 * on_open is not called. Returns UNAVAILABLE, without calling `release`, if `fd` cannot be polled. */
lapse_result tls_adopt(uv_loop_t *loop, void *ssl, int fd, void (*release)(void *arg), void *arg,
                       struct stream_handler handler, void *owner, struct stream **stream,
                       struct lapse_error *error) LAPSE_MUST_USE;

#endif
