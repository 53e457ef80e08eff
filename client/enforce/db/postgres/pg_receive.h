/* Waits for a server's answer by libpq, until a moment of clock_boot_ms(). The moment holds also for a server that keeps
 * sending. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_POSTGRES_PG_RECEIVE_H
#define LAPSE_CLIENT_ENFORCE_DB_POSTGRES_PG_RECEIVE_H

#include <libpq-fe.h>
#include <stdbool.h>
#include <stdint.h>

/* `events`: of poll(). False: the time is over. True: it is worth trying again. */
bool pg_wait(PGconn *connection, short events, int64_t until_ms);
/* After PQsendQuery: the first refusal, or the last statement's answer; PQclear it. NULL: none came in time, or the
 * connection is gone. */
PGresult *pg_receive(PGconn *connection, int64_t until_ms);

#endif
