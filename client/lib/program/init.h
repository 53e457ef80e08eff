/* A minimal init for a command that runs as process 1 of a container.
 *
 *   signals --> process 1 --> the command --> watchdogs, supervisors: adopted by process 1 when the command exits
 *
 * When process 1 exits, the kernel kills all other processes. A proxy's watchdogs, however, start their work when the
 * proxy has died: they terminate its sessions at the server. This init therefore also waits for orphans, unlike tini
 * and catatonit. */
#ifndef LAPSE_CLIENT_LIB_PROGRAM_INIT_H
#define LAPSE_CLIENT_LIB_PROGRAM_INIT_H

#include <stdbool.h>

/* Returns immediately unless the caller is process 1. In that case it forks and returns in the child, while process 1
 * forwards signals to the child and reaps orphans. After the child has exited, process 1 waits at most 30 s for the
 * other processes. It then exits with the child's exit code, or with 128 plus the signal that killed the child. Call it
 * before starting any thread. */
void init_run_as_pid_one(void);

/* Makes process 1 keep the file open until it exits. Another container can therefore tell from a lock on the file
 * whether this container still exists. The caller closes `fd`. Returns false if process 1 is not this init. */
bool init_keep_file_open(int fd);

#endif
