/* Small amounts of random bytes. They are fetched from OpenSSL in large batches, because each call costs as much as
 * generating hundreds of bytes. Every byte is returned once and then erased. Bytes are not shared between threads or
 * with a forked child. Long-lived keys must be generated directly with OpenSSL instead. */
#ifndef LAPSE_BASE_RANDOM_H
#define LAPSE_BASE_RANDOM_H

#include <stddef.h>

/* random_bytes fills at most this many bytes per call. It aborts the process if no randomness is available. */
#define RANDOM_BYTES_MAX 64
void random_bytes(void *out, size_t len);

#endif
