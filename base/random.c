/* Each thread has a buffer in a separate page. The kernel zeroes that page in a child process, and a zeroed buffer is
 * empty, so a child never reuses its parent's bytes. */
#include "base/random.h"

#include <openssl/rand.h>
#include <pthread.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>

#include "base/check.h"

struct random_bytes {
    size_t left; /* Number of unused bytes at the start of `bytes`. It is 0 after a fork. */
    uint8_t bytes[1024];
};

static _Thread_local struct random_bytes *buffer;
static pthread_key_t key; /* The key's destructor unmaps the buffer's page when the thread exits. */
static pthread_once_t key_once = PTHREAD_ONCE_INIT;

static void free_buffer(void *thread_buffer)
{
    OPENSSL_cleanse(thread_buffer, sizeof(struct random_bytes));
    CHECK(munmap(thread_buffer, sizeof(struct random_bytes)) == 0);
}

static void create_key(void)
{
    CHECK(pthread_key_create(&key, free_buffer) == 0);
}

static void create_buffer(void)
{
    void *page = mmap(NULL, sizeof(struct random_bytes), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    CHECK(page != MAP_FAILED && madvise(page, sizeof(struct random_bytes), MADV_WIPEONFORK) == 0);
    CHECK(pthread_once(&key_once, create_key) == 0 && pthread_setspecific(key, page) == 0);
    buffer = page;
}

void random_bytes(void *out, size_t len)
{
    CHECK(len <= RANDOM_BYTES_MAX);
    if (buffer == NULL)
        create_buffer();
    if (buffer->left < len) {
        CHECK(RAND_bytes(buffer->bytes, sizeof buffer->bytes) == 1);
        buffer->left = sizeof buffer->bytes;
    }
    buffer->left -= len;
    memcpy(out, buffer->bytes + buffer->left, len);
    OPENSSL_cleanse(buffer->bytes + buffer->left, len);
}
