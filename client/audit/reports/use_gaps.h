/* Where and when use may have gone unrecorded. Only outside of these gaps does "no record" mean "not used".
 *
 *   a point:      registered ==lost== use_lost_ms ---- on record ---- use_through_ms ==not reported== its end, or now
 *   the cluster:  all before its last restore, and after the last record
 *
 * Nothing is known until the caller has said that it has all points. Pure. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_USE_GAPS_H
#define LAPSE_CLIENT_AUDIT_REPORTS_USE_GAPS_H

#include "client/rpc.h"

struct use_gaps;

struct use_gaps *use_gaps_new(void);
/* Accepts NULL. */
void use_gaps_free(struct use_gaps *gaps);

/* Takes what an event says about points and restores; in the order of revisions. Records that begin
 * with INITIALIZED have all points. */
void use_gaps_add_event(struct use_gaps *gaps, const struct lapse_event *event);
/* A point of the cluster's list. */
void use_gaps_add_point(struct use_gaps *gaps, const struct lapse_point *point);
/* The list is whole, and was read at `now_ms` from the cluster, before any use was read. The events that are
 * added will be all from `since_ms` on. */
void use_gaps_listed(struct use_gaps *gaps, int64_t since_ms, int64_t now_ms);

/* When a grant was active; `ended_ms` 0: it is. */
struct use_span {
    const char *resource;
    int64_t activated_ms, deadline_ms, ended_ms;
};
#define USE_WHY_SIZE 160
/* Up to which moment the grant's use is known to be on record: INT64_MAX for all of its life, a recent moment for one that
 * is active. Otherwise 0, and `why` says what is missing. Grants of one resource are best asked about in a row. */
int64_t use_gaps_known_until(struct use_gaps *gaps, const struct use_span *span, char why[USE_WHY_SIZE]);

#endif
