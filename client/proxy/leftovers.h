/* What sessions can leave behind at a server: transactions that they have prepared, which have no process; and sessions
 * whose proxy was killed together with its watchdog. In the watchdog's process alone; all of it may block for some
 * seconds. */
#ifndef LAPSE_CLIENT_PROXY_LEFTOVERS_H
#define LAPSE_CLIENT_PROXY_LEFTOVERS_H

#include "client/limits.h"
#include "client/proxy/places.h"

struct leftovers {
    const struct proxy_database *database;
    char roles[SERVER_NAMES_SIZE(LIMIT_DATABASE_ROLES)];
    char pids[64 * 1024]; /* an array: an earlier proxy's sessions */
};

void leftovers_init(struct leftovers *leftovers, const struct proxy_database *database);
/* Ends what an earlier proxy has left. Until it is true nobody may be let in, and `error` says why if the server
 * refuses. */
bool leftovers_settle(struct leftovers *leftovers, struct place *place, struct lapse_error *error);

/* Those that a session can have prepared. */
struct left_transactions {
    unsigned role;     /* the server's number of its role */
    const char *since; /* seconds by the server's clock */
    bool may_be_others;
};
/* Rolls them back. False: some are left, and `error` names them. */
bool leftovers_roll_back(const struct leftovers *leftovers, struct place *place,
                         const struct left_transactions *transactions, struct lapse_error *error);

#endif
