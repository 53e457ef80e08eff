/* The set of unverified sessions that a guard reports to the cluster, and the evidence that it sends with the set
 * (docs/design/exposures.md, rules E1, E2 and E4). Pure: no I/O and no clock.
 *
 * A revision is *settled* when every session that was closing at its arrival is terminated or in the set.
 *
 * An *aggregate* is one entry for several sessions with the same grants and credentials (E6). The cluster treats it as
 * a session with an ID of its own. It never changes, and admits only sessions that were closing when it was created,
 * because an operator may have attested it since. */
#ifndef LAPSE_CLIENT_LIB_GUARD_SESSIONS_GUARD_EXPOSURES_H
#define LAPSE_CLIENT_LIB_GUARD_SESSIONS_GUARD_EXPOSURES_H

#include <sys/queue.h>

#include "base/hash_table.h"
#include "proto/command/exposure.h"

struct unverified_entry {
    TAILQ_ENTRY(unverified_entry) in_set;
    struct buf encoded; /* The encoded field ExposureReport.sessions, without the cause. */
    enum exposure_cause cause;
    /* The application has closed the session without verifying its termination. The entry is removed once the cluster
     * has committed a report with it. */
    bool is_abandoned;
    bool is_in_flight; /* The report in flight contains this version of the entry. */
    /* The remaining members are used only by an aggregate. */
    uint32_t n_members;     /* The number of sessions that have joined and are not yet removed. */
    int64_t last_ending_us; /* A session can join only if its termination started by this time. */
    struct buf key;         /* The key in `aggregates`. It is empty once a newer aggregate has the same key. */
    UT_hash_handle hh;
};

enum guard_scan_phase { SCAN_IDLE, SCAN_RUNNING, SCAN_COMPLETE };

struct guard_exposures {
    TAILQ_HEAD(unverified_entries, unverified_entry) entries; /* Oldest first. */
    size_t n_bytes;                                           /* The encoded size of all entries. */
    struct unverified_entry *aggregates;                      /* A hash table of the newest aggregate for each key. */
    uint64_t version;
    /* The report that awaits its result, and the last committed report, both without `sessions`. A version of 0 means
     * that there is no such report. */
    struct exposure_report in_flight, committed;
    /* ExposureReport.after_revision for the sessions that have joined the set, and that neither the report in flight
     * nor a committed report describes; UINT64_MAX if there are none. */
    uint64_t after_revision;
    int64_t retry_us; /* No report is sent before this time. */
    /* An exposure may be waiting for a report that accounts for all sessions that had to be terminated up to this
     * revision. */
    uint64_t wanted_revision;
    /* The grants of the sessions that a closing guard leaves open (E3), as the field ExposureReport.open_grants. */
    struct buf open_grants;
    bool has_listed_grants;  /* The cluster may have received `open_grants`. */
    bool has_unlisted_grant; /* A session has started under, or moved to, another grant since then. */
    uint32_t level;          /* The cluster's feature level, which determines the fields of a report. */
    /* ExposureReport.presenters. The list only grows, so a report can borrow its beginning. */
    char presenters[LIMIT_PRESENTER_BYTES];
    size_t presenters_len;
    bool presenters_truncated;
    bool only_checks; /* The point has TERMINATION_NONE, so the cluster accepts only reports of an observation. */
    /* ExposureReport.observation and the following fields, and the version of the set that first had them. */
    struct {
        struct random_id id;
        char observed[LIMIT_SCOPE + 1], subjects[LIMIT_PRESENTER_BYTES + 1];
        bool observes, lists_subjects;
        uint64_t version;
    } observation;
    struct {
        enum guard_scan_phase phase;
        /* The revisions as of which a scan for leftover sessions was last requested, started and verified. */
        uint64_t wanted, started, verified;
        int64_t completed_us;
    } scan;
};

