/* Fixture for the guard's tests: a guard, its application, and a cluster of one fake node (fake_enforcement.h). */
#ifndef LAPSE_TESTS_UNIT_CLIENT_LIB_GUARD_FIXTURE_H
#define LAPSE_TESTS_UNIT_CLIENT_LIB_GUARD_FIXTURE_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "client/lib/guard/stream/guard_loop.h"
#include "tests/unit/client/lib/fake_enforcement.h"
#include "tests/unit/net/tls_fixture.h"
#include "tests/unit/unit.h"
#include "tests/unit/wait.h"

/* The pause in a loop that checks access around a deadline. Virtual time passes only while all threads are blocked. */
#define CHECK_INTERVAL_US 10

/* Values recorded by the callbacks. */
struct seen {
    pthread_mutex_t lock;
    enum lapse_guard_state state;
    uint32_t n_states, n_grants, n_ends, n_heads, n_scans;
    uint8_t head[LAPSE_GUARD_HEAD_MAX]; /* The last signed audit log head that the guard reported. */
    struct lapse_guard_history history; /* The last position in the cluster's history that the guard reported. */
    size_t head_len;
    char reason[32], detail[64], ended_grant[27];
    uint32_t n_gone;
    char gone_grant[27];
    uint32_t n_moves, n_warnings;
    char moved_to[27];
    int64_t left_ms;   /* Time until the session's expiry, from the last warning. */
    bool ends_at_once; /* on_terminate_session closes the session immediately. */
    const char *failure;
    struct lapse_guard_session *last;
};

struct fixture {
    struct fake_edge *edge;
    struct fake_node *node;
    struct fake_node *standby; /* Set by open_guard_with_standby. */
    struct lapse_guard *guard;
    struct lapse_guard_options options;
    const char *scope[1];
    char *certificate, *key, *ca_file;
    char membership_file[256];
    struct seen seen;
};

static inline void on_state(void *arg, enum lapse_guard_state state, const char *message)
{
    struct seen *seen = arg;
    expect_not_null(message);
    pthread_mutex_lock(&seen->lock);
    seen->state = state;
    seen->n_states++;
    pthread_mutex_unlock(&seen->lock);
}

static inline void on_grant(void *arg, const struct lapse_grant *grant)
{
    struct seen *seen = arg;
    expect_neq(*grant->id, '\0');
    pthread_mutex_lock(&seen->lock);
    seen->n_grants++;
    pthread_mutex_unlock(&seen->lock);
}

static inline void on_terminate_session(void *arg, struct lapse_guard_session *session,
                                        const struct lapse_guard_termination *ending)
{
    struct seen *seen = arg;
    pthread_mutex_lock(&seen->lock);
    seen->n_ends++;
    seen->last = session;
    snprintf(seen->reason, sizeof seen->reason, "%s", ending->reason);
    snprintf(seen->detail, sizeof seen->detail, "%s", ending->detail);
    snprintf(seen->ended_grant, sizeof seen->ended_grant, "%s", ending->grant);
    bool ends = seen->ends_at_once;
    pthread_mutex_unlock(&seen->lock);
    expect_eq(lapse_guard_session_data(session), arg);
    const struct lapse_guard_session_result end = {.failure = seen->failure};
    if (ends)
        lapse_guard_session_close(session, &end);
}

static inline void on_grant_removed(void *arg, const char *grant)
{
    struct seen *seen = arg;
    pthread_mutex_lock(&seen->lock);
    seen->n_gone++;
    snprintf(seen->gone_grant, sizeof seen->gone_grant, "%s", grant);
    pthread_mutex_unlock(&seen->lock);
}

static inline void on_move_session(void *arg, struct lapse_guard_session *session, const char *grant)
{
    struct seen *seen = arg;
    pthread_mutex_lock(&seen->lock);
    seen->n_moves++;
    seen->last = session;
    snprintf(seen->moved_to, sizeof seen->moved_to, "%s", grant);
    pthread_mutex_unlock(&seen->lock);
}

static inline void on_warn_session(void *arg, struct lapse_guard_session *session,
                                   const struct lapse_guard_termination *ending)
{
    struct seen *seen = arg;
    pthread_mutex_lock(&seen->lock);
    seen->n_warnings++;
    seen->last = session;
    seen->left_ms = ending->left_ms;
    pthread_mutex_unlock(&seen->lock);
}

static inline void on_head(void *arg, struct lapse_bytes head)
{
    struct seen *seen = arg;
    pthread_mutex_lock(&seen->lock);
    expect_leq(head.len, sizeof seen->head);
    memcpy(seen->head, head.data, head.len);
    seen->head_len = head.len;
    seen->n_heads++;
    pthread_mutex_unlock(&seen->lock);
}

static inline void on_history(void *arg, const struct lapse_guard_history *history)
{
    struct seen *seen = arg;
    pthread_mutex_lock(&seen->lock);
    seen->history = *history;
    pthread_mutex_unlock(&seen->lock);
}

static inline void on_scan(void *arg)
{
    struct seen *seen = arg;
    pthread_mutex_lock(&seen->lock);
    seen->n_scans++;
    pthread_mutex_unlock(&seen->lock);
}

static const struct lapse_guard_callbacks guard_callbacks = {.on_state = on_state,
                                                             .on_terminate_session = on_terminate_session,
                                                             .on_move_session = on_move_session,
                                                             .on_warn_session = on_warn_session,
                                                             .on_grant = on_grant,
                                                             .on_grant_removed = on_grant_removed,
                                                             .on_head = on_head,
                                                             .on_history = on_history,
                                                             .on_scan = on_scan};

