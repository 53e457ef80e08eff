/* Injects the faults that are enabled in features.h. Faults overlap, and each one is undone after a random time. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_FAULTS_H
#define LAPSE_TESTS_SIM_SYSTEM_FAULTS_H

#include "proto/command/command.h"
#include "tests/sim/system/world.h"

/* A thread's function: injects faults until world.active_until_us, and returns when all of them are undone. With
 * the feature persistent-fault, one node stays dead, partitioned or without a working disk. */
void faults_run(void *unused);
/* Undoes the persistent fault, if there is one. */
void faults_end_persistent(void);
/* Announces that a command begins. The next fault may then strike while that command is in progress. */
void faults_notify_command(void);
/* Keeps a copy of an exposure report, which the feature delayed-reports commits again later. */
void faults_keep_report(const struct command *command);
/* Records a fault that the caller brings about itself. The caller sets `ended_us`. */
struct fault *faults_record(enum feature kind, struct enforcement_point *point);
/* Returns whether a fault of the set `kinds` was active between the two times, at the cluster or at `point`. */
bool faults_occurred(feature_set kinds, const struct enforcement_point *point, int64_t from_us, int64_t to_us);

#endif
