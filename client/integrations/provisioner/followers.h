/* Finds the standbys and replicas that the configuration does not account for.
 *
 * A server lists its followers by a name or an address, and several followers can share both. Each configured server
 * therefore accounts for one follower, in a count over all servers of the database. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROVISIONER_FOLLOWERS_H
#define LAPSE_CLIENT_INTEGRATIONS_PROVISIONER_FOLLOWERS_H

#include "client/integrations/provisioner/servers.h"

/* Reports each unmanaged follower of the reachable servers, whose identities must be up to date. `is_reachable` has an
 * element for each server. Sets `*is_certain` to false if the reported followers may all be configured servers that are
 * connecting or disconnecting. Returns the error of the last server that failed. Only the database's thread may call
 * it. */
lapse_result followers_find_unmanaged(struct servers *servers, const bool *is_reachable, server_fault_cb each,
                                      void *arg, bool *is_certain, struct lapse_error *error) LAPSE_MUST_USE;

#endif
