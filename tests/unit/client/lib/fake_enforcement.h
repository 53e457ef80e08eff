/* The service lapse.v1.Enforcement for fake nodes (fake_node.h). It serves guards from one synthetic history and
 * injects faults on demand. The generated codec decodes the guard's messages. */
#ifndef LAPSE_TESTS_UNIT_CLIENT_LIB_FAKE_ENFORCEMENT_H
#define LAPSE_TESTS_UNIT_CLIENT_LIB_FAKE_ENFORCEMENT_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/limits.h"
#include "base/result.h"
#include "proto/grant/lock.h"
#include "tests/unit/client/lib/fake_node.h"

#define FAKE_LOG_MAX 65536
#define FAKE_MESSAGES_MAX 4096

/* A grant, identified by its number. Fields that are not set have fixed defaults. */
struct fake_grant {
    uint32_t number;
    enum grant_state state;
    uint32_t parent;                 /* Number of the parent grant, or 0. */
    const char *subject;             /* NULL: "user:dev1@example.com" */
    const char *resource;            /* NULL: "db/prod/orders" */
    const char *action;              /* NULL: "read" */
    const char *spiffe_id, *network; /* The grant's binding, or NULL. */
    int64_t deadline_ms;             /* In cluster time; 0 means the distant future. */
    uint32_t max_uses, uses;
    const uint8_t *token_sha256; /* 32 bytes, or NULL */
    const char *requester;
    uint32_t extends; /* Number of the grant that this one extends, or 0. */
    const char *responsible;
    enum token_rule token_rule;
    const uint8_t *token_login_key; /* 32 bytes, or NULL if no login obtained the token. */
    int64_t token_until_ms;
};

/* A lock, whose name equals its target. If `kind` is not set, there is no lock. */
struct fake_lock {
    enum lock_kind kind;
    const char *target;
    bool lifted;
};

struct fake_registration {
    uint8_t instance[16], process[16];
    uint64_t epoch, revision;
    uint64_t received, enforced; /* The acknowledgement in the registration. */
    uint32_t lease_ms, ends, grace_ms, max_stale_ms;
    char scope[257], address[257];
    /* Position of the signed audit log head that the guard sent when it registered, or 0. */
    uint64_t head_epoch, head_revision;
    uint64_t known_epoch, known_revision;
    uint8_t known_hash; /* First byte of the hash that the guard sent for known_revision. */
};

/* An ExposureReport. The strings describe its last session. */
struct fake_report {
    uint64_t version, revision, scan_revision;
    uint64_t enforced; /* The revision that the guard had confirmed when the report arrived. */
    uint64_t after_revision;
    uint32_t n_sessions, n_open_grants;
    uint8_t login_key; /* First byte of the last session's login key, or 0. */
    bool truncated;
    uint32_t cause;
    char presenters[257];
    char grant[27], resource[257], description[257], reason[257];
};

/* The messages received from guards, in order. Of recurring messages (pings, acks), only the count or the last one is
 * kept. */
struct fake_messages {
    struct fake_registration registrations[64];
    uint32_t n_registrations;
    uint32_t n_pings, n_acks, n_goodbyes, n_uses;
    char use_id[LIMIT_REQUEST_ID + 1]; /* The request_id of the last UseReport. */
    uint32_t n_closing_acks;
    bool not_ended;              /* The flag in the last goodbye message: some sessions were not terminated. */
    uint64_t received, enforced; /* The revisions in the last acknowledgement on any stream. */
    uint64_t confirmed;          /* The confirmed revision in the last ping. */
    char problem[LIMIT_POINT_PROBLEM + 1]; /* The problem in the last ping. */
    struct fake_report report;             /* The last exposure report. */
    uint32_t n_reports, n_abandoned;       /* Totals of exposure reports and of their abandoned sessions. */
    uint64_t sequence;                     /* Sequence number of the last session report. */
    uint32_t n_batches;                    /* Number of use batches. The batch_* fields describe the last batch. */
    uint64_t batch_sequence, batch_count;
    bool batch_is_last;
    uint32_t n_began, n_ended;
    int64_t started_ms, ended_ms; /* Times in the last session start and session end reports. */
    /* Number of acknowledgements and reports that referred to data that the stream had not delivered. The fake node
     * closes the stream after each. */
    uint32_t n_false;
    struct {
        uint32_t n_opened, n_open;
        uint64_t revision; /* The position in the last first message. */
        uint8_t hash;      /* First byte of the hash of that position. */
        uint64_t enforced; /* The last confirmation. */
    } second;              /* Second streams. */
    char began_grant[27], description[257], record[513];
};

struct fake_edge {
    struct fake_cluster *cluster; /* The nodes and their certificates. Its own history is not used. */
    pthread_mutex_t lock;         /* Protects all fields below. */
    uint64_t epoch, revision;
    uint64_t ring;                  /* Oldest revision after which a stream can resume. */
    struct fake_grant grants[4096]; /* Indexed by grant number. */
    struct {
        uint64_t revision;
        struct fake_grant grant;
        struct fake_lock lock; /* If its kind is set, the entry concerns this lock, not a grant. */
    } log[FAKE_LOG_MAX];
    uint32_t n_log;
    struct fake_lock locks[64]; /* The locks that a snapshot contains. */
    uint64_t lock_revisions[64];
    uint32_t n_locks;
    uint64_t telling;     /* Revision in the position message that is being encoded. */
    int64_t time_base_us; /* Cluster time minus this machine's boot clock. */
    struct fake_messages messages;

