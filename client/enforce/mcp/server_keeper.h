/* The keeper of one server over standard input: it starts COMMAND, and knows when all that came of it is dead.
 *
 *   gateway --starts `lapse` as "lapse-keeper"--> front --- keeper --- COMMAND --- its children  (client/lib/program/keeper.h)
 *      '----------------------- one page of shared memory -------'
 *
 * It ends them all on SIGTERM, when COMMAND has ended, when the gateway dies, and when the gateway stands still past
 * `until_ms`. It is a new program and not only a fork, since the gateway has threads and keys. */
#ifndef LAPSE_CLIENT_ENFORCE_MCP_SERVER_KEEPER_H
#define LAPSE_CLIENT_ENFORCE_MCP_SERVER_KEEPER_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#define SERVER_KEEPER_NAME "lapse-keeper"
#define SERVER_KEEPER_PAGE_FD 3
#define SERVER_KEEPER_RECORD_FD 4 /* see server_records.h */

struct server_keeper_page {
    pid_t gateway;
    _Atomic(pid_t) keeper; /* 0 until the keeper has started */
    /* By clock_boot_ms; 0: no call with access is under way. The keeper looks at it twice a second. */
    _Atomic(int64_t) until_ms;
    _Atomic(bool) all_dead; /* also before COMMAND is started */
};

/* The main function of such a process. Returns COMMAND's exit code. */
int server_keeper_main(char *const *command);

#endif
