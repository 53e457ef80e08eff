#include "base/hash_table.h"

#include <pthread.h>
#include <sys/random.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "base/check.h"

static uint8_t secret[XXH3_SECRET_DEFAULT_SIZE];

static void generate_secret(void)
{
    CHECK(getentropy(secret, sizeof secret) == 0);
}

uint64_t hash_keyed(struct slice bytes)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    CHECK(pthread_once(&once, generate_secret) == 0);
    return XXH3_64bits_withSecret(bytes.data, bytes.len, secret, sizeof secret);
}
