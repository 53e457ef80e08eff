/* Exposures and selectors as plain data (docs/design/exposures.md). The members are documented in
 * proto/lapse/v1/grant.proto. All slices are borrowed. */
#ifndef LAPSE_PROTO_COMMAND_EXPOSURE_H
#define LAPSE_PROTO_COMMAND_EXPOSURE_H

#include "base/wire.h"
#include "proto/command/command.h"
#include "proto/grant/lock.h"

/* Maximum encoded size of the sessions in one ExposureReport. */
#define LIMIT_EXPOSURE_REPORT_BYTES (16u * 1024)
/* Maximum number of grants that one reported session names: its current grant, and the grants under which it ran
 * earlier. */
#define LIMIT_EXPOSURE_SESSION_GRANTS 8u
/* Maximum number of grants that one exposure lists. An exposure with more grants lists none, and describes them
 * by its scope instead. */
#define LIMIT_EXPOSURE_GRANTS 128u
/* Maximum total length of an enforcement point's locations, the hosts or databases where its sessions run. */
#define LIMIT_LOCATIONS (6u * 1024)
/* Maximum length of the name of a location, such as a host or database where an enforcement point's sessions run. */
#define LIMIT_LOCATION_NAME 256u
/* Maximum total length of the presenters that an enforcement point lists (ExposureReport.presenters). */
#define LIMIT_PRESENTER_BYTES (2u * 1024)
/* Lowest value for `max_work_ms`, the time for which work can continue after its enforcement point lost control of
 * it. */
#define LIMIT_MAX_WORK_MS_MIN 1000u
/* Highest value for `max_work_ms`, the time for which work can continue after its enforcement point lost control of
 * it. */
#define LIMIT_MAX_WORK_MS_MAX (30u * 24 * 3600 * 1000)
/* Maximum time for which an enforcement point keeps existing sessions after its lease has expired. */
#define LIMIT_MAX_STALE_MS (30u * 24 * 3600 * 1000)

/* The request_id of the WriteResult for an ExposureReport, and for a session report with a sequence number. */
#define EXPOSURE_REPORT_ID "exposure report"
#define SESSION_REPORT_ID "session report "

/* The error for an attestation with `container_gone` that does not apply. The argument is the exposure's ID. */
#define EXPOSURE_NOT_CONFINED                                                                                          \
    "exposure %" PRIu64 " may cover database backends, roles or remote calls, which outlive a container. Restart the " \
    "point, or verify the access at the resource"

/* lapse.v1.ExposureKind. */
enum exposure_kind {
    EXPOSURE_SESSION = 1,
    EXPOSURE_CANCEL_REQUESTED = 2,
    EXPOSURE_TRUNCATED = 3,
    EXPOSURE_UNCONFIRMED = 4,
    EXPOSURE_ABSENT = 5,
    EXPOSURE_RESTORE = 6,
    EXPOSURE_MERGED = 7,
    EXPOSURE_CHECK_ONLY = 8,
    EXPOSURE_OBSERVED = 9
};

/* lapse.v1.ExposureCause. */
enum exposure_cause {
    EXPOSURE_CAUSE_UNSPECIFIED = 0,
    EXPOSURE_CAUSE_NOT_TERMINATED = 1,
    EXPOSURE_CAUSE_SESSION_HANDOVER = 2,
    EXPOSURE_CAUSE_PRESENTER_HANDOVER = 3,
    EXPOSURE_CAUSE_STOPPED = 4,
    EXPOSURE_CAUSE_LEASE_EXPIRED = 5,
    EXPOSURE_CAUSE_FENCED = 6,
    EXPOSURE_CAUSE_OBSERVING_POINT = 7,
    EXPOSURE_CAUSE_OBSERVING_PROXY = 8
};

/* lapse.v1.Resolution. */
enum resolution {
    RESOLUTION_VERIFIED = 1,
    RESOLUTION_ATTESTED = 2,
    RESOLUTION_MAX_WORK = 3,
    RESOLUTION_REPLACED = 4,
    RESOLUTION_INFERRED = 5
};

/* lapse.v1.Outcome. */
enum outcome { OUTCOME_PENDING = 0, OUTCOME_ENFORCED = 1, OUTCOME_NOT_ENDED = 2, OUTCOME_FAILED = 3 };

struct exposed_grant {
    struct grant_id grant;
    struct slice subject;
    struct grant_id task;
};

struct unverified_session {
    struct random_id id;
    struct slice grants; /* Encoded; iterate with exposed_grant_next(). */
    struct slice subject, resource, presenter, requester, login_key, token_login_key, description, reason;
    int64_t since_ms;
    bool abandoned;
    enum exposure_cause cause;
    uint32_t n_grants; /* Set by the decoder. */
};

struct exposure {
    uint64_t id;
    enum exposure_kind kind;
    struct slice point;
    struct random_id instance;
    struct slice principal, scope, reason;
    int64_t since_ms, until_ms;
    struct slice grants; /* Encoded; iterate with exposed_grant_next(). */
    bool widened;
    struct unverified_session session;
    struct slice locations;
    struct random_id process;
    uint64_t first_revision, revision;
    int64_t attest_ms;
    enum resolution resolution;
    struct slice resolution_reason;
    bool grants_dropped;
    bool confined;
    uint64_t after_revision;
    enum exposure_cause cause;
    struct slice presenters; /* Iterate with scope_next(). */
    bool lists_presenters;
    struct random_id boot_id;
    uint32_t n_grants; /* Set by the decoder. */
};

