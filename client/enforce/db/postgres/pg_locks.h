/* A person can take so many locks that PostgreSQL has room for nobody else's. Then nobody can log in, and no statement can
 * look up a role. So whoever must end sessions keeps the locks for that, on the tables of roles and databases, in a
 * transaction that stays open. Each is a statement in SQL. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_POSTGRES_PG_LOCKS_H
#define LAPSE_CLIENT_ENFORCE_DB_POSTGRES_PG_LOCKS_H

/* Before the transaction: no time limit ends it. */
extern const char pg_locks_no_timeout[];
/* In it: takes them. It holds nothing else, unless its last statement went by the extended protocol: that one's snapshot
 * stays until the next. */
extern const char pg_locks_take[];
/* A row when somebody waits for them. VACUUM FULL and REINDEX want these tables for themselves, and whoever logs in would
 * wait behind them; CREATE INDEX CONCURRENTLY waits for the end of each transaction that it has met in a statement. So ask every
 * PG_LOCKS_GIVE_WAY_MS, and begin a new one. */
extern const char pg_locks_in_the_way[];
#define PG_LOCKS_GIVE_WAY_MS 1000

#endif
