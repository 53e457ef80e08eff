/* Records which resources and subjects are only observed, so that no revocation succeeds falsely
 * (docs/design/exposures.md, rule E11). A resource is observed while the agent has the mode `observe`, and while its
 * proxy may ignore denials (observed_resources.h).
 *
 *   checks --> observation --> the file `observation` in the state directory --> the guard's report
 *
 * The file is written before the report, so a later process never reports less than the cluster has recorded unless it
 * has new evidence. All functions are thread-safe, except where noted, and accept NULL for `observation`. */
#ifndef LAPSE_CLIENT_AGENT_OBSERVE_OBSERVATION_H
#define LAPSE_CLIENT_AGENT_OBSERVE_OBSERVATION_H

#include "client/agent/config/config.h"

#define OBSERVATION_TICK_MS 500

struct observation;

/* Reads the state of the previous process, and writes nothing. An unreadable file is logged, and then counts as an
 * observation of the whole scope. Release the result with observation_free. */
struct observation *observation_load(const struct agent_config *config);
/* Returns true if the previous process has observed by its setting, so that any open connection may lack a grant. */
bool observation_follows_observer(const struct observation *observation);
/* Returns true if a resource is observed. */
bool observation_is_active(const struct observation *observation);
/* Saves and reports the state. Call it once, before the first check and before the guard registers. Borrows `guard`,
 * and `connections`, which is NULL if the agent closes none. `resets` means that the start closes all existing
 * connections. */
void observation_start(struct observation *observation, struct lapse_guard *guard, struct connections *connections,
                       bool resets);
/* Notes the maps that apply from now on. */
void observation_set_maps(struct observation *observation, const struct agent_maps *maps);
/* Records a proxy's check that has matched a map. Call it before the response is sent. */
void observation_note_check(struct observation *observation, const struct agent_check_request *check, bool is_marked);
/* Records a principal whose request was observed. Ignores an invalid name, which no lock can have. */
void observation_note_subject(struct observation *observation, const char *name);
/* Records that a proxy has sent or dropped a check that the agent will never decide. While a resource is observed, this
 * is a gap in the denials, and makes the list of subjects incomplete. `cause` is logged. */
void observation_note_loss(struct observation *observation, const char *cause);
/* Like observation_note_loss, for a check over HTTP whose connection the proxy has closed before the agent read it. */
void observation_note_abandoned(struct observation *observation);
/* Ends the observation of switched resources, and closes their connections first. Call it on the main thread, first
 * between the start of the listeners and connections_start, and then every OBSERVATION_TICK_MS. */
void observation_tick(struct observation *observation);
/* Saves the state for the next process. Call it once after the last check, and before the guard is closed. With
 * `successor_observes`, it also reports the whole scope, because that process permits requests before it registers.
 * Unless `is_handover`, the listeners close, so the list of subjects becomes incomplete. */
void observation_stop(struct observation *observation, bool successor_observes, bool is_handover);
void observation_free(struct observation *observation);

#endif
