/* Tracks where and when sessions and uses may have gone unrecorded. Only outside these gaps is evidence complete, and
 * does "no record" mean "not used".
 *
 *   a point:      registered ==lost== use_lost_ms ---- recorded ---- use_through_ms ==not reported== its end, or now
 *   the cluster:  everything before its last restore, and after the last record
 *
 * Nothing is known until the set of points is known to be complete. This module performs no I/O. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_USE_GAPS_H
#define LAPSE_CLIENT_AUDIT_REPORTS_USE_GAPS_H

#include <jansson.h>

#include "client/rpc.h"

struct use_gaps;

struct use_gaps *use_gaps_new(void);
/* Accepts NULL. */
void use_gaps_free(struct use_gaps *gaps);

/* Adds the information on points and restores from an event, in revision order. If the events start with INITIALIZED,
 * the set of points is complete. */
void use_gaps_add_event(struct use_gaps *gaps, const struct lapse_event *event);
/* Adds a point from the cluster's list. */
void use_gaps_add_point(struct use_gaps *gaps, const struct lapse_point *point);
/* Adds a TailResponse.lost_point. */
void use_gaps_add_lost_point(struct use_gaps *gaps, const struct lapse_point *point);
/* Declares that the list of points is complete. It must have been read from the cluster at `now_ms`, before any use was
 * read. The caller will add all events from `since_ms` on. */
void use_gaps_listed(struct use_gaps *gaps, int64_t since_ms, int64_t now_ms);

/* The interval in which a grant was active. `ended_ms` is 0 if it is still active. */
struct use_span {
    const char *resource;
    int64_t activated_ms, deadline_ms, ended_ms;
};
/* Returns the ID of a check-only point that was registered for the resource while a grant, which has ended, was active.
 * Returns NULL if there is none. The result is borrowed. */
const char *use_gaps_find_check_only(const struct use_gaps *gaps, const struct use_span *span);
/* Appends each gap in the points' reports about the grant to the array `list`, as a result of use_gap_new. */
void use_gaps_list(struct use_gaps *gaps, const struct use_span *span, json_t *list);
/* Returns a new gap, with the members "point", "cause", "time_ms" and "detail" (lapse-audit(5)). The detail consists of
 * `point` and `words`. */
json_t *use_gap_new(const char *point, const char *cause, int64_t time_ms, const char *words);
/* The cause of a gap that closes if the point recovers. */
#define USE_GAP_OVERDUE "POINT_SILENT"

#define USE_REASON_SIZE 640
struct use_knowledge {
    /* The time up to which all uses of the grant are known to be recorded: INT64_MAX for its whole lifetime, a recent
     * time for an active grant, and otherwise 0. */
    int64_t until_ms;
    /* If `until_ms` is 0 only because reports are still due, the time by which they arrive; otherwise 0. */
    int64_t final_ms;
    char reason[USE_REASON_SIZE]; /* What is missing, if `until_ms` is 0. */
};
/* Determines whether the absence of records proves that the grant was not used. Consecutive queries for the same
 * resource are faster. */
void use_gaps_evaluate(struct use_gaps *gaps, const struct use_span *span, struct use_knowledge *known);

#endif
