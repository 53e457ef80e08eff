/* SHA-256 by OpenSSL. Each thread reuses one context, because creating a context costs as much as hashing an event. */
#ifndef LAPSE_BASE_SHA256_H
#define LAPSE_BASE_SHA256_H

#include "base/bytes.h"

#define SHA256_BYTES 32

/* Hashes the concatenation of `n` pieces. `out` may overlap one of the pieces. */
void sha256_of(const struct slice *pieces, size_t n, uint8_t out[SHA256_BYTES]);

#endif
