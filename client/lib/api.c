/* The calls and helpers that are not generated from schema.ini: backups, request IDs and tokens. */
#include "client/lib/api.h"

#include <openssl/crypto.h>
#include <openssl/rand.h>
#include <string.h>

#include "base/base64.h"
#include "base/check.h"
#include "base/random.h"
#include "client/lib/call.h"
#include "proto/command/levels.h"
#include "proto/grant/token.h"

void lapse_grant_free(struct lapse_grant *grant)
{
    if (grant != NULL)
        codec_release(&schema_grant, grant);
}

void lapse_grant_copy(const struct lapse_grant *grant, struct lapse_grant *copy)
{
    codec_copy(&schema_grant, grant, copy);
}

bool lapse_grant_state_is_terminal(enum lapse_grant_state state)
{
    return state >= LAPSE_STATE_EXPIRED && state <= LAPSE_STATE_TIMED_OUT;
}

void lapse_request_id_generate(char id[LAPSE_REQUEST_ID_SIZE])
{
    static const char digits[] = "0123456789abcdef";
    unsigned char b[16];
    random_bytes(b, sizeof b);
    b[6] = (b[6] & 0x0F) | 0x40; /* UUID version 4. */
    b[8] = (b[8] & 0x3F) | 0x80; /* The RFC's variant bits. */
    for (size_t i = 0; i < sizeof b; i++) {
        if (i == 4 || i == 6 || i == 8 || i == 10)
            *id++ = '-';
        *id++ = digits[b[i] >> 4];
        *id++ = digits[b[i] & 15];
    }
    *id = '\0';
}

enum lapse_wait client_commit_wait_at(uint32_t feature_level)
{
    return feature_level >= LEVEL_SEVENTH ? LAPSE_WAIT_COMMITTED : LAPSE_WAIT_DEFAULT;
}

lapse_result client_choose_commit_wait(struct lapse_client *client, uint32_t timeout_ms, enum lapse_wait *wait,
                                       struct lapse_error *error)
{
    struct lapse_cluster_status status = {0};
    const lapse_result result = lapse_cluster_status(client, NULL, timeout_ms, &status, error);
    if (!lapse_is_ok(result) && result.code != LAPSE_PERMISSION_DENIED)
        return result;
    *wait = client_commit_wait_at(status.level);
    lapse_cluster_status_free(&status);
    return lapse_ok();
}

/* --- Tokens ------------------------------------------------------------------------------------------------------- */

static const char token_prefix[] = TOKEN_PREFIX;
#define TOKEN_BYTES 32
#define TOKEN_TEXT 43 /* Length of TOKEN_BYTES in base64url without padding. */
_Static_assert(sizeof token_prefix - 1 + TOKEN_TEXT + 1 == LAPSE_TOKEN_SIZE,
               "LAPSE_TOKEN_SIZE must match the token format");

void lapse_token_generate(char token[LAPSE_TOKEN_SIZE])
{
    uint8_t bytes[TOKEN_BYTES];
    char text[BASE64_SIZE(TOKEN_BYTES)];
    CHECK(RAND_bytes(bytes, TOKEN_BYTES) == 1);
    CHECK(base64url_encode(slice_of(bytes, sizeof bytes), text) == TOKEN_TEXT);
    memcpy(token, token_prefix, sizeof token_prefix - 1);
    memcpy(token + sizeof token_prefix - 1, text, TOKEN_TEXT + 1);
    OPENSSL_cleanse(text, sizeof text);
    OPENSSL_cleanse(bytes, sizeof bytes);
}

lapse_result lapse_token_hash(const char *token, uint8_t sha256[32], struct lapse_error *error)
{
    if (!token_hash(slice_str(token), sha256))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "invalid token: expected \"lps_\" followed by %d characters",
                          TOKEN_TEXT);
    return lapse_ok();
}

/* --- Backups: one call per chunk, so that the consumer can be arbitrarily slow ------------------------------------ */

/* Maximum number of attempts to download a backup. If a node fails, the download restarts at another node. */
#define BACKUP_ATTEMPTS_MAX 4

static const struct call_method backup_method = {"/lapse.v1.Cluster/Backup", &schema_backup_place, &schema_backup_chunk,
                                                 CALL_NO_REQUEST_ID};

/* Fetches the next chunk, passes it to `on_chunk`, and advances the offset. */
static lapse_result fetch_chunk(struct lapse_client *client, uint32_t timeout_ms, struct backup_place *position,
                                bool *is_complete, lapse_backup_cb on_chunk, void *arg, struct lapse_error *error)
{
    struct lapse_backup_chunk chunk;
    lapse_result result = call_blocking(client, &backup_method, position, timeout_ms, &chunk, error);
    if (!lapse_is_ok(result))
        return result;
    position->backup_id = chunk.backup_id;
    if (chunk.data.len > 0 && !on_chunk(arg, &chunk))
        result = lapse_fail(error, LAPSE_CANCELLED, "the caller cancelled the backup");
    position->offset += chunk.data.len;
    *is_complete = chunk.size > 0 && position->offset >= chunk.size;
    codec_release(&schema_backup_chunk, &chunk);
    return result;
}

lapse_result lapse_backup(struct lapse_client *client, uint32_t timeout_ms, lapse_backup_cb on_chunk, void *arg,
                          struct lapse_error *error)
{
    struct backup_place position = {0};
    lapse_result result = lapse_ok();
    int attempts = 1;
    atomic_fetch_add(&client->backups, 1);
    for (bool is_complete = false; !is_complete && lapse_is_ok(result);) {
        result = fetch_chunk(client, timeout_ms, &position, &is_complete, on_chunk, arg, error);
        if (result.code == LAPSE_NOT_FOUND && position.backup_id != 0 && attempts++ < BACKUP_ATTEMPTS_MAX) {
            position = (struct backup_place){0};
            result = lapse_ok();
        }
    }
    atomic_fetch_sub(&client->backups, 1);
    return result;
}
