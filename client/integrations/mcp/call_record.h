/* A file in the state directory that shows whether a gateway may have calls at a server with a URL or behind a relay.
 *
 * Such a call outlives the gateway, and no scan can find it. A later gateway can therefore verify only that there was
 * none. The gateway keeps its record locked, and marks it before it sends a call. It clears the mark when all calls
 * have returned or are exposures in the cluster. Marks are not synced, so a record proves nothing after a reboot.
 *
 * All functions run on the point's loop. A zeroed struct keeps no record. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_MCP_CALL_RECORD_H
#define LAPSE_CLIENT_INTEGRATIONS_MCP_CALL_RECORD_H

#include <stdbool.h>

#include "client/lib/include/lapse_guard.h"

struct call_record {
    const char *directory; /* NULL if the gateway keeps no record. */
    char name[sizeof "calls-0123456789abcdef"];
    int fd;
    bool is_marked;
};

/* Creates this gateway's record, and borrows `directory`. Call it before point_directory_location. If an earlier
 * gateway has exited with calls that may still be running, it discards the directory's location, so that no later scan
 * resolves that gateway's exposure. Fails with UNAVAILABLE if it cannot write to the directory. */
lapse_result call_record_open(struct call_record *record, const char *directory,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Removes the record unless it is marked. */
void call_record_close(struct call_record *record);
/* Marks the record. Returns false, after logging the error, if the call must not be sent. */
bool call_record_mark(struct call_record *record) LAPSE_MUST_USE;
/* Clears the mark if the guard has no open or abandoned session, and no unreported exposure. */
void call_record_clear_if_idle(struct call_record *record, struct lapse_guard *guard);
/* Returns true if all other gateways of the directory have exited without calls, and removes their records. If
 * `is_verbose`, it logs each record that remains. */
bool call_records_scan(const struct call_record *record, bool is_verbose);

#endif
