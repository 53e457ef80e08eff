/* The types of the fields of commands. The generated header proto/commands.h uses them; include command.h instead. */
#ifndef LAPSE_PROTO_COMMAND_FIELDS_H
#define LAPSE_PROTO_COMMAND_FIELDS_H

#include "proto/grant/grant.h"

/* An idempotency key, which is the first 16 bytes of the SHA-256 of (principal, request_id). All zero means no key. */
struct request_key {
    uint8_t bytes[16];
};

/* The members of a filter, which lapse.v1.Filter documents. A lost member would widen a revocation, so a node's
 * declarations and copies are generated from these lists. A new member also needs a condition in
 * store_filter_matches() and in bulk_revocation_covers(), and a test fails until it has both. */
/* clang-format off */
#define FILTER_STRINGS(X) \
    X(subject) X(resource) X(requester) X(approver) X(ticket) X(policy) X(binding) X(label) X(person) X(responsible)
#define FILTER_IDS(X) X(parent) X(task_id)
/* `states` is a bit set of 1 << grant_state. */
#define FILTER_NUMBERS(X) X(states, uint32_t) X(policy_version, uint64_t)
/* clang-format on */

#define FILTER_DECLARE_SLICE(name) struct slice name;
#define FILTER_DECLARE_ID(name) struct grant_id name;
#define FILTER_DECLARE_NUMBER(name, type) type name;

/* Selects grants. A grant must match all members that are not empty or zero; an empty filter selects all grants. */
struct store_filter {
    FILTER_STRINGS(FILTER_DECLARE_SLICE)
    FILTER_IDS(FILTER_DECLARE_ID)
    FILTER_NUMBERS(FILTER_DECLARE_NUMBER)
};

/* The existing sessions that a point terminates when access ends. The numbers are those of lapse.v1.TerminationMode. */
enum termination_mode {
    TERMINATION_NONE = 0,
    TERMINATION_WHILE_RUNNING = 1, /* Terminates all sessions, but only while the point's process runs. */
    TERMINATION_ALWAYS = 2,        /* Sessions end even if the point's lease expires or its process dies. */
    TERMINATION_CANCEL_ONLY = 3    /* The point can only request that a server cancels the work. */
};

/* The numbers are those of lapse.v1.ToolCallOutcome. */
enum tool_call_outcome {
    TOOL_CALL_COMPLETED = 1,
    TOOL_CALL_KILLED = 2,
    TOOL_CALL_NOT_SENT = 3,
    TOOL_CALL_CANCEL_REQUESTED = 4
};

/* Why an instance of an enforcement point was removed. The numbers are those of lapse.disk.v1.DeregistrationCause. */
enum point_end {
    POINT_END_LEASE_EXPIRED = 1,
    POINT_END_LEFT = 2,
    POINT_END_FENCED = 3,
    POINT_END_LEFT_OPEN = 4 /* As POINT_END_LEFT, but a session that the point admitted is still open. */
};

/* The numbers are those of lapse.v1.ReviewVerdict. */
enum review_verdict { REVIEW_JUSTIFIED = 1, REVIEW_MISUSED = 2 };

/* What happens to live grants when cluster time is ahead of the real time. These grants would last longer than
 * intended, by as much as the time was ahead. The numbers are those of lapse.disk.v1.TimeCorrectionGrants. */
enum time_grants {
    TIME_GRANTS_UNSPECIFIED = 0, /* The command fails if any grant is approved or active. */
    TIME_GRANTS_KEEP = 1,
    TIME_GRANTS_REVOKE = 2
};

/* The fields of a message. Feature levels use layouts to inspect an encoded command. */
struct message_layout {
    const struct field_layout *fields; /* Terminated by the number 0. */
};

struct field_layout {
    uint32_t number;
    const struct message_layout *message; /* NULL unless the field is a message. */
};

#endif
