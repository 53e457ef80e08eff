/* The messages of lapse.v1 as tables over the structs of lapse.h; see codec.h.
 *
 * The tables are generated (schema.ini). Here are the structs that only the library itself sees. */
#ifndef LAPSE_CLIENT_LIB_SCHEMA_H
#define LAPSE_CLIENT_LIB_SCHEMA_H

#include "client/lib/include/lapse_audit.h"
#include "client/lib/include/lapse_login.h"
#include "client/schema_tables.h" /* generated */

struct watch_mark {
    uint64_t revision;
    int64_t time_ms;
};

struct watch_resync {
    const char *reason;
};

/* lapse.v1.WatchResponse: one of the members is there, as its flag says; none for a kind that a newer cluster added. */
struct watch_message {
    uint64_t epoch;
    bool has_event, has_progress, has_resync, has_snapshot_grant, has_snapshot_end, has_created, has_snapshot_lock;
    struct lapse_event event;
    struct watch_mark progress;
    struct watch_resync resync;
    struct lapse_grant snapshot_grant;
    struct watch_mark snapshot_end;
    struct watch_mark created;
    struct lapse_lock snapshot_lock;
};

/* lapse.v1.BackupRequest. */
struct backup_place {
    uint64_t backup_id, offset;
};

struct standby_request {
    uint64_t primary_node;
    struct lapse_bytes instance;
};

struct membership_member {
    uint64_t id;
    const char *endpoint;
};

/* lapse.v1.Membership. */
struct membership_message {
    const char *cluster;
    uint64_t epoch, index;
    const struct membership_member *members;
    size_t n_members;
};

struct guard_registered {
    uint64_t revision;
    int64_t time_ms;
    uint32_t lease_ms;
    uint64_t node_id;
    const char *domains;
    struct lapse_bytes epoch_start; /* a lapse.v1.EpochStart as it came; empty: none */
    struct lapse_bytes recovery_key;
};

struct guard_pong {
    uint64_t sequence;
    uint32_t ttl_ms;
    int64_t time_us;
    uint64_t revision;
    uint32_t return_ms;
    uint32_t standby_window_ms;
};

struct guard_write_result {
    const char *request_id;
    uint32_t code;
    const char *message;
};

enum guard_end { GUARD_END_LAPSED = 1, GUARD_END_FENCED = 2, GUARD_END_UNKNOWN = 3, GUARD_END_LOCKED = 4 };

struct guard_ended {
    enum guard_end cause;
    const char *reason;
};

/* lapse.v1.SubscribeResponse, likewise. */
struct guard_message {
    uint64_t epoch;
    bool has_event, has_progress, has_resync, has_snapshot_grant, has_snapshot_end;
    bool has_registered, has_pong, has_write_result, has_ended, has_snapshot_lock;
    struct lapse_event event;
    struct watch_mark progress;
    struct watch_resync resync;
    struct lapse_grant snapshot_grant;
    struct watch_mark snapshot_end;
    struct guard_registered registered;
    struct guard_pong pong;
    struct guard_write_result write_result;
    struct guard_ended ended;
    struct lapse_lock snapshot_lock;
    struct lapse_bytes head;       /* a SignedHead as it came; empty: the message is malformed */
    struct lapse_bytes membership; /* An encoded lapse.v1.Membership. */
    struct lapse_bytes hash;
};

/* lapse.v1.TailResponse, likewise. */
struct audit_tail_message {
    struct lapse_audit_record record;
    struct lapse_signed_head head;
    bool has_record, has_head;
};

/* The first and the last line of an export. */
struct audit_header {
    const char *cluster;
    uint64_t epoch;
    uint64_t from_revision, to_revision; /* to_revision is from_revision - 1 when there are no records */
    struct lapse_bytes previous;         /* the hash of the record before the first one */
    int64_t exported_ms;
    uint32_t format; /* AUDIT_FORMAT */
};

struct audit_trailer {
    uint64_t records, heads;
};

#endif
