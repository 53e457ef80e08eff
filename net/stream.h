/* A connected, ordered byte stream on a libuv loop. Implementations include TLS over TCP (net/tls/tls.h) and an
 * in-memory pair for tests and fuzzers (tests/support/stream_pair.h). Protocols such as HTTP/2 and the peer protocol
 * depend only on this header.
 *
 *   opening --> open --> closing --> closed
 *       \________________/
 *
 * All calls and callbacks run on the loop's thread. A call into the stream never runs a callback on the caller's
 * stack. */
#ifndef LAPSE_NET_STREAM_H
#define LAPSE_NET_STREAM_H

#include "base/bytes.h"
#include "base/limits.h"
#include "net/validity.h"

/* The peer's identity, from its verified certificate. */
struct stream_peer {
    char principal[LIMIT_PRINCIPAL + 1]; /* The certificate's only URI SAN. */
    char address[64];                    /* For logs, such as "127.0.0.1:34567". */
    uint8_t certificate_sha256[32];
    uint8_t key_sha256[32]; /* Hash of the public key's SubjectPublicKeyInfo in DER. */
    /* Set for a login certificate (net/pki/login_certificate.h). `validity` then ends when the login expires. The
     * certificate's own expiry applies only to new connections and new calls. */
    bool login;
    int64_t login_certificate_end_s; /* Expiry of a login certificate in Unix seconds, or 0 for other certificates. */
    uint64_t login_signer;           /* ID of the node that signed a login certificate, or 0 for other certificates. */
    struct validity validity;        /* The verified chain's validity, after which the connection is closed. */
};

struct stream;
struct turns;

/* The owner's callbacks, set with stream_set_handler. NULL members are skipped. */
struct stream_handler {
    /* The handshake is complete and the peer is verified. It is called at most once, before any other callback. */
    void (*on_open)(struct stream *stream, const struct stream_peer *peer);
    /* Receives bytes, which are valid only during the callback. */
    void (*on_data)(struct stream *stream, struct slice bytes);
    /* The send queue has dropped below LIMIT_STREAM_LOW_WATER after having reached it. */
    void (*on_drain)(struct stream *stream);
    /* The last callback, which runs exactly once, even after stream_close. The stream is freed when it returns. `cause`
     * gives the cause:
     * - OK: this side closed the stream.
     * - UNAVAILABLE: the peer closed it, or the network failed.
     * - UNAUTHENTICATED: the handshake failed, or the peer's certificate expired.
     * - DEADLINE_EXCEEDED: the peer stalled.
     * - CANCELLED: a client disconnected during the handshake, or presented no certificate. */
    void (*on_close)(struct stream *stream, const struct lapse_error *cause);
};

struct stream_ops {
    lapse_result (*write)(struct stream *stream, struct slice bytes);
    size_t (*pending)(const struct stream *stream);
    void (*pause_reading)(struct stream *stream, bool paused);
    void (*close)(struct stream *stream, const struct lapse_error *cause);
    lapse_result (*send)(struct stream *stream, struct slice bytes); /* If it is NULL, `write` is used. */
};

struct stream {
    const struct stream_ops *ops;
    struct stream_handler handler;
    void *owner; /* For use by the handler. */
    /* The scheduler of the work for this peer, and the peer's owner in it (base/turns.h). They are set before on_open.
     * `turns` is NULL if that work is never delayed. */
    struct turns *turns;
    uint32_t turn_owner;
};

static inline void stream_set_handler(struct stream *stream, struct stream_handler handler, void *owner)
{
    stream->handler = handler;
    stream->owner = owner;
}

/* Queues a copy of `bytes`. The writes of one loop iteration are coalesced into as few records and system calls as
 * possible. Returns RESOURCE_EXHAUSTED, and queues nothing, if the send limit would be exceeded. Returns
 * FAILED_PRECONDITION if the stream is not open. */
static inline LAPSE_MUST_USE lapse_result stream_write(struct stream *stream, struct slice bytes)
{
    return stream->ops->write(stream, bytes);
}
/* Like stream_write, but sends the bytes immediately and without a copy if the queue is empty. Use it when the caller
 * has already coalesced its output. */
static inline LAPSE_MUST_USE lapse_result stream_send(struct stream *stream, struct slice bytes)
{
    return (stream->ops->send != NULL ? stream->ops->send : stream->ops->write)(stream, bytes);
}
/* Returns the number of queued bytes that the kernel has not accepted yet. */
static inline size_t stream_pending(const struct stream *stream)
{
    return stream->ops->pending(stream);
}
/* Pauses or resumes reading. While the stream is paused, on_data is not called and the receive window fills. A close by
 * the peer is detected only after resuming. */
static inline void stream_pause_reading(struct stream *stream, bool paused)
{
    stream->ops->pause_reading(stream, paused);
}
/* Starts closing the stream. Queued bytes are sent first unless `cause`, which may be NULL, is an error. The only
 * remaining callback is on_close, which the loop calls later. Repeated calls have no effect. */
static inline void stream_close(struct stream *stream, const struct lapse_error *cause)
{
    stream->ops->close(stream, cause);
}

#endif
