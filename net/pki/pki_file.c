#include "net/pki/pki_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/pkcs12.h>

#include "base/check.h"
#include "base/replace_file.h"
#include "base/split.h"
#include "net/tls/certificate_file.h"
#include "net/tls/pem_file.h"

/* With these scrypt parameters, each guess at a passphrase costs five passes over 16 MiB. The memory cost cannot be
 * doubled, because OpenSSL refuses to read keys that need 32 MiB. */
#define SCRYPT_N 16384
#define SCRYPT_R 8
#define SCRYPT_P 5
/* Maximum size of the file of a private key, which may also contain certificates. */
#define PKI_KEY_FILE_MAX ((size_t)1 << 20)

lapse_result pki_failed(struct lapse_error *error, const char *what)
{
    char reason[160];
    ERR_error_string_n(ERR_peek_last_error(), reason, sizeof reason);
    ERR_clear_error();
    return lapse_fail(error, LAPSE_INTERNAL, "%s: OpenSSL error: %s", what, reason);
}

lapse_result pki_file_path(const char *dir, const char *name, const char *suffix, char out[PKI_PATH_SIZE],
                           struct lapse_error *error)
{
    int n = snprintf(out, PKI_PATH_SIZE, "%s/%s%s", dir, name, suffix);
    if (n < 0 || n >= PKI_PATH_SIZE)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the path of %s%s is too long", name, suffix);
    return lapse_ok();
}

lapse_result pki_file_create(const char *path, mode_t mode, BIO *bio, struct lapse_error *error)
{
    char *data = NULL;
    long len = BIO_get_mem_data(bio, &data);
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);
    if (fd < 0 && errno == EEXIST)
        return lapse_fail(error, LAPSE_ALREADY_EXISTS, "%s already exists; move it away or choose another name", path);
    if (fd < 0)
        return lapse_fail(error, LAPSE_INTERNAL, "cannot create %s: %s", path, strerror(errno));
    lapse_result result = file_write_all(fd, slice_of(data, (size_t)len)) && fsync(fd) == 0
                              ? lapse_ok()
                              : lapse_fail(error, LAPSE_INTERNAL, "cannot write %s: %s", path, strerror(errno));
    (void)close(fd);
    if (!lapse_is_ok(result))
        (void)unlink(path);
    return result;
}

lapse_result pki_file_replace(const char *path, BIO *bio, struct lapse_error *error)
{
    const struct replace_options options = {.mode = 0644, .follows_link = true};
    struct lapse_error cause;
    char *data = NULL;
    const long len = BIO_get_mem_data(bio, &data);
    if (!lapse_is_ok(replace_file(path, slice_of(data, (size_t)len), options, &cause)))
        return lapse_fail(error, LAPSE_INTERNAL, "%s", cause.message);
    return lapse_ok();
}

lapse_result pki_file_write_server_cas(const char *dir, struct lapse_error *error)
{
    char source[PKI_PATH_SIZE], path[PKI_PATH_SIZE];
    lapse_result result = pki_file_path(dir, "ca", ".pem", source, error);
    if (lapse_is_ok(result))
        result = pki_file_path(dir, "server-ca", ".crt", path, error);
    if (!lapse_is_ok(result))
        return result;
    struct certificate_file all;
    result = pem_file_as_argument_error(certificate_file_read(source, CERTIFICATE_FILE_CAS, &all, error), error);
    BIO *selected = certificate_file_select_server_cas(&all);
    if (lapse_is_ok(result))
        result = pki_file_replace(path, selected, error);
    BIO_free(selected);
    certificate_file_free(&all);
    return result;
}

/* Writes PKCS #8 with scrypt, because OpenSSL's default of 2,048 PBKDF2 rounds barely slows a brute-force attack. */
static bool write_encrypted(BIO *bio, EVP_PKEY *key, const char *passphrase)
{
    PKCS8_PRIV_KEY_INFO *plain = EVP_PKEY2PKCS8(key);
    X509_ALGOR *scheme = PKCS5_pbe2_set_scrypt(EVP_aes_256_cbc(), NULL, 16, NULL, SCRYPT_N, SCRYPT_R, SCRYPT_P);
    X509_SIG *encrypted =
        plain == NULL || scheme == NULL ? NULL : PKCS8_set0_pbe(passphrase, (int)strlen(passphrase), plain, scheme);
    bool done = encrypted != NULL && PEM_write_bio_PKCS8(bio, encrypted) == 1;
    if (encrypted == NULL)
        X509_ALGOR_free(scheme);
    X509_SIG_free(encrypted);
    PKCS8_PRIV_KEY_INFO_free(plain);
    return done;
}

