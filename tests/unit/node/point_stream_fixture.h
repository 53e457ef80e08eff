/* Runs Enforcement.Subscribe with real gRPC, a real ring and a real subscription, while the test acts as the core. The
 * test responds to core calls, admits and deregisters the point, and advances the clock. */
#ifndef LAPSE_TESTS_UNIT_NODE_POINT_STREAM_FIXTURE_H
#define LAPSE_TESTS_UNIT_NODE_POINT_STREAM_FIXTURE_H

#include "node/audit/audit.h"
#include "node/core/core_point.h"
#include "node/edge/subscription.h"
#include "node/shared/metrics.h"
#include "proto/lapse/v1/enforcement.pb.h"

#define EPOCH 7
#define SEEN_MAX 4096
#define ASKED_MAX 1100
#define TOLD_MAX 8192

/* A message that the point received. */
struct seen {
    pb_size_t kind;
    uint64_t epoch, revision; /* Of an event, mark or registration; or a pong's sequence number. */
    uint32_t number;          /* Event type, TTL, code, cause or lease, depending on `kind`. */
    int64_t time_us;
    uint32_t reconnect_window_ms;
    uint64_t mark; /* Set for a pong. */
    bool has_hash;
    char text[513]; /* Grant ID, request_id or reason, depending on `kind`. */
};

struct fixture {
    uint64_t n_refusals; /* Refusals that the point reported and the node forwarded. */
    struct edge edge;
    struct ring *ring;
    int64_t now_ms;
    /* State of the point. */
    struct grpc_request *request; /* NULL once the call has completed. */
    struct seen seen[SEEN_MAX];
    uint32_t n_seen;
    enum lapse_code code;
    char message[LAPSE_ERROR_MESSAGE_SIZE];
    bool ended;
    /* State of the fake core. */
    struct core_call *asked[ASKED_MAX]; /* Calls that await a response. */
    uint32_t n_asked;
    bool holds_writes;           /* The test responds to writes. Otherwise they succeed immediately. */
    struct lapse_error guard;    /* Result of CORE_GUARD_OPEN; OK allows it. */
    struct lapse_error write;    /* Result of writes. */
    bool superseded, registered; /* Further results that the core returns. */
    char asked_point[LIMIT_POINT_ID + 1];
    uint64_t quorum_revision;     /* 0 means the ring's newest revision. */
    uint64_t registered_revision; /* Revision returned for a registration. */
    uint32_t n_guard, n_scans;    /* Numbers of requests received. */
    char scope[LIMIT_SCOPE + 1];  /* Scope of the last request. */
    struct command written[ASKED_MAX];
    char strings[ASKED_MAX][128]; /* Copies of the strings in `written`. */
    uint32_t n_written;
    struct buf snapshot; /* Result of a scan. */
    struct buf locks[2]; /* Results of a lock scan, one per slice. */
    uint32_t n_locks, n_lock_scans;
    bool is_busy; /* Simulates a full core queue. */
    /* State of the fake audit log. */
    bool has_audit, audit_is_busy;
    struct audit_job *checks[8]; /* Checks that await a response. */
    uint32_t n_checks;
    uint64_t head_revision; /* Revision of the newest head, whose bytes are in `head`. */
    char head[16];
    const struct core_point_handler *point;
    void *owner;
    uint32_t n_opened, n_closed;
    struct core_point_notice told[TOLD_MAX];
    uint32_t n_told;
    uint32_t n_woken, n_told_when_woken;
    struct renewal renewal; /* Lease renewal that the stream's gate returns. */
};
extern struct fixture f;

void fixture_begin(void);
/* Checks that all resources were released. */
void fixture_end(void);
void fixture_turn(void);
/* Notifies the edge that time has passed. */
void fixture_tick(void);
/* Runs until there is no more activity. */
void fixture_run(void);

/* Functions that act as the point. */
lapse_v1_SubscribeRequest registration(void); /* For edge-1, db/prod/..., with a lease of 3 s. */
void subscribe(const lapse_v1_SubscribeRequest *first);
void subscribe_bytes(struct slice first);
void say(const lapse_v1_SubscribeRequest *message);
void send_ping(uint64_t sequence);
void send_ack(uint64_t received, uint64_t enforced);
/* Registers the point, admits it at the ring's newest revision, and completes its empty snapshot. */
void be_served(void);
/* Return the number of received messages of a kind, and the last such message. */
uint32_t count_seen(pb_size_t kind);
const struct seen *last_seen(pb_size_t kind);

/* Returns the edge's only subscription. */
struct subscription *first_subscription(void);

/* Functions that act as the core. */
uint64_t append_event(enum store_event_type type, enum grant_state state, const char *resource);
uint64_t append(const struct store_event *event); /* Appends the event at the next revision. */
uint64_t newest(void);
void answer(struct core_call *call, const struct lapse_error *error);
/* Responds to the oldest pending check. */
void answer_check(enum audit_verdict verdict, enum lapse_code code);
struct grant_id some_grant(void);

#endif
