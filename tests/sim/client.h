/* Simulated clients that request, approve, use and revoke grants on any node. A client that gets no response retries
 * with the same request key. */
#ifndef LAPSE_TESTS_SIM_CLIENT_H
#define LAPSE_TESTS_SIM_CLIENT_H

#include "tests/sim/sim.h"

struct clients *clients_new(struct sim *sim);
/* Must be called after the nodes are freed. */
void clients_free(struct clients *clients);
/* Stops starting operations. Operations in progress are completed. */
void clients_stop(struct clients *clients);
/* Sends one write and one read to every node. clients_probed returns true once all have a response. */
void clients_probe(struct clients *clients);
bool clients_probed(const struct clients *clients);

#endif
