/* Ends a process whose threads don't all come back, since one of them hangs in the kernel. That is safe at any moment:
 * what was acknowledged is on the disks of a majority, and for the rest callers ask again with the same request_id, as
 * after a power loss. */
#ifndef LAPSE_NODE_SHARED_FORCED_EXIT_H
#define LAPSE_NODE_SHARED_FORCED_EXIT_H

#include <stdint.h>

/* Any thread. Ends the process after `ms` milliseconds, unless it has ended by then; later calls change nothing. */
void forced_exit_after(uint32_t ms);
/* Ends it now, with the code for disk faults, and says `why`. */
_Noreturn void forced_exit(const char *why);

#endif
