/* Names an enforcement point's location on this host (docs/concepts/revocations.md). A later process with the same
 * location can scan for the sessions that an earlier process has left. */
#ifndef LAPSE_CLIENT_POINT_LOCATION_H
#define LAPSE_CLIENT_POINT_LOCATION_H

#include <limits.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/result.h"
#include "proto/command/exposure.h"

#define POINT_LOCATION_SIZE (LIMIT_LOCATION_NAME + 1)
/* The file with a directory's random ID. point_location replaces the file if it is empty. */
#define POINT_LOCATION_ID_FILE "location-id"

/* The parts of a location's name that identify a host. */
struct point_host {
    char name[HOST_NAME_MAX + 1];
    char machine_id[64]; /* The first line of /etc/machine-id, or "". */
    char replica_id[64]; /* A random ID if the host is a replica of another machine, or "". */
};
/* Describes this host, without a `replica_id`. */
void point_host_read(struct point_host *host);
/* Sets `replica_id` from the state directory, which may be "". The ID changes whenever the directory was last used on
 * another machine (machine.h). Fails with UNAVAILABLE if the directory cannot be read or written. */
lapse_result point_host_read_replica(struct point_host *host, const char *directory,
                                     struct lapse_error *error) LAPSE_MUST_USE;
/* Writes a location name for a scan that needs no files. */
void point_location_on(const struct point_host *host, const char *detail, char name[POINT_LOCATION_SIZE]);

/* Writes a location name for lapse_guard_location. Two processes get the same name only if they have the same host
 * name, machine ID, directory and `detail`.
 *
 * `directory` holds the files by which a scan finds earlier work, or is "" if there is none. The function creates the
 * directory and a file with a random ID in it, so a directory that was emptied becomes another location. It replaces
 * that ID if the directory was last used on another machine (machine.h). `detail` is any other text on which the scan
 * depends, or "". Fails with UNAVAILABLE if the file cannot be read or written. */
lapse_result point_location(const char *directory, const char *detail, char name[POINT_LOCATION_SIZE],
                            struct lapse_error *error) LAPSE_MUST_USE;
/* Like point_location, for a scan that verifies earlier work from the files in `directory` alone. The name is stored in
 * the directory. A later process gets the stored name if it uses the same directory, and not a copy, either under the
 * same running kernel or with the same host name and machine ID. A container that is recreated under another host name
 * thus keeps its location. */
lapse_result point_directory_location(const char *directory, const char *detail, char name[POINT_LOCATION_SIZE],
                                      struct lapse_error *error) LAPSE_MUST_USE;
/* Returns true if `name`, a result of point_directory_location, is still the directory's location. */
bool point_directory_has_location(const char *directory, const char *name);
/* Changes the location that later processes derive from `directory`, so that their scans do not count for this process.
 * Call it before admitting a session that no scan can find. Returns false, with errno set, on failure. */
bool point_location_discard(const char *directory) LAPSE_MUST_USE;
#define POINT_MACHINE_ID_SIZE 64
/* Writes an ID that identifies this machine across reboots. Writes "" if there is none, and in a container, whose
 * machine ID may be a part of its image. */
void point_machine_id(char id[POINT_MACHINE_ID_SIZE]);
/* Returns a number that identifies one of this process's namespaces ("net", "pid", "cgroup"), or 0 if /proc does not
 * show it. The kernel reuses a number only after the namespace has been destroyed with all of its processes and
 * sockets. */
uint64_t point_namespace(const char *kind);

#endif
