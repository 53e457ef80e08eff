/* What a webhook for programs is sent for one record of the audit log; for people: hook_chat.h. Pure except for
 * OpenSSL.
 *
 * json: a CloudEvent (https://github.com/cloudevents/spec, 1.0, structured mode) whose data is the lapse.v1.Event as
 * JSON; signed, if there is a secret, as https://www.standardwebhooks.com says: headers webhook-id, webhook-timestamp
 * and webhook-signature ("v1," and the base64 of HMAC-SHA256 over "ID.TIMESTAMP.BODY").
 *
 * caep: a Security Event Token (RFC 8417) with the event session-revoked of the OpenID Continuous Access Evaluation
 * Profile 1.0, signed with Ed25519 (RFC 8037), to be pushed as RFC 8935 says.
 *
 * The id ("7-42": epoch and revision) is the same in every attempt and from every node: a receiver uses it to detect
 * duplicates. */
#ifndef LAPSE_NODE_WEBHOOKS_HOOK_BODY_H
#define LAPSE_NODE_WEBHOOKS_HOOK_BODY_H

#include "node/webhooks/hook_config.h"

struct hook_record {
    const char *cluster;
    uint64_t epoch, revision;
    struct slice event; /* a lapse.v1.Event */
};

enum hook_body { HOOK_BODY_MADE, HOOK_BODY_NOTHING /* to tell about this record */, HOOK_BODY_IMPOSSIBLE };

/* Clears both, and writes what all kinds have in common. */
void hook_body_begin(const struct hook_options *hook, struct buf *headers, struct buf *body);

/* Kinds json and caep. Fills `headers` (lines of "Name: value", each ended by a newline) and `body`, both cleared
 * before. `wall_s`: seconds since the Unix epoch, of the attempt. IMPOSSIBLE: this build can't render the record's
 * event, or the result doesn't fit into `body`; both buffers then hold fragments. No record, however odd, may stop a
 * node: it would stop each leader in turn. */
enum hook_body hook_body_make(const struct hook_options *hook, const struct hook_record *record, int64_t wall_s,
                              struct buf *headers, struct buf *body) LAPSE_MUST_USE;

#endif
