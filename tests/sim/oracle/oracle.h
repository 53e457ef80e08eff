/* What must be true, checked as it happens, written from the guarantees (SECURITY.md) and from nothing else.
 *
 *   oracle.c          G1, G2, G10: one history of commands, whatever node applies it and however often; acknowledged writes
 *                     are in it; one leader a term; reads that see what was acknowledged before they began
 *   oracle_grants.c   G4, G7: one history of events, and in it each grant's life, by a model of its own
 *   oracle_clock.c    G3: cluster time against true time
 *   oracle_enforcement.c, oracle_barriers.c   the store's part of G5: registrations, barriers and receipts
 *   oracle_chain.c    G9: one audit chain
 *   oracle_tasks.c    what docs/design/ai-agents.md#tasks says of budgets, refusals and the end of tasks
 *   oracle_governance.c, oracle_access.c   the rules of docs/design/governance.md
 *
 * The oracle stands outside of the cluster: it sees all nodes at once, and true time. */
#ifndef LAPSE_TESTS_SIM_ORACLE_ORACLE_H
#define LAPSE_TESTS_SIM_ORACLE_ORACLE_H

#include "raft/replica/replica.h"
#include "store/store.h"
#include "tests/sim/sim.h"

struct oracle *oracle_new(struct sim *sim);
void oracle_free(struct oracle *oracle);

/* --- What nodes do. `place`: the node's, from 0. --- */

/* A process starts with everything up to entry `applied` in its store (NULL: nothing). */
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

/* --- What clients are told. --- */

/* A node acknowledged a write: `outcome->error.code` is OK. */
void oracle_acknowledged(struct oracle *oracle, struct request_key key, const struct store_outcome *outcome);

struct oracle_read {
    uint64_t revision; /* a read that begins now must see at least this revision, */
    int64_t time_ms;   /* and at least this cluster time */
    int64_t begun_us;
};
void oracle_read_begins(struct oracle *oracle, struct oracle_read *read);
/* A node answers a read from `store`, at cluster time `time_ms`. */
void oracle_read_done(struct oracle *oracle, const struct oracle_read *read, const struct store *store,
                      int64_t time_ms);
/* After such a read a node took a backup, up to entry `applied`, and this store was restored from it. */
void oracle_backed_up(struct oracle *oracle, const struct oracle_read *read, uint64_t applied,
                      const struct store *store);
/* Until when the cluster remembers the command with that key, if it has taken effect on any node; 0: it has not. */
int64_t oracle_known_until_ms(const struct oracle *oracle, struct request_key key);
/* A node with this store refused a command, and its caller won't repeat it. A refusal is a read, too, and it must not
 * deny anything that had happened before the call. `known_until_ms`: its value when the command was sent; `time_ms`:
 * the node's cluster time now, which may be ahead of its store. */
void oracle_refused(struct oracle *oracle, const struct oracle_read *read, const struct store *store, int64_t time_ms,
                    int64_t known_until_ms, struct request_key key);
/* A check after such a read said that `grant` allows at `time_ms`. */
void oracle_allowed(struct oracle *oracle, const struct oracle_read *read, const struct grant *grant, int64_t time_ms);
/* The same for a query to this store. */
void oracle_allowed_here(struct oracle *oracle, const struct store *store, const struct grant_query *query,
                         const struct grant *grant, int64_t time_ms);

/* The subject that a login gave. NULL: nobody has logged in with that key. */
const char *oracle_login(const struct oracle *oracle, struct slice key);

/* Returns a live grant's share of the hash of all live grants, which combines them by exclusive or; 0 for an ended
 * grant. */
uint64_t oracle_hash_live(const struct grant *grant);

/* --- The end of a run. --- */

/* Called after the faults are over: every node must have applied everything and equal the others, and nothing overdue
 * may be left. */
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
