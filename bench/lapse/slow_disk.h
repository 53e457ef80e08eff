/* Delays the fsync and fdatasync calls of a child process, without privileges. A seccomp filter suspends each call
 * until a thread of this process lets it continue (seccomp_unotify(2), Linux 5.5). */
#ifndef LAPSE_BENCH_LAPSE_SLOW_DISK_H
#define LAPSE_BENCH_LAPSE_SLOW_DISK_H

#include <stdatomic.h>

#include "bench/harness/process.h"

struct slow_disk;

/* Starts a process as process_start does. Each of its syncs is delayed by the value that `delay_ms` has when the call
 * starts. Returns FAILED_PRECONDITION if the kernel rejects the filter. */
lapse_result slow_disk_start(struct process *process, char *const *args, const atomic_uint *delay_ms,
                             struct slow_disk **disk, struct lapse_error *error) LAPSE_MUST_USE;
/* Stops the thread. Call it after the process has exited, because its syncs would fail. Accepts NULL. */
void slow_disk_free(struct slow_disk *disk);

#endif
