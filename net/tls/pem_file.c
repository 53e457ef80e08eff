#include "net/tls/pem_file.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <openssl/pem.h>

#include "base/private_file.h"
#include "base/split.h"
#include "net/tls/limits.h"

#define BEGIN "-----BEGIN "

static lapse_result read_fd(int fd, const char *path, bool secret, struct buf *out, struct lapse_error *error)
{
    struct stat status;
    if (fstat(fd, &status) != 0 || !S_ISREG(status.st_mode))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s is not a file", path);
    /* A key must not be accessible to other users. Root may share a key with a group, as with Debian's ssl-cert
     * group. */
    const bool is_shared_by_root = status.st_uid == 0 && (status.st_mode & S_IRWXO) == 0;
    if (secret && !file_is_private(path, &status) && !is_shared_by_root)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the key %s can be read by others; restrict it with chmod 600%s", path,
                          file_group_hint(&status));
    if (status.st_size < 0 || !lapse_is_ok(buf_reserve(out, (size_t)status.st_size)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s is larger than %u bytes", path, LIMIT_TLS_FILE);
    while (out->len < (size_t)status.st_size) {
        ssize_t n = read(fd, out->data + out->len, (size_t)status.st_size - out->len);
        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0)
            return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot read %s: %s", path, strerror(errno));
        if (n == 0)
            break;
        out->len += (size_t)n;
    }
    return lapse_ok();
}

lapse_result pem_file_read(const char *path, bool secret, struct buf *out, struct lapse_error *error)
{
    buf_init(out, LIMIT_TLS_FILE);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot open %s: %s", path, strerror(errno));
    lapse_result result = read_fd(fd, path, secret, out, error);
    (void)close(fd);
    return result;
}

lapse_result pem_file_as_argument_error(lapse_result result, struct lapse_error *error)
{
    if (result.code != LAPSE_UNAVAILABLE)
        return result;
    if (error != NULL)
        error->code = LAPSE_INVALID_ARGUMENT;
    return lapse_failed(LAPSE_INVALID_ARGUMENT);
}

BIO *pem_bio(const struct buf *bytes)
{
    return BIO_new_mem_buf(bytes->len == 0 ? "" : (const char *)bytes->data, (int)bytes->len);
}

int pem_no_passphrase(char *buffer, int size, int writing, void *arg)
{
    (void)buffer, (void)size, (void)writing, (void)arg;
    return -1;
}

/* Returns the number of the first line after line `after` that has `first` and, behind it, `second`. Returns 0 if there
 * is none. Lines that start with "#" are skipped. */
static unsigned find_line(struct slice text, unsigned after, const char *first, const char *second)
{
    struct slice line;
    for (unsigned number = 1; split_next(&text, '\n', &line); number++) {
        const uint8_t *at = line.len == 0 ? NULL : memmem(line.data, line.len, first, strlen(first));
        if (number > after && at != NULL && line.data[0] != '#' &&
            memmem(at, (size_t)(line.data + line.len - at), second, strlen(second)) != NULL)
            return number;
    }
    return 0;
}

lapse_result pem_file_fail_block(struct slice text, const char *path, const char *label, enum lapse_code code,
                                 struct lapse_error *error)
{
    const unsigned line = find_line(text, 0, BEGIN, label);
    if (line == 0)
        return lapse_fail(error, code,
                          "%s:1: the file has no PEM block of the type %s; check that it is the right file, and that "
                          "it is neither DER nor UTF-16",
                          path, label);
    return lapse_fail(error, code,
                      "%s:%u: this PEM block is indented, incomplete or damaged; copy it again, with its line breaks",
                      path, line);
}

lapse_result pem_file_check_single(struct slice text, const char *path, const char *label, enum lapse_code code,
                                   struct lapse_error *error)
{
    const unsigned second = find_line(text, find_line(text, 0, BEGIN, label), BEGIN, label);
    if (second == 0)
        return lapse_ok();
    return lapse_fail(error, code, "%s:%u: a second %s would have no effect; keep only one of them", path, second,
                      label);
}

static lapse_result fail_key(struct slice text, const char *path, struct lapse_error *error)
{
    const unsigned line = find_line(text, 0, "ENCRYPTED", "");
    if (line == 0)
        return pem_file_fail_block(text, path, "PRIVATE KEY", LAPSE_UNAVAILABLE, error);
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                      "%s:%u: the private key must be unencrypted; use the output of `openssl pkey -in FILE`", path,
                      line);
}

lapse_result pem_file_key(const char *path, EVP_PKEY **key, struct lapse_error *error)
{
    struct buf bytes;
    lapse_result result = pem_file_read(path, true, &bytes, error);
    if (lapse_is_ok(result)) {
        BIO *bio = pem_bio(&bytes);
        EVP_PKEY *read = PEM_read_bio_PrivateKey(bio, NULL, pem_no_passphrase, NULL);
        BIO_free(bio);
        if (read == NULL)
            result = fail_key(buf_slice(&bytes), path, error);
        else
            *key = read;
    }
    buf_wipe(&bytes);
    return result;
}