    uint32_t ttl_ms;              /* Duration of the lease renewal in each pong. */
    uint32_t reconnect_window_ms; /* Sent in each pong: the period over which points spread their reconnects. */
    uint32_t standby_window_ms;   /* Sent in each pong: if it is not 0, points keep a standby connection. */
    uint64_t pong_mark;           /* Revision that the next pong reports as the stream's position. */
    int64_t reached_ms;           /* Sent by fake_edge_progress and _notify, and at the end of a snapshot. */
    uint32_t lease_ms;            /* Lease granted at registration; 0 grants the requested lease. */
    bool offers_second_stream;    /* Sent in each pong. */
    uint32_t level;               /* The feature level that is sent at registration. */
    /* fake_edge_progress, _event, _raw and _end send on the second stream instead of the first streams. */
    bool uses_second_stream;
    bool mute;                       /* Sends no pongs. */
    bool no_time;                    /* Pongs carry no cluster time. */
    bool holds_registrations;        /* Receives registrations without responding. */
    bool holds_uses;                 /* Receives uses without responding. */
    bool holds_reports;              /* Sends no result for session and exposure reports. */
    enum lapse_code refuses_reports; /* Result code for session and exposure reports. */
    bool holds_snapshots;            /* Sends a snapshot's grants but never completes it. */
    bool keeps_lifted_locks;         /* Snapshots also contain the locks that were lifted while this was set. */
    enum lapse_code refuses;         /* Error code for registrations; OK accepts them. */
    const char *refusal;             /* Message for `refuses`, or NULL for a default. */
    /* Error code for the next request to consume a use. Later requests are not affected. */
    enum lapse_code refuses_uses;
    uint8_t recovery_key[32]; /* Public key; the private key is recovery.key in the cluster's `pki`. */
    uint8_t epoch_start[512]; /* An encoded lapse.v1.EpochStart. */
    size_t epoch_start_len;
};

struct fake_edge *fake_edge_new(void);
void fake_edge_free(struct fake_edge *edge);
/* Starts a later epoch that continues from an earlier revision. The record of the epoch's start is signed with the
 * private key `key` in the cluster's `pki`, or is unsigned if no key is given. Streams are not notified. */
void fake_edge_restore(struct fake_edge *edge, uint64_t epoch, uint64_t revision, const char *key);
/* Drops all connections. The node still accepts new ones. */
void fake_edge_disconnect(struct fake_node *node);
/* Sends GOAWAY on the connection of each stream. The streams stay open. */
void fake_edge_goaway(struct fake_node *node);
/* Stops or resumes this node's pongs. */
void fake_edge_mute(struct fake_node *node, bool mute);
uint32_t fake_edge_streams(struct fake_node *node);

/* Changes a grant and sends the event on all streams. Returns the revision. */
uint64_t fake_edge_put(struct fake_edge *edge, const struct fake_grant *grant);
/* Create or lift a lock, send the event on all streams, and return the revision. */
uint64_t fake_edge_lock(struct fake_edge *edge, enum lock_kind kind, const char *target);
uint64_t fake_edge_unlock(struct fake_edge *edge, const char *target);
/* Sends an audit log head on all streams. */
void fake_edge_head(struct fake_edge *edge, uint64_t epoch, uint64_t revision);
/* Encodes an audit log head. The caller frees `out`. */
void fake_head(uint64_t epoch, uint64_t revision, struct buf *out);
/* Like fake_edge_put, but sends no event. The change appears in the next snapshot. */
void fake_edge_put_silently(struct fake_edge *edge, const struct fake_grant *grant);
/* The following functions send a message on all streams. */
void fake_edge_progress(struct fake_edge *edge, uint64_t revision); /* The hash is the revision's low byte, 32 times. */
void fake_edge_resync(struct fake_edge *edge, uint64_t epoch, uint64_t revision);
void fake_edge_end(struct fake_edge *edge, int cause, enum lapse_code code); /* Cause 0 sends only the status. */
void fake_edge_result(struct fake_edge *edge, const char *request_id, enum lapse_code code, bool is_last_use);
/* Sends an event without a grant at the next revision, and returns that revision. */
uint64_t fake_edge_notify(struct fake_edge *edge, uint32_t type);
void fake_edge_raw(struct fake_edge *edge, const void *bytes, size_t len);
void fake_edge_event(struct fake_edge *edge, uint64_t epoch, uint64_t revision, const struct fake_grant *grant);

int64_t fake_edge_time_ms(struct fake_edge *edge);
const char *fake_edge_id(uint32_t number); /* Returns a grant's ID as a string. The last 8 results stay valid. */

#endif
