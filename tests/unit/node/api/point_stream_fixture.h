/* Runs Enforcement.Subscribe with real gRPC, a real event ring and a real subscription. The test replaces the core,
 * which is the node's thread that owns the store. It responds to core calls, admits and deregisters the point, and
 * advances the clock. */
#ifndef LAPSE_TESTS_UNIT_NODE_API_POINT_STREAM_FIXTURE_H
#define LAPSE_TESTS_UNIT_NODE_API_POINT_STREAM_FIXTURE_H

#include "node/audit/audit.h"
#include "node/edge/subscription.h"
#include "node/points/point_mail.h"
#include "node/shared/metrics.h"
#include "proto/lapse/v1/enforcement.pb.h"

#define EPOCH 7
#define SEEN_MAX 4096
#define ASKED_MAX 1100
#define TOLD_MAX 8192

/* A message that the point received. */
struct seen {
    pb_size_t kind;
    /* Position of an event, mark or registration. For a pong, `revision` is the sequence number. */
    uint64_t epoch, revision;
    uint32_t number; /* Event type, TTL, code, cause or lease, depending on `kind`. */
    int64_t time_us;
    uint32_t reconnect_window_ms;
    uint64_t mark; /* The stream position that a pong reports, or the revision at which a registration was committed. */
    bool has_hash;
    char text[513]; /* Grant ID, request_id or reason, depending on `kind`. */
};

struct fixture {
    uint64_t n_refusals;       /* Refusals that the point reported and the node forwarded. */
    uint64_t refusals_covered; /* `refusals_sent` of the last DenialProgress that the node forwarded. */
    struct edge edge;
    struct stream_counts streams;
    uint32_t n_history_mismatches;
    struct ring *ring;
    int64_t now_ms;
    /* State of the point. */
    struct stream *transport;
    struct grpc_request *request; /* NULL once the call has completed. */
    struct seen seen[SEEN_MAX];
    uint32_t n_seen;
    enum lapse_code code;
    char message[LAPSE_ERROR_MESSAGE_SIZE];
    bool ended;
    /* State of the fake core. */
    struct core_call *asked[ASKED_MAX]; /* Calls that await a response. */
    uint32_t n_asked;
    bool holds_writes;        /* If true, the test must respond to each write. If false, writes succeed immediately. */
    struct lapse_error guard; /* Result of CORE_GUARD_OPEN; OK allows it. */
    struct lapse_error write; /* Result of writes. */
    bool superseded, registered; /* Flags that the fake core returns with its responses. */
    char asked_point[LIMIT_POINT_ID + 1];
    /* Revision that the fake core reports as committed; 0 means the ring's newest revision. */
    uint64_t quorum_revision;
    uint64_t registered_revision; /* Revision returned for a registration. */
    /* Numbers of CORE_GUARD_OPEN requests and of snapshot scans that the fake core received. */
    uint32_t n_guard, n_scans;
    char scope[LIMIT_SCOPE + 1]; /* Scope of the last request. */
    struct command written[ASKED_MAX];
    char strings[ASKED_MAX][128]; /* Copies of the strings in `written`. */
    uint32_t n_written;
    struct buf snapshot; /* The snapshot data that a scan of the store returns. */
    struct buf locks[2]; /* Results of a lock scan, one per slice. */
    uint32_t n_locks, n_lock_scans;
    uint32_t n_batches,
        n_flushes; /* Numbers of CORE_REPORTS and CORE_FLUSH_REPORTS. The test responds to the former. */
    bool is_busy;  /* Simulates a full core queue. */
    /* State of the fake audit log. */
    bool has_audit, audit_is_busy;
    struct audit_job *checks[8]; /* Requests to check a point's audit log head that await a response. */
    uint32_t n_checks;
    uint64_t head_revision; /* Revision of the newest signed audit log head, whose bytes are in `head`. */
    char head[16];
    const struct core_point_handler *point;
    void *owner;
    uint32_t n_opened, n_closed;
    struct core_point_notice told[TOLD_MAX];
    uint32_t n_told;
    uint32_t n_woken, n_told_when_woken;
    struct lease_renewal renewal; /* The result that the stream gets when it tries to renew the point's lease. */
};
extern struct fixture f;

void fixture_begin(void);
/* Checks that all resources were released. */
void fixture_end(void);
void fixture_iterate(void);
/* Runs the timer tick of the edge (the node's network thread). */
void fixture_tick(void);
/* Runs until there is no more activity. */
void fixture_run(void);
/* Returns the value of a metric without labels, as a scrape would see it. */
int64_t read_metric(const char *name);

/* Functions that act as the point. */
/* Returns the registration of "edge-1" for db/prod/..., with a lease of 3 s. */
lapse_v1_SubscribeRequest registration(void);
void subscribe(const lapse_v1_SubscribeRequest *first);
void subscribe_bytes(struct slice first);
/* Opens a second stream for the instance and scope of registration(), at the newest revision. */
void open_second_stream(void);
void send_message(const lapse_v1_SubscribeRequest *message);
void send_ping(uint64_t sequence);
void send_ack(uint64_t received, uint64_t enforced);
/* Registers the point, admits it at the ring's newest revision, and completes its empty snapshot. */
void register_and_admit(void);
/* Return the number of received messages of a kind, and the last such message. */
uint32_t count_seen(pb_size_t kind);
const struct seen *last_seen(pb_size_t kind);

/* Returns the only subscription that is open on the node. */
struct subscription *first_subscription(void);

/* Functions that act as the core. */
uint64_t append_event(enum store_event_type type, enum grant_state state, const char *resource);
uint64_t append(const struct store_event *event); /* Appends the event at the next revision. */
uint64_t newest(void);
void respond_to_call(struct core_call *call, const struct lapse_error *error);
/* Responds to the oldest pending check of an audit log head. */
void respond_to_head_check(enum audit_head_verdict verdict, enum lapse_code code);
struct grant_id some_grant(void);

#endif
