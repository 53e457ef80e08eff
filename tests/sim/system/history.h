/* The committed history, taken from the events that the nodes apply. It maintains world.grants, checks that all nodes
 * apply the same events (G2), and checks a subscriber's view against them (G7). */
#ifndef LAPSE_TESTS_SIM_SYSTEM_HISTORY_H
#define LAPSE_TESTS_SIM_SYSTEM_HISTORY_H

#include "tests/sim/system/world.h"

/* Returns the highest revision that any node has applied. */
uint64_t history_revision(void);
uint64_t history_epoch(void);
/* Returns whether the cluster has reached the newest feature level. */
bool history_has_newest_level(void);
/* Returns whether the cluster has been below the newest feature level at or after the true time `since_us`. */
bool history_had_old_level(int64_t since_us);
/* Returns a cluster time that has certainly been reached. */
int64_t history_time_ms(void);
/* Returns when the latest leader was elected. */
int64_t history_elected_us(void);
/* Returns NULL for an unknown id. */
struct known_grant *history_find_grant(const char *id);
struct known_grant *history_find_grant_by_id(struct grant_id id);
/* Returns a random one of the latest grants whose resource begins with `prefix`, or NULL. Live grants are preferred. */
struct known_grant *history_pick_grant(const char *prefix);
/* Returns whether the cluster has committed that the lease of this instance (16 bytes) has expired. */
bool history_has_lease_expiry(const uint8_t *instance);
/* Records that the node of the current process proposes to deregister this instance. */
void history_record_deregistration(struct random_id instance);

/* Drops the events after `revision`, from which a restored cluster continues. */
void history_begin_epoch(uint64_t revision);
/* Ignores all further events, because the cluster is rolled back to an earlier state. */
void history_freeze(void);
bool history_is_frozen(void);

/* Starts a process on `host` that watches all events with liblapse. A slow subscriber gets its own host. */
void history_start_subscriber(struct host *host);
bool history_subscriber_has_caught_up(void);

#endif
