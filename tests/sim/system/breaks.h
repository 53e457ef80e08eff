/* Defects that --break plants in the product, to show that the oracle detects them. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_BREAKS_H
#define LAPSE_TESTS_SIM_SYSTEM_BREAKS_H

#include <stdbool.h>

#define BREAKS(X)                                                                                                      \
    X(BREAK_RING, "ring", "an edge drops an event of a watch")                                                         \
    X(BREAK_INDEX, "index", "an edge's index does not find the enforcement points in the scope of a revocation")       \
    X(BREAK_RECHECK, "recheck", "a stream waits for one quorum read after each lock or role change")                   \
    X(BREAK_FRESHNESS, "freshness", "a watch treats the arrival of a progress message as proof of freshness")          \
    X(BREAK_LEASE_POINT, "lease-point", "the leader ignores the remaining lease that a node reports")                  \
    X(BREAK_LEASE_NODE, "lease-node", "the leader ignores the leases that a silent node may renew")                    \
    X(BREAK_LEASE_TERM, "lease-term", "the leader ignores the leases of earlier terms")                                \
    X(BREAK_LEASE_LIFE, "lease-life", "the leader ignores the leases from before a node's restart")                    \
    X(BREAK_ADMISSION, "admission", "the leader forgets which enforcement points it has admitted")                     \
    X(BREAK_FAR, "far", "the leader never lengthens the node leases for distant regions")                              \
    X(BREAK_GATE, "gate", "an edge renews a lease from a copy of the gate, which the core never sees")                 \
    X(BREAK_NODE_TIME, "node-time", "a node's renewals carry a cluster time that is 300 ms ahead")                     \
    X(BREAK_FIRST_LEASE, "first-lease", "P3: the first lease of a connection counts from the response")                \
    X(BREAK_LAG, "lag", "P5: a node refuses a renewal while any revocation is in flight")                              \
    X(BREAK_FIRST_SYNC, "first-sync", "P10: barriers wait for a point during its first synchronization")               \
    X(BREAK_FIRST_BOUND, "first-bound", "P10: the leader allows an activated point no time for its first lease")       \
    X(BREAK_ACTIVATION, "activation", "P10: a point gets leases although barriers skip it")                            \
    X(BREAK_SECOND_REGISTRATION, "second-registration",                                                                \
      "P1: a forgotten instance registers again, and keeps its cache")                                                 \
    X(BREAK_SELECTED, "selected", "the revocation of a series skips a grant that a bulk revocation has selected")      \
    X(BREAK_EARLY_MOVE, "early-move", "P10: a session moves to an unrelated grant while barriers skip its point")      \
    X(BREAK_EARLY_EVIDENCE, "early-evidence", "P10: the report of a synchronizing point resolves exposures")           \
    X(BREAK_SNAPSHOT_EVENTS, "snapshot-events", "a node sends no events until a point's snapshot is complete")         \
    X(BREAK_PACING, "pacing", "the leader does not pace bulk revocations and mass expiries")                           \
    X(BREAK_SNAPSHOT_SLOTS, "snapshot-slots", "a node sends all large snapshots at once")                              \
    X(BREAK_SECOND_GAP, "second-gap", "P11: a second stream omits events")                                             \
    X(BREAK_SECOND_SCOPE, "second-scope", "P11: a second stream uses only the first pattern of the scope")             \
    X(BREAK_SECOND_CONFIRM, "second-confirm", "P11: a second stream confirms while a session is still closing")        \
    X(BREAK_SECOND_BOUND, "second-bound", "P11: the report about a second stream replaces the bounds of all nodes")    \
    X(BREAK_SECOND_BANDWIDTH, "second-bandwidth", "P11: a second stream does not yield its bandwidth")                 \
    X(BREAK_ACK, "ack", "a guard confirms the end of a grant that stays in its cache")                                 \
    X(BREAK_MOVE, "move", "a guard discards its lease when it follows a failover hint")                                \
    X(BREAK_CACHE_BACK, "cache-back", "a guard's cache returns to an earlier state of a grant")                        \
    X(BREAK_LOCK, "lock", "a guard's checks ignore locks")                                                             \
    X(BREAK_LIFTED_LOCK, "lifted-lock", "a guard ignores a lock that was set and lifted while it was disconnected")    \
    X(BREAK_KEY, "key", "a guard's checks ignore the key of a login")                                                  \
    X(BREAK_KEY_SESSION, "key-session", "a guard keeps the sessions of a login that was ended")                        \
    X(BREAK_DEADLINE, "deadline", "a session ignores its deadline, and lasts until the event of the expiry arrives")   \
    X(BREAK_EARLY_DEADLINE, "early-deadline", "a guard terminates sessions 20 ms before their deadlines")              \
    X(BREAK_EXTENSION, "extension", "a guard terminates a session at its deadline although its grant was extended")    \
    X(BREAK_ENDS, "ends", "an agent claims that its sessions die with it")                                             \
    X(BREAK_GRACE, "grace", "a relay does not register the time that it needs to close sessions")                      \
    X(BREAK_GOODBYE, "goodbye", "a guard that closes with open sessions reports none")                                 \
    X(BREAK_MAX_STALE, "max-stale", "a point keeps its sessions past its maximum time without a lease")                \
    X(BREAK_PUT_BACK, "put-back", "an enforcement point forgets its history when it restarts")                         \
    X(BREAK_FIRST_LEADER, "first-leader", "a majority elects the first leader while an initial member is missing")     \
    X(BREAK_LOST_HISTORY, "lost-history", "a guard keeps its sessions when the cluster has lost its history")          \
    X(BREAK_OLD_VOTER, "old-voter", "a node that joins a restored cluster votes in the previous configuration")        \
    X(BREAK_RESTORE, "restore", "a restore keeps the grants of the backup")                                            \
    X(BREAK_REPORT_ONCE, "report-once", "E1: a guard does not repeat a report that was lost")                          \
    X(BREAK_REPORT_STALE, "report-stale",                                                                              \
      "E1: the store accepts a report whose version is older than the committed one")                                  \
    X(BREAK_TRUNCATED, "truncated", "E1: the store takes a truncated report for a complete one")                       \
    X(BREAK_ABANDONED, "abandoned", "E1: a guard treats an abandoned session as terminated")                           \
    X(BREAK_CONFIRM_CLOSING, "confirm-closing", "E2: a guard confirms while a session is still closing")               \
    X(BREAK_CONFIRM_EARLY, "confirm-early", "E2: a guard confirms before its report is committed")                     \
    X(BREAK_ABSENCE, "absence", "E3: the end of an instance opens no exposure")                                        \
    X(BREAK_ABSENCE_ENDED, "absence-ended", "E3: the exposure of an absent instance omits grants that have ended")     \
    X(BREAK_ABSENCE_UNRECORDED, "absence-unrecorded",                                                                  \
      "E3: the end of an instance without recorded sessions opens no exposure")                                        \
    X(BREAK_RETAIN, "retain", "E3: the store removes a grant whose end an instance has not confirmed")                 \
    X(BREAK_IDLE, "idle", "E3: a node does not forward the confirmations of an idle point")                            \
    X(BREAK_UNSETTLED, "unsettled", "E3: the leader never proposes the settled revision")                              \
    X(BREAK_WINDOW, "window", "E3: the window of an exposure omits grants that have ended")                            \
    X(BREAK_WINDOW_BLAME, "window-blame", "E3: an exposure with a window fails each command in its scope")             \
    X(BREAK_OPEN_GRANTS, "open-grants", "E3: a guard that leaves names the grant of only one session")                 \
    X(BREAK_ENDS_PROXY, "ends-proxy", "E3: the expiry of a proxy's lease counts as the end of its statements")         \
    X(BREAK_RESTORE_EXPOSURE, "restore-exposure", "E3: a restore opens no exposure")                                   \
    X(BREAK_SCAN_LOCATION, "scan-location", "E4: a scan of another location counts as evidence")                       \
    X(BREAK_SCAN_TIME, "scan-time", "E4: a scan from before the end of an instance counts as evidence")                \
    X(BREAK_LOCKED_POINT, "locked-point", "E4: the report of a locked point counts as evidence")                       \
    X(BREAK_NO_SCAN, "no-scan", "E4: a guard never starts a scan, so exposures stay open")                             \
    X(BREAK_MAX_WORK, "max-work",                                                                                      \
      "E4: the cluster attests an exposure before the maximum duration of work has passed")                            \
    X(BREAK_HANDOVER_PARTIAL, "handover-partial", "E4: the table of a restarting agent omits the closing sessions")    \
    X(BREAK_HANDOVER_TWICE, "handover-twice", "E4: the process after a crash uses an earlier table again")             \
    X(BREAK_HANDOVER_LATE, "handover-late", "E4: a successor restores its sessions after its snapshot")                \
    X(BREAK_HANDOVER_LEASE, "handover-lease", "a restart extends the time for which sessions outlive the lease")       \
    X(BREAK_OMISSION, "omission", "E5: a report resolves the exposures of other processes")                            \
    X(BREAK_LIMIT_DROP, "limit-drop", "E6: the store drops an exposure at a limit")                                    \
    X(BREAK_LIMIT_GRANTS, "limit-grants", "E6: an exposure with too many grants is not widened")                       \
    X(BREAK_DESCENDANTS, "descendants", "E7: a selector does not cover derived grants")                                \
    X(BREAK_RELATIVES, "relatives", "E7: the store forgets that a grant had a child or an extension")                  \
    X(BREAK_OTHER_NAMES, "other-names", "E7: a selector does not cover a person's other names")                        \
    X(BREAK_LINKED, "linked", "E7: a failed barrier ignores the exposures that were opened after it completed")        \
    X(BREAK_BLAME, "blame", "E7: each exposure in a command's scope fails the command")                                \
    X(BREAK_CHECK_ONLY, "check-only", "E7: a check-only point counts as enforcement")                                  \
    X(BREAK_VERIFICATION, "verification", "E7: a verification covers no grant")                                        \
    X(BREAK_LATE_UNLOCK, "late-unlock", "an unlock ignores the revision that its caller has read")                     \
    X(BREAK_DEFERRED, "deferred", "G9: a guard does not record a deferred session when it terminates it")              \
    X(BREAK_SESSION_ACK, "session-ack", "E8: a guard forgets a session report before it is committed")

#define BREAK_IDENTIFIER(identifier, name, description) identifier,
enum planted_break { BREAKS(BREAK_IDENTIFIER) BREAK_NOTHING };

void breaks_plant(enum planted_break planted);
bool is_broken(enum planted_break planted);

#endif
