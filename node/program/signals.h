/* Handles signals on a dedicated thread. SIGTERM and SIGINT stop the node, and a second one exits the process at once.
 * SIGHUP reloads the configuration.
 *
 * Until a node is attached, SIGTERM and SIGINT exit the process. That is safe, because nothing has been acknowledged
 * yet and the disk is consistent at all times. */
#ifndef LAPSE_NODE_PROGRAM_SIGNALS_H
#define LAPSE_NODE_PROGRAM_SIGNALS_H

#include "node/node.h"

/* Starts the thread. Call it once, before starting any other thread, because threads inherit the signal mask. */
void signals_start(void);
/* Attaches the node. `reload` is called on the signal thread, and never after signals_end. */
void signals_attach(struct node *node, void (*reload)(void *arg), void *arg);
/* Returns whether a stop was requested. */
bool signals_stopping(void);
/* Detaches the node and joins the thread. */
void signals_end(void);

#endif
