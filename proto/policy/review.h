/* Reviews of break-glass grants, and their encoding as lapse.v1.Review. Internal to store/. */
#ifndef LAPSE_PROTO_POLICY_REVIEW_H
#define LAPSE_PROTO_POLICY_REVIEW_H

#include "base/wire.h"
#include "proto/command/fields.h"

/* lapse.v1.Review documents the members. Slices are borrowed. */
struct review {
    struct slice name, subject, requester, resource, justification, policy, rule, reviewers;
    int64_t opened_ms, due_ms;
    bool overdue;
    uint32_t verdict; /* An enum review_verdict; 0 while the review is open. */
    struct slice comment, closed_by;
    int64_t closed_ms;
    uint64_t revision;
    struct slice approvers;   /* The grant's approvers, separated by spaces. Approvers cannot close the review. */
    struct slice responsible; /* The grant's responsible person, who cannot close the review. */
};

/* Maximum encoded size of a review, including its approvers. */
#define REVIEW_BYTES_MAX 8192u

/* Decodes and validates a review. All fields must be known, non-empty and in ascending order. Returns NULL on success,
 * or a static error message. */
const char *review_decode(struct slice bytes, struct review *review);
/* Replaces the contents of `out` with the encoded review. `out` must be able to hold REVIEW_BYTES_MAX bytes. */
void review_encode(const struct review *review, struct buf *out);

#endif
