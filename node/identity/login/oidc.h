/* What a node asks OpenID providers: who is this? (docs/design/identity.md#identity-tokens)
 *
 *   edge or core loop --oidc_ask()--> a thread of the provider: HTTPS, verify, map --mail--> that loop: ask->mail.run
 *
 * Each provider has threads, a queue and caches of its own: one that is silent holds up nobody else's logins, and each
 * question to it is answered within the provider's `timeout`, however many wait. In the queue owners take turns, and
 * renewals go first (oidc_line.h). */
#ifndef LAPSE_NODE_IDENTITY_LOGIN_OIDC_H
#define LAPSE_NODE_IDENTITY_LOGIN_OIDC_H

#include "base/arena.h"
#include "base/fair_queue.h"
#include "base/sha256.h"
#include "node/identity/login/oidc_config.h"
#include "node/identity/login/token.h"
#include "node/shared/mailbox.h"
#include "proto/policy/issuer.h"

/* Number of per-owner counters of a provider. Owners with the same remainder share a quota. */
#define OIDC_SHARES 256u

enum oidc_op {
    OIDC_DESCRIBE,     /* where browsers go: authorization_endpoint */
    OIDC_BEGIN_DEVICE, /* RFC 8628: device */
    OIDC_CODE,         /* the others: identity, refresh_token. An authorization code, with PKCE */
    OIDC_DEVICE,       /* a device code */
    OIDC_TOKEN,        /* a workload's identity token. Asks nobody while the keys are known */
    OIDC_REFRESH,      /* a refresh token: who they are today */
    OIDC_TRY           /* whether all of these would work. Nothing is taken from the caches */
};

/* What a failure means for a login that is renewed. */
enum oidc_fault {
    OIDC_NO_FAULT,
    OIDC_PENDING, /* DEVICE: nobody has typed the code in yet. RESOURCE_EXHAUSTED: ask 5 s less often from now on */
    OIDC_SILENT,  /* no answer, a senseless one, or the provider doesn't know this cluster: the login stays valid */
    OIDC_REFUSED, /* the provider refuses this person: the login ends */
    OIDC_BAD      /* what was presented, or what it says about its owner, is not acceptable: the login ends */
};

struct oidc_device {
    struct slice device_code, user_code, verification_uri, verification_uri_complete;
    uint32_t interval_ms, expires_ms;
};

/* A question and its answer. The asker owns it before oidc_ask and from `mail.run` on; what the question's slices point
 * to must live as long. oidc_ask_clear() frees what the answer holds. Unused fields must be zero. */
struct oidc_ask {
    struct mail mail; /* `run` is the asker's: called on `reply_to`'s loop, exactly once */
    struct mailbox *reply_to;
    enum oidc_op op;
    int64_t now_ms;            /* cluster time, since the Unix epoch */
    uint8_t key[SHA256_BYTES]; /* for people: SHA-256 of the client's public key, which `nonce` must name */
    struct slice code, code_verifier, redirect_uri;
    struct slice device_code;
    struct slice token;
    struct slice refresh_token;
    struct slice sub; /* REFRESH: whose login it is; somebody else's token is BAD */
    uint32_t owner;   /* the owner whose turns it uses: fair_queue_owner() of a principal, or a peer_network() */
    /* Called on the provider's thread when the question has its turn; NULL: it is always wanted. False: nobody waits
     * for the answer any more, so the provider isn't asked, no code or token is used up, and the answer is SILENT. */
    bool (*is_wanted)(const struct oidc_ask *ask);

    /* The answer: `error.code` LAPSE_OK, or why not, with a message for the user who logs in. */
    struct lapse_error error;
    enum oidc_fault fault;
    struct issuer_identity identity;
    struct slice groups;    /* all of them, a space between each, when `identity` has no room for some; else empty */
    int64_t token_until_ms; /* when the identity token ends */
    uint8_t token_fingerprint[SHA256_BYTES]; /* TOKEN: the hash by which it is recognised again */
    struct slice
        new_refresh_token; /* empty: none. After REFRESH the old one may be invalid, even if the result is SILENT */
    struct slice authorization_endpoint;
    bool has_device; /* DESCRIBE: the provider knows the device flow */
    struct oidc_device device;

    /* private */
    struct issuer *issuer;
    struct arena arena; /* the answer's texts */
    int64_t asked_ms;
    struct fair_entry turn; /* oidc_line.c owns these */
    TAILQ_ENTRY(oidc_ask) under_way;
    struct oidc_ask *behind;     /* renewals of the same login */
    uint8_t shown[SHA256_BYTES]; /* REFRESH: hash of the client's token */
};

struct oidc;

/* `config` (read from the node's file; may be empty) must outlive it, as must `trust_domain`, the workloads' domain.
 * Call it at the start, before there are threads: it also sets up libcurl. */
struct oidc *oidc_new(const struct oidc_config *config, const char *trust_domain);
/* The node is ending: running and later questions are answered CANCELLED within a second or so. Returns at once. Any
 * number of times; accepts NULL. */
void oidc_break_off(struct oidc *oidc);
/* The same, and waits for the threads: all questions are answered then. The mailboxes must still take mail. Accepts
 * NULL. */
void oidc_free(struct oidc *oidc);

/* Any thread; never waits. `issuer` is copied. False, and nothing will be called, when too many wait for this provider
 * already, or too many of this owner: RESOURCE_EXHAUSTED is the right answer. */
bool oidc_ask(struct oidc *oidc, const struct issuer *issuer, struct oidc_ask *ask) LAPSE_MUST_USE;
/* Wipes secrets, and frees what the answer holds. */
void oidc_ask_clear(struct oidc_ask *ask);

#endif