#define SET(edge, member, value)                                                                                       \
    do {                                                                                                               \
        pthread_mutex_lock(&(edge)->lock);                                                                             \
        (edge)->member = (value);                                                                                      \
        pthread_mutex_unlock(&(edge)->lock);                                                                           \
    } while (0)

/* Starts a cluster of one node in which grant 1 is active, and fills in the guard's options. */
static inline void prepare(struct fixture *f)
{
    memset(f, 0, sizeof *f);
    pthread_mutex_init(&f->seen.lock, NULL);
    f->edge = fake_edge_new();
    f->node = fake_node_start(f->edge->cluster, 0);
    fake_edge_put(f->edge, &(struct fake_grant){.number = 1, .state = GRANT_ACTIVE});
    f->scope[0] = "db/*";
    struct tls_files files = fixture_files(f->edge->cluster->pki, "edge");
    /* Save the membership in advance. The client could not confirm it with a second node, because all fake nodes have
     * the certificate of node 1. */
    (void)snprintf(f->membership_file, sizeof f->membership_file, "%s/members", f->edge->cluster->pki);
    membership_save(f->membership_file, &(struct membership){.cluster = "test", .nodes = {{.id = 1}}, .n_nodes = 1});
    f->options = (struct lapse_guard_options){
        .client = {.endpoints = fake_endpoints(f->edge->cluster),
                   .certificate = files.certificate,
                   .key = files.key,
                   .ca_file = files.ca_file,
                   .backoff_max_ms = 50,
                   .fixed_endpoints = true,
                   .membership_file = f->membership_file},
        .id = "edge-eu-1",
        .scope = f->scope,
        .n_scope = 1,
        .check_only = true,
    };
}

/* The guard is check-only unless the test has set `termination`. */
static inline void open_guard(struct fixture *f)
{
    struct lapse_error error = {0};
    f->options.check_only = f->options.termination == LAPSE_TERMINATION_NONE;
    expect(lapse_is_ok(lapse_guard_open(&f->options, &guard_callbacks, &f->seen, &f->guard, &error)), "%s",
           error.message);
}

static inline void ready(struct fixture *f)
{
    struct lapse_error error = {0};
    expect(lapse_is_ok(lapse_guard_wait_ready(f->guard, 60000, &error)), "%s", error.message);
}

static inline void begin(struct fixture *f)
{
    prepare(f);
    open_guard(f);
    ready(f);
}

/* Adds a second node, and opens the guard. Its stream is then at `node`, and its standby connection at `standby`. The
 * long lease keeps the guard from moving by itself. */
static inline void open_guard_with_standby(struct fixture *f)
{
    struct fake_node *const nodes[] = {f->node, fake_node_start_second(f->edge->cluster)};
    membership_save(f->membership_file,
                    &(struct membership){.cluster = "test", .nodes = {{.id = 1}, {.id = 2}}, .n_nodes = 2});
    f->options.client.endpoints = fake_endpoints(f->edge->cluster);
    f->options.lease_ms = 60000;
    SET(f->edge, ttl_ms, 60000);
    SET(f->edge, standby_window_ms, 1);
    open_guard(f);
    ready(f);
    WAIT_UNTIL(fake_node_standbys(nodes[0]) + fake_node_standbys(nodes[1]) == 1);
    f->standby = nodes[fake_node_standbys(nodes[1])];
    f->node = nodes[f->standby == nodes[0]];
}

static inline void end(struct fixture *f)
{
    WAIT_FOR(f->edge, true); /* Synchronizes with the writes of the node threads. */
    expect_eq(f->edge->messages.n_false, 0, "the guard confirmed a revision that it had not received");
    lapse_guard_close(f->guard);
    fake_edge_free(f->edge);
}

static inline struct lapse_guard_decision check_action(struct fixture *f, const char *action)
{
    struct lapse_guard_query query = {
        "user:dev1@example.com", "db/prod/orders", action, NULL, {NULL, 0}, NULL, {NULL, 0}};
    struct lapse_guard_decision decision;
    expect_eq(lapse_guard_check(f->guard, &query, &decision), decision.permit);
    expect_eq(decision.permit, strcmp(decision.verdict, "ALLOWS") == 0);
    expect(decision.permit || decision.valid_for_ms == 0);
    expect_geq(decision.valid_for_ms, 0);
    return decision;
}

/* Starts a session for the resource and action. Returns NULL if access is denied; `decision` then has the reason. */
static inline struct lapse_guard_session *begin_session(struct fixture *f, const char *resource, const char *action,
                                                        struct lapse_guard_decision *decision)
{
    const struct lapse_guard_session_options options = {
        .query = {.subject = "user:dev1@example.com", .resource = resource, .action = action},
        .description = "sshd pts/3",
        .data = &f->seen};
    struct lapse_guard_session *session;
    struct lapse_error error = {0};
    expect(lapse_is_ok(lapse_guard_session_begin(f->guard, &options, decision, &session, &error)), "%s", error.message);
    expect_eq(session != NULL, decision->permit);
    return session;
}

static inline bool permits(struct fixture *f)
{
    return check_action(f, "read").permit;
}

static inline const char *verdict(struct fixture *f)
{
    return check_action(f, "read").verdict;
}

static inline void wait_revision(struct fixture *f, uint64_t revision)
{
    struct lapse_error error = {0};
    expect(lapse_is_ok(lapse_guard_wait_revision(f->guard, revision, 60000, &error)), "%s", error.message);
}

static inline struct lapse_guard_status status_of(struct fixture *f)
{
    struct lapse_guard_status status;
    lapse_guard_get_status(f->guard, &status);
    return status;
}

#endif
