/* Names the location of an enforcement point's work on this host (docs/revocations.md). */
#ifndef LAPSE_CLIENT_POINT_LOCATION_H
#define LAPSE_CLIENT_POINT_LOCATION_H

#include "base/result.h"
#include "proto/command/exposure.h"

#define POINT_LOCATION_SIZE (LIMIT_LOCATION_NAME + 1)

/* Writes a location name for lapse_guard_location. Two processes get the same name only if they have the same host name,
 * machine ID, directory and `detail`.
 *
 * `directory` holds the files by which a scan finds earlier work, or is "" if the scan needs no files. The function
 * creates the directory and a file with a random ID in it, so a directory that was emptied becomes another location.
 * `detail` is any other text on which the scan depends, or "". Fails with UNAVAILABLE if the file cannot be read or
 * written. */
lapse_result point_location(const char *directory, const char *detail, char name[POINT_LOCATION_SIZE],
                            struct lapse_error *error) LAPSE_MUST_USE;

#endif
