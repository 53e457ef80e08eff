/* What a break-glass review is, and its bytes (a lapse.v1.Review). Internal to store/. */
#ifndef LAPSE_PROTO_POLICY_REVIEW_H
#define LAPSE_PROTO_POLICY_REVIEW_H

#include "base/wire.h"
#include "proto/command/fields.h"

/* As lapse.v1.Review, where the members are explained; slices are borrowed. */
struct review {
    struct slice name, subject, requester, resource, justification, policy, rule, reviewers;
    int64_t opened_ms, due_ms;
    bool overdue;
    uint32_t verdict; /* enum review_verdict, 0 while it is open */
    struct slice comment, closed_by;
    int64_t closed_ms;
    uint64_t revision;
    struct slice approvers;   /* the grant's approvers, a space between each: none of them may close the review */
    struct slice responsible; /* nor may this person */
};

/* The largest review that one object can hold, with its approvers. */
#define REVIEW_BYTES_MAX 8192u

/* Strict: fields ascend, all are known, none is empty. Returns NULL, or what is wrong. */
const char *review_decode(struct slice bytes, struct review *review);
/* Replaces what `out` holds, which must have room for REVIEW_BYTES_MAX. */
void review_encode(const struct review *review, struct buf *out);

#endif
