/* A fake guard for testing code that calls the guard. The test sets its grants and controls its responses. */
#ifndef LAPSE_TESTS_UNIT_CLIENT_FAKE_GUARD_H
#define LAPSE_TESTS_UNIT_CLIENT_FAKE_GUARD_H

#include "client/lib/include/lapse_guard.h"

#define FAKE_GUARD_GRANTS 8

struct fake_grant {
    const char *subject, *resource, *action, *id;
    uint32_t uses; /* Remaining uses, if `counts` is set. */
    bool counts;
    const char *spiffe_id, *address;
    const uint8_t *certificate_sha256;
    const uint8_t *token; /* SHA-256 of the token. */
};

#define FAKE_GUARD_SESSIONS 8

struct lapse_guard_session {
    struct lapse_guard *guard;
    void *data;                   /* The application's data; NULL once the session is closed. */
    char grant[27];               /* Empty if the session may move to another grant. */
    char failure[96];             /* Reason why termination failed. */
    _Atomic(uint32_t) n_failures; /* Number of calls to lapse_guard_session_failed. */
    _Atomic(uint32_t) delay_ms;   /* The delay of a deferred session; 0 once the session is recorded. */
};

struct lapse_guard {
    enum lapse_guard_state state;
    struct fake_grant grants[FAKE_GUARD_GRANTS];
    _Atomic(uint32_t) check_us; /* The duration of lapse_guard_check. */
    uint32_t n_grants;
    _Atomic(uint64_t) revision;
    bool locked;               /* Every subject is locked. */
    bool use_fails;            /* Simulates an unreachable cluster. */
    bool reload_fails;         /* Simulates unusable files on reload. */
    _Atomic(uint32_t) reloads; /* Number of reload requests. */
    _Atomic(bool) hold;        /* While true, calls that consume a use of a grant block. */
    _Atomic(uint32_t) holding; /* Number of calls that are blocked by `hold`. */
    struct lapse_guard_session sessions[FAKE_GUARD_SESSIONS]; /* All sessions, including closed ones. */
    _Atomic(uint32_t) n_sessions, n_open;
    _Atomic(uint32_t) n_scans; /* Number of calls to lapse_guard_scan_complete. */
    /* If not NULL, the guard's thread calls this as soon as a session must be terminated. */
    void (*on_terminate_session)(struct lapse_guard_session *session, const struct lapse_guard_termination *ending);
    /* Arguments that were passed to lapse_guard_open. */
    struct lapse_guard_callbacks callbacks;
    void *arg;
    bool closed;
};

/* The guard that lapse_guard_open returns. */
extern struct lapse_guard *fake_guard_next;

void fake_guard_init(struct lapse_guard *guard);
struct fake_grant *fake_guard_grant(struct lapse_guard *guard, const char *subject, const char *resource,
                                    const char *action);

#endif
