/* Commands. Every change to the store is a command in the log.
 *
 * proto/lapse/disk/v1/command.proto defines and documents the commands. proto/commands.h is generated from it:
 *
 *   struct command {
 *       enum command_type type;            COMMAND_APPROVE, ...
 *       key, principal, login, domains_revision
 *       union {
 *           struct command_approve approve;   Only the member that `type` selects is valid.
 *           ...
 *       };
 *   };
 *
 * Code that handles several commands can use command_has_X, command_get_X and command_set_X for the fields `grant`,
 * `instance`, `name` and `reason`, and for `object`, the encoded lapse.v1 message of a command. If the command has no
 * such field, the getter returns an empty value and the setter aborts.
 *
 * The slices of a decoded command point into the encoded bytes. */
#ifndef LAPSE_PROTO_COMMAND_COMMAND_H
#define LAPSE_PROTO_COMMAND_COMMAND_H

#include "proto/command/fields.h"
#include "proto/commands.h"

/* Roles as a bit set. A principal without a binding has none and is denied everything. */
enum role {
    ROLE_REQUESTER = 1 << 0,
    ROLE_APPROVER = 1 << 1,
    ROLE_OPERATOR = 1 << 2,
    ROLE_AUDITOR = 1 << 3,
    ROLE_ENFORCER = 1 << 4,
    ROLE_PROBER = 1 << 5
};
#define ROLE_ALL 63u

bool random_id_is_zero(const struct random_id *id);
bool random_id_equal(const struct random_id *a, const struct random_id *b);
/* Compares two `struct random_id`, for qsort and bsearch. */
int random_id_compare(const void *a, const void *b);

/* What a point reported about a barrier, or what the cluster concluded without its report. */
enum receipt_level {
    RECEIPT_ENFORCED = 1, /* it denies, and its sessions are ended */
    RECEIPT_FAILED = 2,   /* it denies, but a session may still run */
    /* Never in a command. */
    RECEIPT_LEASE_EXPIRED = 3, /* its lease expired, and the instance has ended */
    RECEIPT_LEFT = 4,          /* it deregistered, and the instance has ended */
    RECEIPT_RECEIVED = 5,      /* it denies, and ends nothing; in reports of progress: its sessions are being ended */
    RECEIPT_WAITING = 6        /* only in reports of progress: nothing is known yet */
};

/* One receipt of COMMAND_RECORD_RECEIPTS. */
struct receipt {
    uint64_t barrier; /* the id */
    struct random_id instance;
    enum receipt_level level;
    int64_t time_ms; /* cluster time at which the leader knew */
    /* Set only in answers. The reason of a matching exposure; the point's id; when WAITING, the latest time at which the
     * level will be known. */
    struct slice reason;
    struct slice point;
    uint32_t left_ms;
    bool not_ended; /* what it had let in may go on */
    /* Only in commands, with ENFORCED: more instances that have the same receipt, 16 bytes each. */
    struct slice others;
};

/* Appends the canonical bytes of a command. RESOURCE_EXHAUSTED at the buffer's bound. */
lapse_result command_encode(const struct command *command, struct buf *out) LAPSE_MUST_USE;
/* DATA_LOSS when `bytes` is not exactly one well-formed command (an unknown field, too: a newer writer). */
lapse_result command_decode(struct slice bytes, struct command *command) LAPSE_MUST_USE;

/* Returns the arguments of SET_ROLE_EXPIRY, or those of SET_ROLES without owner, expiry time and reason. */
struct command_set_role_expiry command_role_change(const struct command *command);

/* Whether a command's bytes have a request key. Doesn't decode the rest. */
bool command_has_key(struct slice bytes);

/* A command's receipts are appended one by one to a buffer that becomes its slice, at most LIMIT_RECEIPTS_PER_COMMAND;
 * RESOURCE_EXHAUSTED when a receipt belongs in the next command. `receipts_next` reads them one by one, after
 * command_validate or command_decode has accepted them; it leaves `others` to receipt_next_instance. */
lapse_result receipts_add(struct buf *receipts, const struct receipt *receipt) LAPSE_MUST_USE;
bool receipts_next(struct slice *receipts, struct receipt *receipt);
/* Makes the first of the receipt's `others` its instance. False: there is none left. */
bool receipt_next_instance(struct receipt *receipt);

#endif
