/* Simulated users who log in and request grants of all kinds, and the roles and policies that allow those requests. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_WORKLOAD_H
#define LAPSE_TESTS_SIM_SYSTEM_WORKLOAD_H

#include "tests/sim/system/world.h"

/* A requester who is not among world.people, so that no command locks them. */
#define BYSTANDER "user:dev9"
/* The duration of a login. */
#define LOGIN_MS 3600000
#define ISSUER "corp"
#define SCIM_CLIENT "directory"
/* Policies: one that the command "policy-change" replaces, one that requires a group, and one that starts tasks. */
#define REPLACEABLE_POLICY "replaceable"
#define GROUP_POLICY "by-group"
#define TASK_POLICY "tasks"
/* The policy for the grants of availability.c, which allows all resources. */
#define LOAD_POLICY "load"

/* Fills world.people, and creates the roles, accounts and policies in the cluster. */
void workload_configure(struct lapse_client *operator);
/* Applies a version of REPLACEABLE_POLICY that allows ACTION, or one that revokes all its grants. */
lapse_result workload_replace_policy(struct lapse_client *operator, bool allows, struct lapse_error *error);
/* Commits a login, or the renewal of the current one, with the person's current group membership. */
bool workload_log_in(struct person *person);
/* A thread's function: `person` requests, extends and derives grants until world.active_until_us. */
void workload_run(void *person);
/* Requests a grant for `area` that lasts for an hour. Returns NULL if that fails. */
struct known_grant *workload_request_plain_grant(struct lapse_client *client, const char *subject, const char *area);

#endif
