/* A guard for tests of what asks it: it knows a few grants, and says what the test tells it to. */
#ifndef LAPSE_TESTS_UNIT_AGENT_FAKE_GUARD_H
#define LAPSE_TESTS_UNIT_AGENT_FAKE_GUARD_H

#include "client/lib/include/lapse_guard.h"

#define FAKE_GUARD_GRANTS 8

struct fake_grant {
    const char *subject, *resource, *action, *id;
    uint32_t uses; /* left, when it counts them; 0: it does not */
    bool counts;
    const char *spiffe_id, *address;
    const uint8_t *certificate_sha256;
    const uint8_t *token; /* its SHA-256 */
};

#define FAKE_GUARD_SESSIONS 8

struct lapse_guard_session {
    struct lapse_guard *guard;
    void *data;                   /* NULL: it is over */
    char grant[27];               /* "": it may go over to another one */
    char failure[96];             /* why it was not ended */
    _Atomic(uint32_t) n_failures; /* calls of lapse_guard_session_failed */
};

struct lapse_guard {
    enum lapse_guard_state state;
    struct fake_grant grants[FAKE_GUARD_GRANTS];
    uint32_t n_grants;
    _Atomic(uint64_t) revision;
    bool locked;                                              /* everybody is */
    bool use_fails;                                           /* the cluster can't be reached */
    bool reload_fails;                                        /* the files can't be used */
    _Atomic(uint32_t) reloads;                                /* how often it was asked to */
    _Atomic(bool) hold;                                       /* uses wait until it is false */
    _Atomic(uint32_t) holding;                                /* how many do */
    struct lapse_guard_session sessions[FAKE_GUARD_SESSIONS]; /* all that there were */
    _Atomic(uint32_t) n_sessions, n_open;
    _Atomic(uint32_t) n_scans; /* calls of lapse_guard_scan_complete */
    /* Not NULL: the guard's thread calls it for each session that is over, at that moment. */
    void (*on_terminate_session)(struct lapse_guard_session *session, const struct lapse_guard_termination *ending);
    /* What it was opened with. */
    struct lapse_guard_callbacks callbacks;
    void *arg;
    bool closed;
};

/* The one that lapse_guard_open gives. */
extern struct lapse_guard *fake_guard_next;

void fake_guard_init(struct lapse_guard *guard);
struct fake_grant *fake_guard_grant(struct lapse_guard *guard, const char *subject, const char *resource,
                                    const char *action);

#endif
