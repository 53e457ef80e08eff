/* One file for each server that the gateway has started, by which a later gateway verifies that the server's processes
 * are dead.
 *
 * The gateway creates and locks the file, and only the two supervisors (server_supervisor.h) inherit the lock. A
 * supervisor fills the file before it starts COMMAND, and empties it when all processes are dead. A scan therefore
 * finds one of three states:
 *
 *   locked               a supervisor is alive, and terminates the processes unless it is stopped
 *   unlocked and empty   all processes are dead
 *   unlocked and filled  the supervisors were killed, or could not kill a process. The processes are dead if the host
 *                        has rebooted, if their cgroup has been removed, as systemd does when a unit stops, or if
 *                        process 1 of their container has exited
 *
 * Without server.user, the server could change these files, just as it could read the gateway's key. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_MCP_SERVER_RECORDS_H
#define LAPSE_CLIENT_INTEGRATIONS_MCP_SERVER_RECORDS_H

#include <stdbool.h>
#include <stdint.h>

#define SERVER_RECORDS_PREFIX_SIZE sizeof "server-0123456789abcdef-"

struct server_records {
    const char *directory;                   /* "" if the gateway keeps no records */
    char prefix[SERVER_RECORDS_PREFIX_SIZE]; /* The prefix of the names of this process's files. */
    /* The offset of a byte of the directory that process 1 of this container keeps locked until it exits, or 0. */
    uint64_t init_lock;
};

/* Borrows `directory`, which exists or is "". */
void server_records_init(struct server_records *records, const char *directory);
/* Returns the descriptor of a new, locked record, or -1 after logging the error. Without a directory the file is
 * anonymous. */
int server_records_create(const struct server_records *records, uint64_t number);
void server_records_remove(const struct server_records *records, uint64_t number);
/* Returns true if the servers of all other gateways are verified as dead. Removes their records, and resumes stopped
 * supervisors. If `is_verbose`, it logs each record that remains. */
bool server_records_scan(const struct server_records *records, bool is_verbose);

/* Describes the calling supervisor in its record. Returns false, with errno set, on failure. */
bool server_record_fill(int fd, uint64_t init_lock);
/* Records that all processes of the server are dead. */
void server_record_clear(int fd);

#endif
