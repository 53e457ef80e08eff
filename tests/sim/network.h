/* The links between nodes. Each pair has one link per direction, which preserves order like a TCP connection.
 *
 *    up --break--> dialling --> up        frames in flight are lost with the connection
 *    up --cut----> cut -------> up        a partition: frames are lost, or held and delivered late when it heals
 */
#ifndef LAPSE_TESTS_SIM_NETWORK_H
#define LAPSE_TESTS_SIM_NETWORK_H

#include "tests/sim/sim.h"

struct network *network_new(struct sim *sim);
void network_free(struct network *network);

/* Sends a frame. In this file, nodes are identified by their index, 0 to n_nodes - 1. */
void network_send(struct network *network, uint32_t from, uint32_t to, struct slice frame);
/* Cuts one direction. With `hold`, frames sent during the cut (up to a connection's buffer size) arrive when the link
 * recovers. */
void network_cut(struct network *network, uint32_t from, uint32_t to, bool hold);
void network_repair(struct network *network, uint32_t from, uint32_t to);
/* Breaks the connection. Frames in flight are lost, and reconnecting takes a short time. */
void network_break(struct network *network, uint32_t from, uint32_t to);
bool network_is_up(const struct network *network, uint32_t from, uint32_t to);
/* Sets the mean delay of one direction; 0 restores the initial delay. */
void network_set_delay(struct network *network, uint32_t from, uint32_t to, int64_t delay_us);
/* Notifies `to` that the process at `gone` has exited, unless the link is cut. The notification arrives after the
 * frames in flight. */
void network_tell_gone(struct network *network, uint32_t gone, uint32_t to);
void network_heal(struct network *network);
/* Returns an upper bound for the delay of a frame on a working link that is not slowed. */
int64_t network_delay_max_us(const struct network *network);

#endif
