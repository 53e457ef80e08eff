#include "base/sha256.h"

#include <openssl/evp.h>
#include <pthread.h>

#include "base/check.h"

static _Thread_local EVP_MD_CTX *context;
static pthread_key_t key; /* The key's destructor frees the context when the thread exits. */
static pthread_once_t key_once = PTHREAD_ONCE_INIT;

static void free_context(void *thread_context)
{
    EVP_MD_CTX_free(thread_context);
}

static void create_key(void)
{
    CHECK(pthread_key_create(&key, free_context) == 0);
}

/* Creates the thread's context and selects the algorithm once, because OpenSSL looks it up under a lock on each
 * selection. */
static void create_context(void)
{
    context = EVP_MD_CTX_new();
    CHECK(context != NULL && pthread_once(&key_once, create_key) == 0 && pthread_setspecific(key, context) == 0);
    CHECK(EVP_DigestInit_ex2(context, EVP_sha256(), NULL) == 1);
}

void sha256_of(const struct slice *pieces, size_t n, uint8_t out[SHA256_BYTES])
{
    unsigned len = 0;
    if (context == NULL)
        create_context();
    CHECK(EVP_DigestInit_ex2(context, NULL, NULL) == 1);
    for (size_t i = 0; i < n; i++)
        CHECK(EVP_DigestUpdate(context, pieces[i].data, pieces[i].len) == 1);
    CHECK(EVP_DigestFinal_ex(context, out, &len) == 1 && len == SHA256_BYTES);
}