struct exposure_report {
    uint64_t version, revision, scan_revision;
    struct slice sessions; /* Encoded; iterate with unverified_session_next(). */
    bool truncated;
    struct slice open_grants; /* Encoded; iterate with exposed_grant_next(). */
    uint64_t after_revision;
    struct slice presenters; /* Iterate with scope_next(). */
    bool presenters_truncated;
    struct random_id observation;
    struct slice observed, observed_subjects; /* Iterate with scope_next(). */
    bool observes, lists_observed_subjects;
    uint32_t n_sessions, n_open_grants; /* Set by the decoder. */
};

/* lapse.v1.ExposureSelector: selects exposures for an operator. */
struct exposure_selector {
    struct grant_id grant;
    struct slice subject, resource, point;
    bool include_check_only; /* ListExposuresRequest.include_check_only. It is not encoded. */
};

/* The ways in which a selector describes the access that a command ends. The numbers are those of the disk format. */
enum selector_kind {
    SELECT_GRANT = 1, /* Selects `grant` and its extensions. */
    /* Selects the grants that match `filter`; with `disallowed`, only those that their policy no longer allows. */
    SELECT_FILTER = 2,
    SELECT_SUBJECT_LOCK = 3,  /* Selects all access of `filter.person`. */
    SELECT_RESOURCE_LOCK = 4, /* Selects all access to `filter.resource`. */
    SELECT_LOGOUT = 5,        /* Selects the logins of `filter.person`; with `login`, only that login. */
    SELECT_HOLD = 6, /* Selects the grants that the operator `by` revoked between the barrier's ID and its revision. */
    SELECT_LEAVERS = 7,    /* Selects the people who were disabled when an operator confirmed a mass revocation. */
    SELECT_POINT_LOCK = 8, /* Selects all access through the enforcement point `point`. */
    /* Selects the grants that match `filter` and were revoked before the barrier, or that have ended and that a policy
     * with `revoke_disallowed` no longer allows. */
    SELECT_REVOKED = 9
};

/* Describes which access a revocation, lock or logout ends. */
struct selector {
    enum selector_kind kind;
    struct grant_id grant;
    struct store_filter filter;
    bool disallowed;
    struct slice login; /* SHA-256 of the login's key, 32 bytes */
    struct slice by;
    /* All names of `filter.person` and of `filter.responsible`, at the time of the command. */
    struct person_names person_names, responsible_names;
    struct slice point, point_principal; /* `point_principal` is empty if the point is unknown. */
};

/* Returns the outcome of a revocation or lock that an exposure of this kind affects. */
static inline enum outcome exposure_outcome(enum exposure_kind kind)
{
    const bool has_failed = kind == EXPOSURE_SESSION || kind == EXPOSURE_TRUNCATED || kind == EXPOSURE_UNCONFIRMED;
    return has_failed ? OUTCOME_FAILED : OUTCOME_NOT_ENDED;
}

/* Returns the cause of an exposure with these members. An exposure that was reported below feature level 7 has no
 * `cause`, so its `reason` is compared with the strings in exposure_reasons.h. */
enum exposure_cause exposure_find_cause(enum exposure_cause cause, struct slice reason);

/* Removes the first line from `locations` and splits it. Returns false if no line is left. */
bool location_next(struct slice *locations, struct slice *pattern, struct slice *name);
/* Appends a line to a list of locations. Returns false if the buffer is full. */
bool location_append(struct buf *locations, struct slice pattern, struct slice name) LAPSE_MUST_USE;
/* Returns true if the two lists have a location with the same name. */
bool locations_overlap(struct slice a, struct slice b);
/* Appends a pattern to a scope. Returns false if the buffer is full. */
bool scope_append(struct buf *scope, struct slice pattern) LAPSE_MUST_USE;
/* Returns true if each pattern of `inner` is covered by a pattern of `scope`. */
bool scope_covers(struct slice scope, struct slice inner);
/* Writes an exposure without its grants, locations, process, presenters and boot ID. */
void exposure_put_summary(struct wire_writer *out, uint32_t number, const struct exposure *exposure);
/* Checks that each line of `locations` has a pattern of `scope` and a name. Fails with INVALID_ARGUMENT. */
lapse_result locations_validate(struct slice locations, struct slice scope, struct lapse_error *error) LAPSE_MUST_USE;
/* Checks a list of presenters, as in ExposureReport.presenters. Fails with INVALID_ARGUMENT. */
lapse_result presenter_list_validate(struct slice presenters, struct lapse_error *error) LAPSE_MUST_USE;
/* The number of the field lapse.v1.Registration.locations. nanopb ignores that field, and generates no tag for it. */
#define REGISTRATION_LOCATIONS_TAG 15

/* exposure_report_decode() and exposure_selector_decode() decode and validate a message. They fail with
 * INVALID_ARGUMENT, and then leave the output untouched. */
lapse_result exposure_report_decode(struct slice bytes, struct exposure_report *report,
                                    struct lapse_error *error) LAPSE_MUST_USE;
lapse_result exposure_selector_decode(struct slice bytes, struct exposure_selector *selector,
                                      struct lapse_error *error) LAPSE_MUST_USE;

#endif
