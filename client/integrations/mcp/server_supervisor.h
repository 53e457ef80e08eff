/* A supervisor process runs one MCP server that uses standard input. It starts COMMAND, and detects when all its
 * descendants are dead (client/lib/program/supervisor.h).
 *
 *   gateway --starts `lapse` as "lapse-keeper"--> front --- supervisor --- COMMAND --- its children
 *      '----------------------- one page of shared memory -------'
 *
 * The supervisor terminates all of COMMAND's processes on SIGTERM, when COMMAND exits, when the gateway dies, and when
 * the gateway is frozen past `until_ms`. It is executed as a new program and not merely forked, because the gateway has
 * threads and keys. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_MCP_SERVER_SUPERVISOR_H
#define LAPSE_CLIENT_INTEGRATIONS_MCP_SERVER_SUPERVISOR_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "client/lib/program/program.h"

#define SERVER_SUPERVISOR_NAME "lapse-keeper"
#define SERVER_SUPERVISOR_PAGE_FD 3
#define SERVER_SUPERVISOR_RECORD_FD 4 /* see server_records.h */

struct server_supervisor_page {
    pid_t gateway;
    uint64_t init_lock; /* See server_records.init_lock. */
    bool has_user;      /* COMMAND runs as `user`. */
    struct program_user user;
    _Atomic(pid_t) supervisor; /* 0 until the supervisor has started */
    /* The time, by clock_boot_ms, at which the supervisor terminates the server; 0 if the server has no running
     * or completed call that can lose access. The supervisor checks it twice a second. */
    _Atomic(int64_t) until_ms;
    _Atomic(bool) all_dead; /* All of the server's processes are dead, or COMMAND has not been started yet. */
};

/* The main function of a supervisor process. Returns COMMAND's exit code. */
int server_supervisor_main(char *const *command);

#endif
