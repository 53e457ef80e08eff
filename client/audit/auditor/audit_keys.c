#include "client/audit/auditor/audit_keys.h"

#include <dirent.h>
#include <inttypes.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/limits.h"
#include "base/split.h"
#include "client/audit/auditor/audit_file.h"
#include "client/lib/api.h"

struct key {
    uint64_t node_id;
    uint8_t bytes[LAPSE_AUDIT_KEY_BYTES];
};

struct audit_keys {
    struct key *keys;
    size_t n;
};

struct audit_keys *audit_keys_new(void)
{
    return mem_calloc(1, sizeof(struct audit_keys));
}

void audit_keys_free(struct audit_keys *keys)
{
    if (keys == NULL)
        return;
    free(keys->keys);
    free(keys);
}

struct audit_keys *audit_keys_of_nodes(const struct lapse_audit_head *newest)
{
    struct audit_keys *keys = audit_keys_new();
    for (size_t i = 0; i < newest->n_keys; i++)
        audit_keys_add(keys, &newest->keys[i]);
    return keys;
}

size_t audit_keys_count(const struct audit_keys *keys)
{
    return keys->n;
}

static bool has_key(const struct audit_keys *keys, uint64_t node_id, struct lapse_bytes key)
{
    for (size_t i = 0; i < keys->n; i++)
        if ((keys->keys[i].node_id == node_id || keys->keys[i].node_id == 0) && key.len == LAPSE_AUDIT_KEY_BYTES &&
            memcmp(keys->keys[i].bytes, key.data, key.len) == 0)
            return true;
    return false;
}

void audit_keys_add(struct audit_keys *keys, const struct lapse_node_key *key)
{
    if (key->public_key.len != LAPSE_AUDIT_KEY_BYTES || has_key(keys, key->node_id, key->public_key))
        return;
    keys->keys = mem_realloc(keys->keys, (keys->n + 1) * sizeof *keys->keys);
    keys->keys[keys->n].node_id = key->node_id;
    memcpy(keys->keys[keys->n++].bytes, key->public_key.data, LAPSE_AUDIT_KEY_BYTES);
}

/* --- Files -------------------------------------------------------------------------------------------------------- */

/* Maximum size of a PEM block, which is enough to recognize a key of another type. */
#define PEM_BLOCK_MAX 8192

/* A file has any number of lines from `lapse audit keys`, and of PEM blocks such as a node's audit.pub. */
struct key_file {
    struct audit_keys *keys;
    struct buf block; /* The PEM block that has begun, or empty. */
};

static lapse_result add_json_key(struct audit_keys *keys, struct slice text, struct lapse_error *error)
{
    struct audit_line line;
    lapse_result result = audit_line_parse((const char *)text.data, text.len, &line, error);
    if (!lapse_is_ok(result))
        return result;
    if (line.kind == AUDIT_LINE_KEY && line.key.public_key.len == LAPSE_AUDIT_KEY_BYTES)
        audit_keys_add(keys, &line.key);
    else
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "not a public key; \"lapse audit keys\" prints them");
    audit_line_release(&line);
    return result;
}

/* Adds the key of a PEM block, which does not name its node. */
static lapse_result add_pem_key(struct audit_keys *keys, struct slice block, struct lapse_error *error)
{
    uint8_t raw[LAPSE_AUDIT_KEY_BYTES];
    size_t len = sizeof raw;
    BIO *bio = BIO_new_mem_buf(block.data, (int)block.len);
    CHECK(bio != NULL);
    EVP_PKEY *key = PEM_read_bio_PUBKEY(bio, NULL, NULL, (void *)"");
    bool ok = key != NULL && EVP_PKEY_id(key) == EVP_PKEY_ED25519 && EVP_PKEY_get_raw_public_key(key, raw, &len) == 1 &&
              len == sizeof raw;
    if (ok)
        audit_keys_add(keys, &(struct lapse_node_key){0, {raw, sizeof raw}});
    EVP_PKEY_free(key);
    BIO_free(bio);
    ERR_clear_error();
    return ok ? lapse_ok()
              : lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                           "the PEM block is not an Ed25519 public key; use an intact copy of the node's audit.pub");
}

