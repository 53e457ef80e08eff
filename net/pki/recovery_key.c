#include "net/pki/recovery_key.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <openssl/err.h>
#include <openssl/pem.h>

#include "base/check.h"
#include "base/limits.h"
#include "net/pki/pki_file.h"
#include "net/tls/pem_file.h"

#define STATEMENT_SIZE (LIMIT_CLUSTER + 2 * EPOCH_HASH_BYTES + 80)

/* --- Files -------------------------------------------------------------------------------------------------------- */

static lapse_result write_public(const char *path, EVP_PKEY *pair, struct lapse_error *error)
{
    lapse_result result;
    BIO *bio = BIO_new(BIO_s_mem());
    if (bio == NULL || PEM_write_bio_PUBKEY(bio, pair) != 1)
        result = pki_failed(error, "cannot encode a public key");
    else
        result = pki_file_create(path, 0644, bio, error);
    BIO_free(bio);
    return result;
}

/* Writes the public key first, so that a failure cannot leave a private key without its public key. */
static lapse_result write_key_pair(const char *dir, EVP_PKEY *pair, const char *passphrase, struct lapse_error *error)
{
    char path[PKI_PATH_SIZE], public_path[PKI_PATH_SIZE];
    lapse_result result = pki_file_path(dir, "recovery", ".key", path, error);
    if (lapse_is_ok(result))
        result = pki_file_path(dir, "recovery", ".pub", public_path, error);
    if (lapse_is_ok(result))
        result = write_public(public_path, pair, error);
    if (!lapse_is_ok(result))
        return result;
    result = pki_key_write(path, pair, passphrase, error);
    if (!lapse_is_ok(result))
        (void)unlink(public_path);
    return result;
}

lapse_result recovery_key_make(const char *dir, const char *passphrase, struct lapse_error *error)
{
    if (mkdir(dir, 0700) != 0 && errno != EEXIST)
        return lapse_fail(error, LAPSE_INTERNAL, "cannot create the directory %s: %s", dir, strerror(errno));
    EVP_PKEY *pair = EVP_PKEY_Q_keygen(NULL, NULL, "ED25519");
    lapse_result result =
        pair == NULL ? pki_failed(error, "cannot generate a key") : write_key_pair(dir, pair, passphrase, error);
    EVP_PKEY_free(pair);
    return result;
}

static lapse_result read_public_key(BIO *file, const char *path, EVP_PKEY **key, struct lapse_error *error)
{
    struct buf pem;
    pki_key_read_text(file, &pem);
    BIO *bio = pem_bio(&pem);
    const struct slice text = buf_slice(&pem);
    lapse_result result = pem_file_check_single(text, path, PEM_STRING_PUBLIC, LAPSE_FAILED_PRECONDITION, error);
    if (lapse_is_ok(result))
        *key = PEM_read_bio_PUBKEY(bio, NULL, pem_no_passphrase, NULL);
    if (lapse_is_ok(result) && *key == NULL)
        result = pem_file_fail_block(text, path, PEM_STRING_PUBLIC, LAPSE_FAILED_PRECONDITION, error);
    BIO_free(bio);
    buf_wipe(&pem);
    return result;
}

static lapse_result read_key(const char *path, bool is_private, const char *passphrase, EVP_PKEY **out,
                             struct lapse_error *error)
{
    errno = 0;
    BIO *file = BIO_new_file(path, "r");
    if (file == NULL) {
        ERR_clear_error();
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "cannot read %s: %s", path, strerror(errno));
    }
    EVP_PKEY *key = is_private ? pki_key_read(file, passphrase) : NULL;
    const lapse_result result = is_private ? lapse_ok() : read_public_key(file, path, &key, error);
    BIO_free(file);
    ERR_clear_error();
    if (!lapse_is_ok(result))
        return result;
    if (key == NULL || EVP_PKEY_get_id(key) != EVP_PKEY_ED25519) {
        EVP_PKEY_free(key);
        return lapse_fail(
            error, LAPSE_FAILED_PRECONDITION,
            "%s is not a %s recovery key, or its passphrase is wrong; use a file that `lapse pki recovery-key` created",
            path, is_private ? "private" : "public");
    }
    *out = key;
    return lapse_ok();
}

lapse_result recovery_key_read_public(const char *path, uint8_t out[RECOVERY_KEY_BYTES], struct lapse_error *error)
{
    EVP_PKEY *key = NULL;
    size_t len = RECOVERY_KEY_BYTES;
    lapse_result result = read_key(path, false, NULL, &key, error);
    if (!lapse_is_ok(result))
        return result;
    CHECK(EVP_PKEY_get_raw_public_key(key, out, &len) == 1 && len == RECOVERY_KEY_BYTES);
    EVP_PKEY_free(key);
    return lapse_ok();
}

/* --- Epoch statements --------------------------------------------------------------------------------------------- */

/* Formats the string to sign and returns its length. Returns 0 if the cluster's name is too long or contains a newline,
 * which would make the statement ambiguous. */
static size_t format_statement(const struct epoch_statement *statement, char out[STATEMENT_SIZE])
{
    char hash[2 * EPOCH_HASH_BYTES + 1], cluster[LIMIT_CLUSTER + 1];
    if (!slice_to_cstr(statement->cluster, cluster, sizeof cluster) || strchr(cluster, '\n') != NULL)
        return 0;
    slice_to_hex(slice_of(statement->hash, EPOCH_HASH_BYTES), hash);
    int len = snprintf(out, STATEMENT_SIZE, "lapse epoch 1\n%s\n%" PRIu64 "\n%" PRIu64 "\n%s\n", cluster,
                       statement->epoch, statement->revision, hash);
    CHECK(len > 0 && len < STATEMENT_SIZE);
    return (size_t)len;
}

lapse_result epoch_sign(const struct epoch_statement *statement, const char *key_path, const char *passphrase,
                        uint8_t signature[EPOCH_SIGNATURE_BYTES], struct lapse_error *error)
{
    char text[STATEMENT_SIZE];
    EVP_PKEY *key = NULL;
    size_t len = format_statement(statement, text), signature_len = EPOCH_SIGNATURE_BYTES;
    if (len == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "invalid cluster name: it is longer than %d bytes or contains a newline", LIMIT_CLUSTER);
    lapse_result result = read_key(key_path, true, passphrase, &key, error);
    if (!lapse_is_ok(result))
        return result;
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    CHECK(context != NULL && EVP_DigestSignInit(context, NULL, NULL, NULL, key) == 1 &&
          EVP_DigestSign(context, signature, &signature_len, (const uint8_t *)text, len) == 1 &&
          signature_len == EPOCH_SIGNATURE_BYTES);
    EVP_MD_CTX_free(context);
    EVP_PKEY_free(key);
    return lapse_ok();
}

bool epoch_signature_verifies(const struct epoch_statement *statement, struct slice signature, struct slice public_key)
{
    char text[STATEMENT_SIZE];
    size_t len = format_statement(statement, text);
    if (len == 0 || signature.len != EPOCH_SIGNATURE_BYTES || public_key.len != RECOVERY_KEY_BYTES)
        return false;
    EVP_PKEY *key = EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, NULL, public_key.data, public_key.len);
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    CHECK(context != NULL);
    bool verifies = key != NULL && EVP_DigestVerifyInit(context, NULL, NULL, NULL, key) == 1 &&
                    EVP_DigestVerify(context, signature.data, signature.len, (const uint8_t *)text, len) == 1;
    EVP_MD_CTX_free(context);
    EVP_PKEY_free(key);
    ERR_clear_error();
    return verifies;
}
