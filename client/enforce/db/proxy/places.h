/* The servers at which a database's sessions are, as the watchdog sees them: with a connection of its own to each.
 *
 * Usually there is one. After a failover the address leads to another one, while sessions at the old one may go on:
 * that is kept until nothing of them is left. What is where is asked there, and known by what the server says of
 * itself, not by its address. All of it may block for some seconds. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_PROXY_PLACES_H
#define LAPSE_CLIENT_ENFORCE_DB_PROXY_PLACES_H

#include "client/enforce/db/proxy/server.h"

#define PLACES_MAX 8

struct place {
    PGconn *connection; /* NULL: lost, or never there */
    char which[96];     /* pg_which_server; "": free */
    char line[16];      /* of its history: a standby that takes over begins another one */
    char at[300];       /* HOST:PORT, when several are named */
    bool prepares;      /* transactions that outlive their session */
    bool keeps_locks;   /* in a transaction that stays open */
    bool anew;          /* it has been started again: the caller's to take back */
    uint32_t n;         /* the caller's: sessions there */
    PGconn *trying;     /* lost: on the way to another connection */
    PostgresPollingStatusType step;
    int64_t lost_ms, again_ms; /* since when; when `trying` is given up */
};

struct places {
    const struct proxy_database *database;
    const char *application; /* application_name of its connections */
    struct place items[PLACES_MAX];
    int current; /* where new sessions should be */
    int64_t give_way_ms;
};

/* The current one is connected afterwards. UNAVAILABLE with what is wrong there: also when a pooler answers for it. */
lapse_result places_connect(struct places *places, struct lapse_error *error) LAPSE_MUST_USE;
/* Where do new connections lead now? That is the current one from here on. */
void places_look_anew(struct places *places);
/* Takes a step towards those that are lost, without waiting: a dead machine doesn't answer, and others have sessions to
 * be ended. Those without sessions are given up. True: there is more to do in a moment. */
bool places_tend(struct places *places);

/* Now and then: lets those go first who wait for the locks that the connections keep. */
void places_give_way(struct places *places);

/* The proxy has gone: the next one doesn't take this watchdog for one that looks after sessions. */
void places_rename(struct places *places);

/* One statement there; the first value of its answer. False: `error` says why, and it is lost now, unless the server
 * has only run out of something. */
bool place_ask(struct place *place, const char *sql, const char *const *parameters, int n, char *value, size_t size,
               struct lapse_error *error);

#endif
