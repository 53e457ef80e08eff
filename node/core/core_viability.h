/* Collects the leader's evidence for proto/api/viability.h, and applies it to planned changes. Everything runs on the
 * core's thread. */
#ifndef LAPSE_NODE_CORE_CORE_VIABILITY_H
#define LAPSE_NODE_CORE_CORE_VIABILITY_H

#include "proto/api/viability.h"

struct core;
struct core_call;

/* Appends an empty entry if this node leads an idle cluster. Call it every HEALTH_ROUND_MS. */
void core_viability_housekeep(struct core *core);
/* Checks that the cluster serves after `action` on the node that `call` names. The first check of a call appends an
 * empty entry, and only the voters that have stored it count, so the caller must repeat the check. Returns UNAVAILABLE
 * until that entry is appended, and then `code` while the cluster would not serve. Sets `call->error` on failure. */
lapse_result core_viability_check(struct core_call *call, enum viability_action action,
                                  enum lapse_code code) LAPSE_MUST_USE;
/* These callbacks of struct replica_observer use the existing evidence, and never wait. */
bool core_viability_may_lead(void *core, uint64_t id);
bool core_viability_may_vote(void *core, uint64_t id);

#endif