static lapse_result on_key_line(void *arg, const char *text, size_t len, struct lapse_error *error)
{
    struct key_file *file = arg;
    const struct slice line = split_trim(slice_of(text, len));
    const bool is_begin = slice_starts_with(line, slice_str("-----BEGIN "));
    if (file->block.len == 0 && !is_begin)
        return line.len == 0 || line.data[0] == '#' ? lapse_ok() : add_json_key(file->keys, line, error);
    const bool is_end = slice_equal(line, slice_str("-----END PUBLIC KEY-----"));
    const bool is_valid = file->block.len == 0 ? slice_equal(line, slice_str("-----BEGIN PUBLIC KEY-----"))
                                               : is_end || slice_has_only(line, ASCII_ALPHANUMERIC "+/=");
    if (!is_valid || !lapse_is_ok(buf_printf(&file->block, "%.*s\n", (int)line.len, (const char *)line.data)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the line is not part of a public key; use an intact copy of audit.pub, on lines of its own");
    if (!is_end)
        return lapse_ok();
    const lapse_result result = add_pem_key(file->keys, buf_slice(&file->block), error);
    buf_clear(&file->block);
    return result;
}

static lapse_result load_file(struct audit_keys *keys, const char *path, struct lapse_error *error)
{
    struct key_file file = {.keys = keys};
    buf_init(&file.block, PEM_BLOCK_MAX);
    lapse_result result = audit_file_read(path, on_key_line, &file, error);
    if (lapse_is_ok(result) && file.block.len > 0)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                            "%s: the last PEM block has no END line; use an intact copy of audit.pub", path);
    buf_free(&file.block);
    return result;
}

lapse_result audit_keys_load(struct audit_keys *keys, const char *path, struct lapse_error *error)
{
    DIR *directory = opendir(path);
    if (directory == NULL)
        return load_file(keys, path, error);
    lapse_result result = lapse_ok();
    struct dirent *entry;
    while (lapse_is_ok(result) && (entry = readdir(directory)) != NULL) {
        char name[4096];
        struct stat about;
        snprintf(name, sizeof name, "%s/%s", path, entry->d_name);
        if (*entry->d_name != '.' && stat(name, &about) == 0 && S_ISREG(about.st_mode))
            result = load_file(keys, name, error);
    }
    (void)closedir(directory);
    return result;
}

/* --- Heads -------------------------------------------------------------------------------------------------------- */

size_t audit_head_bytes(const struct lapse_signed_head *head, uint8_t out[CHAIN_STATEMENT_MAX])
{
    struct chain_statement statement = {.cluster = slice_str(head->cluster),
                                        .epoch = head->epoch,
                                        .revision = head->revision,
                                        .time_ms = head->time_ms,
                                        .node_id = head->node_id};
    /* The caller has checked the sizes. */
    CHECK(statement.cluster.len <= LIMIT_CLUSTER && head->hash.len == sizeof statement.head.hash);
    memcpy(statement.head.hash, head->hash.data, sizeof statement.head.hash);
    return chain_statement_bytes(&statement, out);
}

static bool is_signed(const struct lapse_signed_head *head)
{
    uint8_t bytes[CHAIN_STATEMENT_MAX];
    size_t len = audit_head_bytes(head, bytes);
    EVP_PKEY *key = EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, NULL, head->public_key.data, head->public_key.len);
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    CHECK(context != NULL);
    bool ok = key != NULL && EVP_DigestVerifyInit(context, NULL, NULL, NULL, key) == 1 &&
              EVP_DigestVerify(context, head->signature.data, head->signature.len, bytes, len) == 1;
    EVP_MD_CTX_free(context);
    EVP_PKEY_free(key);
    return ok;
}

lapse_result audit_head_check(const struct audit_keys *keys, const struct lapse_signed_head *head,
                              struct lapse_error *error)
{
    if (strlen(head->cluster) > LIMIT_CLUSTER || head->hash.len != LAPSE_AUDIT_HASH_BYTES ||
        head->signature.len != LAPSE_AUDIT_SIGNATURE_BYTES)
        return lapse_fail(error, LAPSE_DATA_LOSS, "the head of revision %" PRIu64 " is malformed", head->revision);
    if (!has_key(keys, head->node_id, head->public_key))
        return lapse_fail(error, LAPSE_DATA_LOSS,
                          "the head of revision %" PRIu64
                          " is signed with a key that is not a trusted key of node %" PRIu64
                          ". If the node is new, get its audit.pub from the operators, and add it with --keys",
                          head->revision, head->node_id);
    if (!is_signed(head))
        return lapse_fail(error, LAPSE_DATA_LOSS,
                          "the head of revision %" PRIu64 " has an invalid signature for node %" PRIu64, head->revision,
                          head->node_id);
    return lapse_ok();
}
