/* Exits a process whose threads cannot all be joined, because one of them hangs in the kernel. This is safe at any
 * time. Acknowledged writes are on the disks of a majority, and callers retry unacknowledged writes with the same
 * request_id, as after a power loss. */
#ifndef LAPSE_NODE_SHARED_FORCED_EXIT_H
#define LAPSE_NODE_SHARED_FORCED_EXIT_H

#include <stdint.h>

/* Exits the process after `ms` milliseconds if it is still running. Later calls have no effect. Any thread. */
void forced_exit_after(uint32_t ms);
/* Logs `reason` and exits immediately, with the exit code for disk faults. */
_Noreturn void forced_exit(const char *reason);

#endif
