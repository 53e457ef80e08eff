/* The watchdog: a small process beside the proxy that ends sessions at one database's server, and knows whether they
 * have ended.
 *
 *   proxy --socketpair: "is this backend there?", "end it", "I may decide until ..."--> watchdog --SQL--> server
 *     '<----------- "seen", "gone", "ready", "trouble: ..." --------------------------------'
 *
 * It has a connection of its own to each server at which there are sessions (places.h). By that it sees each session's
 * server process (its backend) before the client gets a byte: one that isn't there can't be ended, since a pooler, a
 * balancer or a failover has come in between. And a session is over when it isn't there any more, not when its
 * connection is closed.
 *
 * It terminates all sessions when the proxy dies, because a running statement would continue without a client, and commit.
 * While the proxy is frozen, it enforces the last limits that it has received (ORDER_ALLOW and ORDER_DEADLINE). It is forked
 * before the proxy has threads or reads anything from outside. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_PROXY_WATCHDOG_H
#define LAPSE_CLIENT_ENFORCE_DB_PROXY_WATCHDOG_H

#include "client/enforce/db/proxy/config.h"

struct watchdog;

/* A watchdog's application_name is this prefix and an ID of its proxy. */
#define WATCHDOG_APPLICATION "lapse proxy: watchdog "

/* In a process that has one thread. The arguments are copied. UNAVAILABLE. */
lapse_result watchdog_start(const struct proxy_database *database, const char *application, struct watchdog **watchdog,
                            struct lapse_error *error) LAPSE_MUST_USE;
/* Its proxy's process ends: so do the backends that are left, and the watchdog. Accepts NULL. */
void watchdog_stop(struct watchdog *watchdog);

/* What it says, about itself or a session. */
enum watchdog_word {
    WATCHDOG_READY,
    WATCHDOG_TROUBLE,
    WATCHDOG_SEEN,      /* the backend is there */
    WATCHDOG_UNSEEN,    /* The backend was not found: `why` has the reason. The watchdog no longer tracks it */
    WATCHDOG_LOST,      /* it can't be ended now, or has left something behind: `why`. It is tried again */
    WATCHDOG_ABANDONED, /* its server was replaced and is unreachable: `why`. The watchdog has forgotten it */
    WATCHDOG_GONE       /* nothing of it is left; the watchdog has forgotten it */
};
typedef void (*watchdog_word_cb)(void *session, enum watchdog_word word, const char *why);

/* To be read when it says something: watchdog_listen. */
int watchdog_fd(const struct watchdog *watchdog);
/* Reads what it has said, and calls `each` for what is about a session. `*changed`: whether it is ready, or why not, is
 * not what it was. False: it has died. */
bool watchdog_listen(struct watchdog *watchdog, watchdog_word_cb each, bool *changed);
/* It can end sessions at the server now; else `*trouble` says why not, also when it has said nothing for too long.
 * When it is ready `*trouble` names the standbys that it doesn't look after, if
 * any. */
bool watchdog_is_ready(const struct watchdog *watchdog, const char **trouble);

enum order_kind {
    ORDER_TAKE,     /* look after a new session. SEEN or UNSEEN follows; from SEEN on, until GONE, it can be ended */
    ORDER_END,      /* end its server process. Its connection closes then, which proves nothing yet */
    ORDER_LEFT,     /* its connection has closed: end whatever is left of it. GONE follows, maybe after LOST */
    ORDER_CANCEL,   /* end only the statement that is under way */
    ORDER_PREPARED, /* it has prepared a transaction, which would outlive it */
    ORDER_DEADLINE, /* terminate this session at `until_ms` */
    ORDER_ALLOW     /* the proxy may let people work until `until_ms` */
};
#define WATCHDOG_ID_SIZE 17
struct order {
    enum order_kind kind;
    bool is_stopping; /* ALLOW: the proxy exits soon */
    int pid;          /* TAKE: its server process */
    void *session;    /* by which the caller knows it; all but ALLOW */
    union {
        char id[WATCHDOG_ID_SIZE]; /* TAKE: chosen at random for this session, and the end of its application_name */
        int64_t until_ms;          /* ALLOW and DEADLINE: on the clock of clock_boot_ms */
    };
};
/* Orders are collected, and leave with watchdog_flush, once in each turn of the loop. Neither waits.
 * Returns false if the order was dropped, because the watchdog is stuck. */
bool watchdog_order(struct watchdog *watchdog, const struct order *order);
void watchdog_flush(struct watchdog *watchdog);

#endif
