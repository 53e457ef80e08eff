/* Waits for a server's response through libpq, with a deadline in clock_boot_ms(). The deadline also applies to a
 * server that keeps sending. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_COMMON_PG_RECEIVE_H
#define LAPSE_CLIENT_INTEGRATIONS_COMMON_PG_RECEIVE_H

#include <libpq-fe.h>
#include <stdbool.h>
#include <stdint.h>

/* Waits for the poll() `events`. Returns false on timeout, and true if the caller should retry. */
bool pg_wait(PGconn *connection, short events, int64_t until_ms);
/* Call it after PQsendQuery. Returns the first error or the last statement's result, which the caller frees with
 * PQclear. Returns NULL on timeout or if the connection is lost. */
PGresult *pg_receive(PGconn *connection, int64_t until_ms);

#endif
