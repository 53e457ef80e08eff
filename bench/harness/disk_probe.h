/* Detects pauses of the disk during a measurement. A thread overwrites and syncs one block of its own file every 50 ms.
 * The probe shares only the disk with the system under test, so a pause that delays both occurred in the disk or in the
 * file system. */
#ifndef LAPSE_BENCH_HARNESS_DISK_PROBE_H
#define LAPSE_BENCH_HARNESS_DISK_PROBE_H

#include "base/result.h"
#include "bench/harness/stall.h"

struct disk_probe;

/* Starts the probe, with an unnamed file in `directory`. Returns UNAVAILABLE if the file cannot be written. */
lapse_result disk_probe_start(const char *directory, struct disk_probe **probe,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Stops and frees the probe. Returns the start and end of each of its `n` syncs, which the caller frees. */
struct stall_item *disk_probe_stop(struct disk_probe *probe, size_t *n);

#endif
