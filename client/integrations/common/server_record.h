/* Ties the locations of a database address to the server that the address leads to.
 *
 * A scan resolves the exposures of all processes with the same locations, and an address can move to another server. A
 * location therefore contains a *label* for its server. A socket or a loopback address can lead to a copy of the server
 * on another host, so its locations also name the host.
 *
 * A file in the state directory records both, with the server's last fingerprint. The next process keeps the label if
 * it finds that server running, restarted or unreachable, unless the address has moved in between. It keeps the host
 * on the same machine, such as in a recreated container. Without the file, the label is the name of the fingerprint.
 *
 * A record is not thread-safe. The functions that load and save it block. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_COMMON_SERVER_RECORD_H
#define LAPSE_CLIENT_INTEGRATIONS_COMMON_SERVER_RECORD_H

#include "client/point/location.h"
#include "client/integrations/common/server_fingerprint.h"

struct server_record {
    char path[PATH_MAX]; /* "" if there is no state directory. */
    struct point_host host;
    char label[SERVER_FINGERPRINT_SIZE];
    struct server_fingerprint server; /* The server that the address led to most recently. */
    /* The address has led to another server, so a scan of the label's server can miss work of this process. */
    bool has_moved;
    bool needs_save;
    int64_t saved_us; /* The value of `server.seen_us` that last caused a save. */
};

/* Initializes the record from the previous process's file, if there is one. `state_directory` may be "". */
void server_record_load(struct server_record *record, const char *state_directory, const char *database,
                        const char *address);
/* Chooses the label of this process, and saves the record. `now` is the server at the address, which may be unknown,
 * and `name` is its name. `is_same` means that it is the recorded server. Returns false if the label had to be random,
 * so that this process resolves no exposure of an earlier process. */
bool server_record_choose_label(struct server_record *record, const struct server_fingerprint *now, const char *name,
                                bool is_same);
/* Returns true if `now` is the recorded server, possibly after a restart. */
bool server_record_matches(const struct server_record *record, const struct server_fingerprint *now, bool is_listed);
/* Replaces the recorded server. Sets `needs_save` if the file is outdated. */
void server_record_update(struct server_record *record, const struct server_fingerprint *now);
/* Writes the file and clears `needs_save`. Logs a failure. */
void server_record_save(struct server_record *record);

#endif
