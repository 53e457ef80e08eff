/* Simulated enforcement points: a small application around the product's guard, and the resource that it protects
 * (struct access). Each kind of point uses lapse_guard.h as the corresponding real program does. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_POINTS_H
#define LAPSE_TESTS_SIM_SYSTEM_POINTS_H

#include "tests/sim/system/world.h"

#define TRANSIENT_AREA "pods/"
/* The delay of deferred sessions. */
#define RECORD_AFTER_MS 5000
/* The longest time between the two processes of a handover. */
#define HANDOVER_GAP_MS 3000

/* Draws world.points and starts each of them. */
void points_create(void);
/* Adds an enforcement point of a random kind that terminates sessions, and starts it. */
void points_add(void);
/* Returns the path below which the resources of this kind of enforcement point are, such as "db/". */
const char *point_get_area(const struct enforcement_point *point);
/* Starts a new instance unless one is running. With `may_move`, it may get another scope, location or ID than usual. */
void point_start(struct enforcement_point *point, bool may_move);
/* Starts a new instance on the point's current host, even if another one is running. It may get another ID. */
void point_start_replacement(struct enforcement_point *point);
void point_kill(struct enforcement_point *point);
/* Asks the point to shut down, as SIGTERM does, and returns at once. */
void point_stop(struct enforcement_point *point);
/* Starts the process that takes over the sessions of an instance that has exited with `is_restarting`. */
void point_start_successor(struct enforcement_point *point);
/* Starts 300 short-lived enforcement points for TRANSIENT_AREA, and returns without waiting for them to exit. Each
 * admits the subject of `grant`, and then exits or is killed. */
void points_run_transient(struct known_grant *grant);

/* Returns whether the instance is neither dead nor closing its guard. It may be paused. */
bool instance_has_guard(const struct instance *instance);
/* Returns whether the instance's guard would decide now, even if it is paused. */
bool instance_is_deciding(const struct instance *instance);
/* Returns whether the resource of `grant` is in the instance's scope. */
bool instance_guards(const struct instance *instance, const struct known_grant *grant);
/* Formats the name of a location, which stands for a server on which sessions run. Returns false if the instance does
 * not scan that location. */
bool instance_get_location(const struct instance *instance, uint32_t location, char name[NAME_SIZE]);
/* Returns the grant by which the guard would now admit the subject of `grant` to its resource, or NULL. */
struct known_grant *instance_check(const struct instance *instance, const struct known_grant *grant,
                                   const struct known_login *login);
/* Like instance_check, for a user who presents only the grant's bearer token. */
struct known_grant *instance_check_token(const struct instance *instance, const struct known_grant *grant);
/* Returns whether the user can still use this access, or the server is still running work that it started. */
bool access_is_usable(const struct access *access);
/* Returns the session with this description. */
struct known_session *points_find_session(struct slice description);
/* Closes all accesses now, including stuck ones, as if their users had disconnected. */
void accesses_release_all(void);

#endif
