/* Tracks the progress of a program's event loops, for /healthz. The thread that serves /healthz is not one of them, so
 * its response alone would not show that the program works. */
#ifndef LAPSE_BASE_LIVENESS_H
#define LAPSE_BASE_LIVENESS_H

#include <stdbool.h>
#include <stdint.h>

/* Time without progress after which an event loop counts as stalled. It is long, because a failed liveness probe
 * restarts the process, which does not help on a busy machine. */
#define LIVENESS_TIMEOUT_MS 10000
#define LIVENESS_LINE_SIZE 128

/* Records that the calling thread's event loop is running at `now_ms` (clock_boot_ms). Call it from a periodic timer
 * that depends on neither the network nor a disk. The first call registers the thread until the process exits. `name`
 * must be a string literal. */
void liveness_record(const char *name, int64_t now_ms);
/* Returns false if a registered loop is stalled at `now_ms`. Writes the response for /healthz to `line`. Any thread may
 * call this function. */
bool liveness_check(int64_t now_ms, char line[LIVENESS_LINE_SIZE]);

#endif
