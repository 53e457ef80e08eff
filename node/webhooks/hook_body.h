/* Builds the request that a machine-readable webhook receives for one record of the audit log. hook_chat.h builds
 * messages for people. This module does no I/O.
 *
 * The kind json sends a CloudEvent (https://github.com/cloudevents/spec, 1.0, structured mode) whose data is the
 * lapse.v1.Event as JSON. If the webhook has a secret, the request is signed as specified at
 * https://www.standardwebhooks.com, with the headers webhook-id, webhook-timestamp and webhook-signature ("v1," and the
 * base64 of HMAC-SHA256 over "ID.TIMESTAMP.BODY").
 *
 * The kind caep sends a Security Event Token (RFC 8417) with the event session-revoked of the OpenID Continuous Access
 * Evaluation Profile 1.0. It is signed with Ed25519 (RFC 8037) and pushed according to RFC 8935.
 *
 * The id consists of the epoch and the revision, as in "7-42". It is the same in every attempt and from every node, so
 * a receiver can detect duplicates. */
#ifndef LAPSE_NODE_WEBHOOKS_HOOK_BODY_H
#define LAPSE_NODE_WEBHOOKS_HOOK_BODY_H

#include "node/webhooks/hook_config.h"

struct hook_record {
    const char *cluster;
    uint64_t epoch, revision;
    struct slice event; /* An encoded lapse.v1.Event. */
};

enum hook_body { HOOK_BODY_READY, HOOK_BODY_NOTHING /* nothing to send for this record */, HOOK_BODY_IMPOSSIBLE };

/* Clears both buffers, and writes the headers that all kinds share. */
void hook_body_begin(const struct hook_options *hook, struct buf *headers, struct buf *body);

/* Builds the request for the kinds json and caep. Clears and fills `headers` (lines of "Name: value", each with a
 * newline) and `body`. `wall_s` is the time of the attempt in seconds since the Unix epoch.
 *
 * Returns HOOK_BODY_IMPOSSIBLE if this build cannot render the event or the result does not fit into `body`. Both
 * buffers then hold fragments. The function never aborts the process, because the same record would then crash each new
 * leader in turn. */
enum hook_body hook_body_make(const struct hook_options *hook, const struct hook_record *record, int64_t wall_s,
                              struct buf *headers, struct buf *body) LAPSE_MUST_USE;

#endif
