/* SQL statements that reserve the locks needed to terminate sessions. A user can exhaust PostgreSQL's lock table, after
 * which logins fail and no statement can look up a role. A process that must terminate sessions therefore holds the
 * locks on the catalogs of roles and databases in a transaction that stays open.
 *
 * Any role can also lock any system view, because some statements lock a relation before they check privileges. These
 * statements therefore call the functions that the views are based on. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_COMMON_PG_LOCKS_H
#define LAPSE_CLIENT_INTEGRATIONS_COMMON_PG_LOCKS_H

/* A condition for the rows of pg_lock_status() that concern a system relation. Users' objects have higher OIDs. */
#define PG_LOCKS_IS_CATALOG "locktype = 'relation' and relation < 16384"

/* Disables the transaction timeouts. Run it before the transaction. */
extern const char pg_locks_no_timeout[];
/* Acquires the locks inside the transaction. The transaction holds nothing else, unless its last statement used the
 * extended protocol. That statement's snapshot remains until the next statement. */
extern const char pg_locks_acquire[];
/* Returns a word for each kind of waiting session. Run it every PG_LOCKS_YIELD_MS, after pg_stat_clear_snapshot().
 *
 *   administrator   An administrator needs one of the locks, as for VACUUM FULL or REINDEX, and logins queue behind it.
 *                   A standby's recovery also counts. The caller must release the locks for a moment.
 *   user            Another role has requested such a lock. The caller must run pg_locks_cancel_users.
 *   transaction     CREATE INDEX CONCURRENTLY or pg_repack waits for the transaction to finish. Any owner of a table
 *                   can cause this, so the caller must first acquire the locks on another connection. */
extern const char pg_locks_find_waiter[];
/* Cancels the statements that wait for one of the locks, except for those of administrators. */
extern const char pg_locks_cancel_users[];
#define PG_LOCKS_YIELD_MS 1000

#endif
