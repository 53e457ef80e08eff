/* Linux capabilities of the calling thread. */
#ifndef LAPSE_BASE_CAPABILITIES_H
#define LAPSE_BASE_CAPABILITIES_H

#include <stdbool.h>
#include <stdint.h>

/* Drops the calling thread's capabilities, including ambient ones, whose bits are not set in `retained`. Threads that
 * are already running keep theirs. Returns false and sets errno on failure. */
bool capabilities_keep(uint64_t retained);

#endif
