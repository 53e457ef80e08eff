/* Process 1 of a container, in front of the command.
 *
 *   signals --> process 1 --> the command --> watchdogs, keepers: orphans of process 1 when the command dies
 *
 * When process 1 ends, the kernel kills all others. But a proxy's watchdogs begin their work when the proxy has died:
 * they end its sessions at the server. So this process waits for orphans, too, which tini and catatonit don't. */
#ifndef LAPSE_CLIENT_LIB_PROGRAM_INIT_H
#define LAPSE_CLIENT_LIB_PROGRAM_INIT_H

/* Returns at once unless this is process 1. Then it returns in a child, while process 1 passes signals on to that
 * child and reaps orphans. After the child's end it waits for the other processes, 30 s at most, and exits
 * with the child's code; 128 plus the signal if it was killed. Call it before there are threads. */
void init_stand_in_front(void);

#endif