void guard_exposures_init(struct guard_exposures *exposures);
void guard_exposures_free(struct guard_exposures *exposures);
/* Resets the report state for a new instance, for which the cluster has no report. */
void guard_exposures_reset(struct guard_exposures *exposures);
/* Sets the feature level that a new stream or an event has reported. */
void guard_exposures_set_level(struct guard_exposures *exposures, uint32_t level);

/* Adds a session to the set, or replaces `entry` if that is not NULL. Copies the session. Returns the entry, or NULL
 * for an abandoned session, which the set owns from now on. `after_revision` is the value of
 * ExposureReport.after_revision for this session. */
struct unverified_entry *guard_exposures_put(struct guard_exposures *exposures, struct unverified_entry *entry,
                                             const struct unverified_session *session, uint64_t after_revision);
/* Returns true if the set is so large that further sessions must be aggregated where possible. */
bool guard_exposures_must_aggregate(const struct guard_exposures *exposures);
/* Adds an aggregate with one member, and returns it as guard_exposures_put does. `aggregate` and `after_revision` must
 * cover every session with the same grants and credentials that may join, which started closing by `last_ending_us`. */
struct unverified_entry *guard_exposures_put_aggregate(struct guard_exposures *exposures,
                                                       const struct unverified_session *aggregate,
                                                       int64_t last_ending_us, uint64_t after_revision);
/* Adds a session that started closing at `ending_us` to an existing aggregate, which needs no new report. Returns false
 * if no aggregate covers the session. Otherwise sets `*entry` to the result that guard_exposures_put would have. */
bool guard_exposures_join(struct guard_exposures *exposures, const struct unverified_session *session,
                          int64_t ending_us, struct unverified_entry **entry);
/* Removes a session from the set, and frees its entry unless that is an aggregate with further members. */
void guard_exposures_remove(struct guard_exposures *exposures, struct unverified_entry *entry);
/* Adds the grants of all remaining sessions to the next reports. `grants` is encoded, and is copied. */
void guard_exposures_list_grants(struct guard_exposures *exposures, struct slice grants);
/* Adds a name to the presenters of the next reports (E10), unless it is listed. */
void guard_exposures_add_presenter(struct guard_exposures *exposures, struct slice name);
/* Returns true if a session of this presenter must wait for the commit of a report with its name. */
bool guard_exposures_lacks_presenter(const struct guard_exposures *exposures, struct slice name);
/* Copies the observation from `report` for the next reports (E11). */
void guard_exposures_set_observation(struct guard_exposures *exposures, const struct exposure_report *report);
/* Returns true if resources are observed, and the cluster has not committed the current observation. */
bool guard_exposures_lacks_observation(const struct guard_exposures *exposures);
/* Requests a report that accounts for all sessions that had to be terminated up to `revision`. With `needs_scan`, it
 * also requests a scan that starts after that revision. */
void guard_exposures_request(struct guard_exposures *exposures, uint64_t revision, bool needs_scan);

/* Returns true if the application must start a scan now. `received` is the revision of the cache. */
bool guard_exposures_start_scan(struct guard_exposures *exposures, uint64_t received);
void guard_exposures_complete_scan(struct guard_exposures *exposures, int64_t now_us);
/* Accepts a completed scan as evidence once all sessions that were closing at its completion are terminated or listed
 * as unverified. `closing_since_us` is when the oldest closing session started to close, or INT64_MAX. */
void guard_exposures_settle_scan(struct guard_exposures *exposures, int64_t closing_since_us);

/* Returns the revision that the guard may confirm as enforced (E2). */
uint64_t guard_exposures_confirmable(const struct guard_exposures *exposures, uint64_t settled);
/* Returns when a report is due, or INT64_MAX if none is. */
int64_t guard_exposures_due_us(const struct guard_exposures *exposures, uint64_t settled);
/* Writes the fields of an ExposureReport, which is in flight from now on. */
void guard_exposures_write(struct guard_exposures *exposures, uint64_t settled, struct wire_writer *writer);
/* Records the result of the report in flight. After a failure, the next report is due at `retry_us`. */
void guard_exposures_conclude(struct guard_exposures *exposures, bool is_committed, int64_t retry_us);

#endif
