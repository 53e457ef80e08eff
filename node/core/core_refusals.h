/* The refusals of this node and of the enforcement points that it serves. They are counted on the core loop
 * (node/refusals), and kept in the data directory beside the audit, which has only what happened. They are saved every
 * ten seconds: a process that is killed forgets the newest of them. Calls never wait for any of that. */
#ifndef LAPSE_NODE_CORE_CORE_REFUSALS_H
#define LAPSE_NODE_CORE_CORE_REFUSALS_H

#include "node/core/refusals.h"
#include "proto/grant/grant.h"

struct core;
struct core_call;

/* Loads what an earlier process has saved. A file that can't be read is skipped, and that is logged. */
void core_refusals_open(struct core *core);
/* Writes what is not written yet. Accepts a core in which it was never opened. */
void core_refusals_close(struct core *core);
void core_refusals_housekeep(struct core *core);

/* A call is answered with an error. Counts it if it is a refusal, but not if it is a failure or a malformed request. */
void core_refusals_call(struct core_call *call);
/* A check has denied access. `nearest` may be NULL. */
void core_refusals_check(struct core_call *call, enum grant_verdict verdict, const struct grant *nearest);
/* Any thread: an edge refuses a call with PERMISSION_DENIED. `asked` is the call's first question to the core. */
void core_refusals_at_edge(const struct core_call *asked, const char *message);
/* Any thread: an enforcement point reports a refusal. It is dropped when the core has too much waiting. */
void core_refusals_tell(struct core *core, const struct refusal *refusal);

/* EXPLAIN. */
void core_explain(struct core_call *call);

#endif