/* The encoded key is held in a secure-memory BIO, which erases it when it is freed. */
lapse_result pki_key_write(const char *path, EVP_PKEY *key, const char *passphrase, struct lapse_error *error)
{
    lapse_result result;
    BIO *bio = BIO_new(BIO_s_secmem());
    if (bio == NULL || !(passphrase != NULL ? write_encrypted(bio, key, passphrase)
                                            : PEM_write_bio_PKCS8PrivateKey(bio, key, NULL, NULL, 0, NULL, NULL) == 1))
        result = pki_failed(error, "cannot encode a private key");
    else
        result = pki_file_create(path, 0600, bio, error);
    BIO_free(bio);
    return result;
}

/* The passphrase for the attempts to decrypt a key. */
struct attempt {
    const char *passphrase; /* NULL until the user has typed it. */
    char typed[PEM_BUFSIZE];
    bool is_trimmed;
};

static int supply_passphrase(char *buffer, int size, int writing, void *arg)
{
    struct attempt *attempt = arg;
    if (attempt->passphrase == NULL && PEM_def_callback(attempt->typed, sizeof attempt->typed - 1, writing, NULL) < 0)
        return -1;
    if (attempt->passphrase == NULL)
        attempt->passphrase = attempt->typed;
    const struct slice written = slice_str(attempt->passphrase);
    const struct slice passphrase = attempt->is_trimmed ? split_trim(written) : written;
    if (passphrase.len > (size_t)size)
        return -1;
    memcpy(buffer, passphrase.data, passphrase.len);
    return (int)passphrase.len;
}

static EVP_PKEY *decrypt_key(const struct buf *pem, struct attempt *attempt)
{
    BIO *bio = pem_bio(pem);
    EVP_PKEY *key = PEM_read_bio_PrivateKey(bio, NULL, supply_passphrase, attempt);
    BIO_free(bio);
    return key;
}

void pki_key_read_text(BIO *file, struct buf *pem)
{
    buf_init(pem, PKI_KEY_FILE_MAX);
    CHECK(lapse_is_ok(buf_reserve(pem, pem->max)));
    for (size_t n = 0; pem->len < pem->max && BIO_read_ex(file, pem->data + pem->len, pem->max - pem->len, &n) == 1;)
        pem->len += n;
}

EVP_PKEY *pki_key_read(BIO *file, const char *passphrase)
{
    struct attempt attempt = {.passphrase = passphrase, .is_trimmed = true};
    struct buf pem;
    pki_key_read_text(file, &pem);
    EVP_PKEY *key = decrypt_key(&pem, &attempt);
    const struct slice written = slice_str(attempt.passphrase);
    /* OpenSSL's commands, and 1.0.0-rc.4 and earlier, encrypt with the whole line, including a carriage return. */
    attempt.is_trimmed = false;
    if (key == NULL && split_trim(written).len < written.len)
        key = decrypt_key(&pem, &attempt);
    OPENSSL_cleanse(attempt.typed, sizeof attempt.typed);
    buf_wipe(&pem);
    ERR_clear_error();
    return key;
}

lapse_result pki_read_passphrase(const char *path, char line[PEM_BUFSIZE], const char **passphrase,
                                 struct lapse_error *error)
{
    const char *variable = getenv("LAPSE_PASSPHRASE_FILE");
    if (path == NULL && variable != NULL && *variable != '\0')
        path = variable;
    *passphrase = NULL;
    if (path == NULL)
        return lapse_ok();
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "cannot read the passphrase from %s: %s", path,
                          strerror(errno));
    if (fgets(line, PEM_BUFSIZE, file) == NULL)
        line[0] = '\0';
    (void)fclose(file);
    line[strcspn(line, "\n")] = '\0';
    *passphrase = line;
    return lapse_ok();
}
