/* Defects that --break plants in the product, to show that the oracle detects them. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_BREAKS_H
#define LAPSE_TESTS_SIM_SYSTEM_BREAKS_H

#include <stdbool.h>

#define BREAKS(X)                                                                                                      \
    X(BREAK_RING, "ring", "an edge drops an event of a watch")                                                         \
    X(BREAK_LEASE_POINT, "lease-point", "the leader ignores the remaining lease that a node reports")                  \
    X(BREAK_LEASE_NODE, "lease-node", "the leader ignores the leases that a silent node may renew")                    \
    X(BREAK_LEASE_TERM, "lease-term", "the leader ignores the leases of earlier terms")                                \
    X(BREAK_LEASE_LIFE, "lease-life", "the leader ignores the leases from before a node's restart")                    \
    X(BREAK_ADMISSION, "admission", "the leader forgets which enforcement points it has admitted")                     \
    X(BREAK_FAR, "far", "the leader never lengthens the node leases for distant regions")                              \
    X(BREAK_GATE, "gate", "an edge renews a lease from a copy of the gate, which the core never sees")                 \
    X(BREAK_ACK, "ack", "a guard confirms the end of a grant that stays in its cache")                                 \
    X(BREAK_CACHE_BACK, "cache-back", "a guard's cache returns to an earlier state of a grant")                        \
    X(BREAK_LOCK, "lock", "a guard's checks ignore locks")                                                             \
    X(BREAK_KEY, "key", "a guard's checks ignore the key of a login")                                                  \
    X(BREAK_KEY_SESSION, "key-session", "a guard keeps the sessions of a login that was ended")                        \
    X(BREAK_ENDS, "ends", "an agent claims that its sessions die with it")                                             \
    X(BREAK_GRACE, "grace", "a proxy does not register the time that it needs to close sessions")                      \
    X(BREAK_GOODBYE, "goodbye", "a guard that closes with open sessions reports none")                                 \
    X(BREAK_PUT_BACK, "put-back", "an enforcement point forgets its history when it restarts")                         \
    X(BREAK_RESTORE, "restore", "a restore keeps the grants of the backup")

#define BREAK_IDENTIFIER(identifier, name, description) identifier,
enum planted_break { BREAKS(BREAK_IDENTIFIER) BREAK_NOTHING };

void breaks_plant(enum planted_break planted);
bool is_broken(enum planted_break planted);

#endif
