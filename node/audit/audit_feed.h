/* Feeds the audit (audit.h) from the core loop: it forwards events and frames, applies the retention, and watches the
 * writer. The functions run on the core loop, unless a comment allows any thread. */
#ifndef LAPSE_NODE_AUDIT_AUDIT_FEED_H
#define LAPSE_NODE_AUDIT_AUDIT_FEED_H

#include "node/audit/audit.h"
#include "node/context/context.h"

struct audit_feed;

/* Starts the audit's threads. `store` is the store that was loaded from the disk, or NULL. */
lapse_result audit_feed_open(const struct core_context *context, const struct store *store, uint64_t cache_bytes,
                             struct audit_feed **feed, struct lapse_error *error) LAPSE_MUST_USE;
/* Returns the audit, or NULL after audit_feed_close. Any thread. */
struct audit *audit_feed_get_audit(const struct audit_feed *feed);
/* Applies the configured retention of records after a reload. */
void audit_feed_reload(struct audit_feed *feed);
/* Lets retention delete the records up to `revision`, because they are in a confirmed backup. */
void audit_feed_set_backed_up(struct audit_feed *feed, uint64_t revision);
/* Passes the latest confirmation, or its expiry, to the audit. */
void audit_feed_housekeep(struct audit_feed *feed);
/* Stops the audit's threads. No entry may be applied afterwards. */
void audit_feed_close(struct audit_feed *feed);
/* Closes the feed if necessary, and frees it. Accepts NULL. */
void audit_feed_free(struct audit_feed *feed);

/* Passes an event to the audit. `watched` is the event as encoded for watchers, and is retained until it is written. */
void audit_feed_on_event(struct audit_feed *feed, const struct store_event *event, struct blob *watched);
/* The callbacks of struct replica_observer with the same names. */
void audit_feed_on_store_replaced(struct audit_feed *feed);
void audit_feed_on_members(struct audit_feed *feed, const struct replica_member *members, uint32_t n);
bool audit_feed_may_drop(const struct audit_feed *feed, uint64_t revision);
bool audit_feed_may_replay(struct audit_feed *feed);
/* Passes the queued events on. Call it once per iteration, after all entries were applied. */
void audit_feed_flush(struct audit_feed *feed);

/* Returns whether the audit's disk is full. */
bool audit_feed_is_full(const struct audit_feed *feed);
/* Returns whether records have waited for several seconds because the writer fails or is stalled. */
bool audit_feed_is_unwritable(const struct audit_feed *feed);
/* Returns whether the audit is unwritable, and the size or the age of its queue leaves no capacity for the records
 * of new grants. */
bool audit_feed_is_backlogged(const struct audit_feed *feed);
/* Updates the metrics and checks the writer, in each round of housekeeping. `has_only_lost_gaps` means that no member
 * can fill this node's gaps, which then do not count as lag. */
void audit_feed_check(struct audit_feed *feed, bool has_only_lost_gaps);
/* Returns the audit's status at the last audit_feed_check. The feed owns it. */
const struct audit_status *audit_feed_get_status(const struct audit_feed *feed);

#endif
