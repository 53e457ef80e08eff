/* The configuration of webhooks is one INI file, named by webhooks.file. It must be the same on every node, because the
 * leader delivers and any node may become the leader. Each section is a webhook:
 *
 *   [chat]
 *   url = https://chat.example.org/hooks/lapse
 *   kind = json                    # or caep: Security Event Tokens (RFC 8417), pushed according to RFC 8935;
 *                                  # or slack, teams: messages for people
 *   events = REQUESTED,REVOKED     # default for json: all except RECEIPTS, USED, USE_RECORDED, SESSION_STARTED/ENDED
 *   resources = db/orders,k8s/prod # paths or subtrees; default: all except the benchmark's (hook_selection.h)
 *   secret-file = /etc/lapse/chat.secret    # json: signs each delivery (HMAC-SHA256), 24 to 512 bytes,
 *                                           # or whsec_ and the base64 of the key
 *   authorization-file = FILE      # the value of an Authorization header
 *   ca-file = FILE                 # CA certificates to trust instead of the system's
 *   timeout = 10s                  # per attempt
 *   give-up-after = 24h            # skips an event that could not be delivered for this long; default: never
 *   issuer, audience, signing-key-file      # caep: required; an Ed25519 key in PEM
 *   console = https://lapse.example.org     # slack, teams: the target of links in messages
 */
#ifndef LAPSE_NODE_WEBHOOKS_HOOK_CONFIG_H
#define LAPSE_NODE_WEBHOOKS_HOOK_CONFIG_H

#include <openssl/evp.h>

#include "base/limits.h"
#include "node/config/config.h"
#include "proto/command/event_types.h"

enum hook_kind { HOOK_JSON, HOOK_CAEP, HOOK_SLACK, HOOK_TEAMS };

#define HOOK_URL_SIZE 1024

struct hook_options {
    char name[LIMIT_POLICY + 1];
    char url[HOOK_URL_SIZE];
    enum hook_kind kind;
    struct event_types types;
    char resources[LIMIT_CONFIG_LINE]; /* Patterns, separated by spaces. Empty selects all resources. */
    uint8_t secret[512];
    size_t secret_len; /* 0 if deliveries are not signed. */
    char authorization[1024];
    char ca_file[CONFIG_PATH_SIZE];
    int64_t timeout_ms;
    int64_t give_up_ms; /* 0 if events are retried for as long as the audit log has them. */
    char issuer[256], audience[256];
    EVP_PKEY *signing_key;
    char console[HOOK_URL_SIZE]; /* Without a trailing slash. Empty if there is none. */
};

/* Returns whether the webhook is for people. Its waiting events are then sent as one message (hook_chat.h). */
static inline bool hook_is_chat(const struct hook_options *hook)
{
    return hook->kind == HOOK_SLACK || hook->kind == HOOK_TEAMS;
}

struct hooks_config {
    struct hook_options *hooks;
    uint32_t n;
};

/* Reads the configuration and the secret files that it names. A secret file must not be readable by other users. Fails
 * with FAILED_PRECONDITION and a message such as "FILE:LINE: ..." or "FILE: [NAME]: ...". */
lapse_result hooks_config_read(const char *file, struct hooks_config *config, struct lapse_error *error) LAPSE_MUST_USE;
/* Wipes the secrets and frees the configuration. Accepts a zeroed struct. */
void hooks_config_free(struct hooks_config *config);

#endif
