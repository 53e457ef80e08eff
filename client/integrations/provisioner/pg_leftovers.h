/* SQL queries that find what the users of the managed roles have left behind on a PostgreSQL server:
 * - views, rules and functions that run with the privileges of a role,
 * - triggers that run a role's or an account's code as the user that changes a table,
 * - memberships that a role has granted, and
 * - sessions of dropped accounts, which keep the role that they have set.
 *
 * $1 is the array of managed roles, in the order of the configuration. Each row is one message. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROVISIONER_PG_LEFTOVERS_H
#define LAPSE_CLIENT_INTEGRATIONS_PROVISIONER_PG_LEFTOVERS_H

/* Lists the leftovers of all users. */
extern const char pg_leftovers[];
/* These queries list the leftovers that one of the accounts may have left, or that may give it access. Run them after
 * the sessions of the accounts have exited. $2 is an array with four elements for each account: its name, and the
 * members `roles`, `account_id` and `transaction` of its struct server_history. */
extern const char *const pg_leftovers_of_accounts[2];
/* Lists the managed roles that own an object in any database, directly or through a role of which they are a member. */
extern const char pg_owner_roles[];

#endif
