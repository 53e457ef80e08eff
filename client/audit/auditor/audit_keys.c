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

static lapse_result on_key_line(void *arg, const char *text, size_t len, struct lapse_error *error)
{
    struct audit_line line;
    lapse_result result = audit_line_parse(text, len, &line, error);
    if (!lapse_is_ok(result))
        return result;
    if (line.kind == AUDIT_LINE_KEY)
        audit_keys_add(arg, &line.key);
    else
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "not a public key; \"lapse audit keys\" prints them");
    audit_line_release(&line);
    return result;
}

/* Reads a PEM key, such as a node's audit.pub, which does not name its node. Returns false for any other file. */
static bool load_pem(struct audit_keys *keys, const char *path)
{
    uint8_t raw[LAPSE_AUDIT_KEY_BYTES];
    size_t len = sizeof raw;
    FILE *file = fopen(path, "re");
    EVP_PKEY *key = file == NULL ? NULL : PEM_read_PUBKEY(file, NULL, NULL, NULL);
    bool ok = key != NULL && EVP_PKEY_id(key) == EVP_PKEY_ED25519 && EVP_PKEY_get_raw_public_key(key, raw, &len) == 1 &&
              len == sizeof raw;
    if (ok)
        audit_keys_add(keys, &(struct lapse_node_key){0, {raw, sizeof raw}});
    EVP_PKEY_free(key);
    ERR_clear_error(); /* Most files are not PEM keys, which is not an error. */
    if (file != NULL)
        (void)fclose(file); /* The file was only read, so ignore errors. */
    return ok;
}

static lapse_result load_file(struct audit_keys *keys, const char *path, struct lapse_error *error)
{
    return load_pem(keys, path) ? lapse_ok() : audit_file_read(path, on_key_line, keys, error);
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
