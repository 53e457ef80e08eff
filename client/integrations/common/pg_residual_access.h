/* SQL queries that find where a role's access can continue outside the sessions that one PostgreSQL server lists: on
 * its standbys, on another server behind the same address, or in a prepared transaction, which has no session.
 *
 * The caller decides how and when to run them. Any role may run them, but without pg_read_all_stats the server hides
 * addresses, and whether a replication client is a standby or only archives the WAL. Each result row is one string for
 * use in a message. Control characters in it are replaced. It may be long, because a gid has up to 200 bytes. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_COMMON_PG_RESIDUAL_ACCESS_H
#define LAPSE_CLIENT_INTEGRATIONS_COMMON_PG_RESIDUAL_ACCESS_H

/* Lists each standby of this server that is not in $1, an array of addresses and names, as "walreceiver (10.0.0.7)". A
 * standby can have its own standbys, so run the query there too. */
extern const char pg_other_standbys[];
/* Lists each prepared transaction whose owner is in $1, an array of roles, as "'order 4711' of orders_read in the
 * database orders". After SET ROLE, that role is the owner. Only the owner and superusers can roll the transaction
 * back, from within its database. */
extern const char pg_prepared_transactions[];
/* Returns max_prepared_transactions, such as "10", or no row if it is 0. */
extern const char pg_prepared_max[];
/* Returns an explanatory row if an intermediary such as a pooler is present. The query detects an intermediary because
 * the backend's PID then differs from $1, the result of PQbackendPID. */
extern const char pg_pooler[];
/* Returns a string that identifies a running server. It changes when the server restarts or the address moves to
 * another server. */
extern const char pg_server_identity[];
/* Returns the text for server_fingerprint_parse. */
extern const char pg_fingerprint[];

#endif
