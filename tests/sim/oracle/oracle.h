/* The oracle checks invariants during a run. It is derived only from the guarantees (SECURITY.md).
 *
 *    oracle.c          G1, G2, G10: all nodes apply one history of commands, also on replay; it contains acknowledged
 *                      writes; one leader per term; reads see all writes that were acknowledged before they began
 *    oracle_grants.c   G4, G7: one history of events, and each grant's life cycle according to an independent model
 *    oracle_clock.c    G3: cluster time compared with true time
 *    oracle_enforcement.c, oracle_barriers.c   the store's part of G5: registrations, barriers and receipts
 *    oracle_chain.c    G9: one audit chain
 *    oracle_tasks.c    the rules of docs/design/ai-agents.md#tasks for budgets, refusals and the termination of tasks
 *    oracle_governance.c, oracle_access.c   the rules of docs/design/governance.md
 *
 * The oracle is outside the cluster. It has access to all nodes at once, and to true time. */
#ifndef LAPSE_TESTS_SIM_ORACLE_ORACLE_H
#define LAPSE_TESTS_SIM_ORACLE_ORACLE_H

#include "raft/replica/replica.h"
#include "store/store.h"
#include "tests/sim/sim.h"

struct oracle *oracle_new(struct sim *sim);
void oracle_free(struct oracle *oracle);

/* --- Node activity (`place` is the node's index, from 0) ---------------------------------------------------------- */

/* Records that a process starts with `store` (NULL if empty), which contains all entries up to `applied`. */
void oracle_node_starts(struct oracle *oracle, uint32_t place, uint64_t applied, const struct store *store);
void oracle_node_ends(struct oracle *oracle, uint32_t place);
/* Called in the order of the replica's observer: first a command's events, then the command. */
void oracle_event(struct oracle *oracle, uint32_t place, uint64_t epoch, const struct store_event *event);
void oracle_applied(struct oracle *oracle, uint32_t place, uint64_t index, const struct command *command,
                    const struct store_outcome *outcome, const struct store *store);
void oracle_store_replaced(struct oracle *oracle, uint32_t place, uint64_t applied, const struct store *store);
void oracle_leadership(struct oracle *oracle, uint32_t place, enum replica_state state, uint64_t term);
/* Compares a node's whole store with the model. */
void oracle_inspect(struct oracle *oracle, uint32_t place, const struct store *store);

/* --- Responses to clients ----------------------------------------------------------------------------------------- */

/* Records that a node acknowledged a write. `outcome->error.code` must be OK. */
void oracle_acknowledged(struct oracle *oracle, struct request_key key, const struct store_outcome *outcome);

struct oracle_read {
    uint64_t revision; /* Lowest revision that the read may see. */
    int64_t time_ms;   /* Lowest cluster time that the read may see. */
    int64_t begun_us;
};
void oracle_read_begins(struct oracle *oracle, struct oracle_read *read);
/* Checks a read that a node served from `store` at cluster time `time_ms`. */
void oracle_read_done(struct oracle *oracle, const struct oracle_read *read, const struct store *store,
                      int64_t time_ms);
/* Checks `store`, which was restored from a backup up to entry `applied` that a node took after `read`. */
void oracle_backed_up(struct oracle *oracle, const struct oracle_read *read, uint64_t applied,
                      const struct store *store);
/* Returns the cluster time until which the cluster remembers this request key, or 0 if the key's command has not taken
 * effect on any node. */
int64_t oracle_known_until_ms(const struct oracle *oracle, struct request_key key);
/* Checks a rejection, by a node with `store`, of a command that the caller will not retry. A rejection is also a read,
 * so it must not contradict anything that happened before the call. `known_until_ms` is the result of
 * oracle_known_until_ms when the command was sent. `time_ms` is the node's current cluster time, which may be ahead of
 * its store. */
void oracle_refused(struct oracle *oracle, const struct oracle_read *read, const struct store *store, int64_t time_ms,
                    int64_t known_until_ms, struct request_key key);
/* Verifies an access check that followed `read` and was allowed by `grant` at `time_ms`. */
void oracle_allowed(struct oracle *oracle, const struct oracle_read *read, const struct grant *grant, int64_t time_ms);
/* Verifies that `grant` may allow `query` on this store at `time_ms`. */
void oracle_allowed_here(struct oracle *oracle, const struct store *store, const struct grant_query *query,
                         const struct grant *grant, int64_t time_ms);

/* Returns the subject of the login with this key, or NULL if there is no such login. */
const char *oracle_login(const struct oracle *oracle, struct slice key);

/* Returns a live grant's contribution to the hash of all live grants, which is their XOR. Returns 0 for a grant that is
 * not live. */
uint64_t oracle_hash_live(const struct grant *grant);

/* --- The end of a run --------------------------------------------------------------------------------------------- */

/* Check convergence after all faults are undone: every node must have applied all entries and have the same state, and
 * no grant may be active long after its deadline. */
bool oracle_has_converged(const struct oracle *oracle);
void oracle_check_converged(struct oracle *oracle);
/* Returns whether every barrier of the history is done. */
bool oracle_barriers_are_done(const struct oracle *oracle);

struct oracle_counts {
    uint64_t commands, revisions, acknowledged, reads, elections, snapshots, backups, barriers;
};
void oracle_counts(const struct oracle *oracle, struct oracle_counts *counts);

void oracle_governance_counts(const struct oracle *oracle, struct governance_counts *counts);

#endif
