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

/* Roles as a bit set. All calls of a principal without any role are denied. */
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

/* A point's report about a barrier, or the cluster's conclusion if the point did not report. */
enum receipt_level {
    RECEIPT_ENFORCED = 1, /* The point denies access, and its sessions are terminated. */
    RECEIPT_FAILED = 2,   /* The point denies access, but a session may still be open. */
    /* The levels from RECEIPT_LEASE_EXPIRED on never occur in a command. */
    RECEIPT_LEASE_EXPIRED = 3, /* The point's lease expired, and its instance was removed. */
    RECEIPT_LEFT = 4,          /* The point deregistered, and its instance was removed. */
    /* The point denies access but does not terminate sessions. In a progress report, the termination may be in
     * progress. */
    RECEIPT_RECEIVED = 5,
    RECEIPT_WAITING = 6 /* The point has not confirmed yet. Occurs only in progress reports. */
};

/* One receipt of COMMAND_RECORD_RECEIPTS. */
struct receipt {
    uint64_t barrier; /* The barrier's ID. */
    struct random_id instance;
    enum receipt_level level;
    int64_t time_ms; /* Cluster time at which the leader determined the receipt. */
    /* `reason`, `point` and `left_ms` are set only in responses. `reason` comes from an exposure that affects the
     * barrier, and `point` is the point's ID. For RECEIPT_WAITING, `left_ms` is the maximum remaining time until the
     * point has a final receipt. */
    struct slice reason;
    struct slice point;
    uint32_t left_ms;
    bool not_ended; /* Existing sessions at the point may still be open. */
    /* The IDs of further instances with the same receipt, 16 bytes each. Set only in commands, with
     * RECEIPT_ENFORCED. */
    struct slice others;
    /* The last revision that the instance has confirmed, or 0. Set only in commands, with RECEIPT_FAILED. */
    uint64_t confirmed_revision;
};

/* Appends the canonical encoding of a command. Returns RESOURCE_EXHAUSTED if the buffer is full. */
lapse_result command_encode(const struct command *command, struct buf *out) LAPSE_MUST_USE;
/* Decodes a command. Returns DATA_LOSS unless `bytes` is exactly one well-formed command. An unknown field is also an
 * error, because it indicates a newer writer. */
lapse_result command_decode(struct slice bytes, struct command *command) LAPSE_MUST_USE;

/* Returns the arguments of SET_ROLE_EXPIRY, or those of SET_ROLES without owner, expiry time and reason. */
struct command_set_role_expiry command_role_change(const struct command *command);

/* Returns true if an encoded command has an idempotency key, without decoding the rest. That includes
 * COMMAND_RECORD_REPORTS, each of whose reports has its own key. */
bool command_has_key(struct slice bytes);

/* Maximum number of reports in one COMMAND_RECORD_REPORTS. The command's outcome has one bit for each. */
#define REPORTS_PER_COMMAND 64u
/* Maximum size of the `reports` of that command. The remainder is for the two tags and lengths that enclose them. */
#define REPORTS_BYTES_MAX (LIMIT_COMMAND_BYTES - 16u)
/* Appends an encoded REPORT_SESSION_START, REPORT_SESSION_END or RECORD_USE to the buffer that becomes a command's
 * `reports`. Returns RESOURCE_EXHAUSTED, and appends nothing, if the buffer is full. */
lapse_result reports_add(struct buf *reports, struct slice report) LAPSE_MUST_USE;
/* Removes the first report from the list and decodes it. Returns false, and leaves the list unchanged, at the end or if
 * the report is malformed. A list that command_decode() has accepted contains no malformed report. */
bool reports_next(struct slice *reports, struct command *report);

/* Appends a receipt to the buffer that becomes a command's `receipts`. A command holds at most
 * LIMIT_RECEIPTS_PER_COMMAND receipts. Returns RESOURCE_EXHAUSTED if the receipt must go into the next command. */
lapse_result receipts_add(struct buf *receipts, const struct receipt *receipt) LAPSE_MUST_USE;
/* Removes the first receipt from a list that command_validate() or command_decode() has accepted. Returns false at the
 * end. Use receipt_next_instance() to iterate over the receipt's `others`. */
bool receipts_next(struct slice *receipts, struct receipt *receipt);
/* Moves the first of the receipt's `others` to `instance`. Returns false if none is left. */
bool receipt_next_instance(struct receipt *receipt);

#endif
