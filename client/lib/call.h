/* The implementation that all calls share. Each call adds a `struct call_method` and a typed wrapper (schema.ini). */
#ifndef LAPSE_CLIENT_LIB_CALL_H
#define LAPSE_CLIENT_LIB_CALL_H

#include "client/lib/client.h"
#include "client/lib/codec.h"

#define CALL_NO_REQUEST_ID SIZE_MAX

struct call_method {
    const char *path;
    const struct codec_message *input, *output;
    /* Offset of the request ID in the argument struct; CALL_NO_REQUEST_ID if the method has no request ID. */
    size_t request_id_offset;
    bool takes_time;    /* The method may block for a long time, so a slow response does not indicate a failed node. */
    bool delivers_once; /* The stream is not retried after its first message, so no message is delivered twice. */
    /* Offset of an `enum lapse_wait` whose default is sent as ENFORCED, or 0. The first member is the request ID. */
    size_t wait_offset;
};

/* Delivers the outcome of a call exactly once, on the client's thread. `result` is the method's output struct, or NULL
 * after a failure. `callback` is the one passed to call_start; the typed wrapper casts it back. */
typedef void (*call_deliver)(void (*callback)(void), void *arg, const void *result, const struct lapse_error *error);

/* Delivers each message of a server stream as it arrives, including the last one. */
typedef void (*call_deliver_message)(void *arg, const void *message);

struct call_callback {
    call_deliver deliver;
    void (*callback)(void);
    void *arg;
    call_deliver_message deliver_message; /* NULL unless the method is a stream. */
};

/* Starts an asynchronous call. If `args` is NULL, all arguments have their defaults. api.h lists the errors. */
lapse_result call_start(struct lapse_client *client, const struct call_method *method, const void *args,
                        uint32_t timeout_ms, struct call_callback callback, struct lapse_call **call,
                        struct lapse_error *error) LAPSE_MUST_USE;
/* Starts a call, waits for its outcome, and moves the output into `result`. */
lapse_result call_blocking(struct lapse_client *client, const struct call_method *method, const void *args,
                           uint32_t timeout_ms, void *result, struct lapse_error *error) LAPSE_MUST_USE;
/* Like call_blocking, for a server stream. Each message is passed to `deliver_message`, and no output is returned. */
lapse_result call_blocking_stream(struct lapse_client *client, const struct call_method *method, const void *args,
                                  uint32_t timeout_ms, call_deliver_message deliver_message, void *arg,
                                  struct lapse_error *error) LAPSE_MUST_USE;

/* --- Opaque messages, for callers that forward calls without knowing their types ---------------------------------- */

struct call_message {
    struct lapse_bytes bytes;
    /* For a call's arguments, a copy of the request ID that is encoded in `bytes`; NULL if the method has none. */
    const char *request_id;
};
/* The codec for the input and output of an opaque method. Such a method's request_id_offset is CALL_MESSAGE_REQUEST_ID
 * or CALL_NO_REQUEST_ID. */
extern const struct codec_message call_message_codec;
#define CALL_MESSAGE_REQUEST_ID offsetof(struct call_message, request_id)

#endif
