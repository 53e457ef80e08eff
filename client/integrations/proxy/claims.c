#include "client/integrations/proxy/claims.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/random.h"
#include "client/integrations/proxy/session_role.h"
#include "client/integrations/proxy/watchdog.h"

/* A query for the connected watchdogs of all proxies on this database. $1 is an array of the roles of sessions, which
 * could forge the name. */
#define CLAIMS_WATCHDOGS                                                                                               \
    "select pid, application_name from pg_stat_activity where datname = current_database()"                            \
    " and starts_with(application_name, '" WATCHDOG_APPLICATION "')"                                                   \
    " and " SESSION_ROLE_BACKEND_ACTION " <> all($1::text[])"                                                          \
    " and (usename = current_user or pg_has_role(usesysid, 'pg_signal_backend', 'member'))"

/* pg_locks shows the second half of a key as objid. objsubid is 2 for a pair of keys, and 1 for a single key. The locks
 * are read once, so that a counter and its claims belong to the same publication. */
#define WITH_CLAIMS                                                                                                    \
    "with watchdogs as (" CLAIMS_WATCHDOGS "), locks as materialized"                                                  \
    " (select pid, objid::int8 as value, objsubid = 2 as is_claim from pg_locks"                                       \
    " where locktype = 'advisory' and granted)"                                                                        \
    ", counters as (select w.pid, l.value, ($2::jsonb ->> w.pid::text)::int8 as first"                                 \
    " from watchdogs w left join locks l on l.pid = w.pid and not l.is_claim) "

void claims_publish(struct pg_server *pg_server, const char *pids)
{
    uint32_t random;
    char *sql;
    random_bytes(&random, sizeof random);
    random &= INT32_MAX;
    /* The counter is locked last, and only if all claims have succeeded. */
    CHECK(asprintf(&sql,
                   "select pg_advisory_unlock_all(); select case when is_complete is not false"
                   " then pg_try_advisory_lock_shared(%" PRIu64 ") end"
                   " from (select bool_and(pg_try_advisory_lock_shared(%" PRIu32 ", pid))"
                   " from unnest('{%s}'::int[]) pid) claims(is_complete)",
                   (uint64_t)random << 32 | pg_server->n_publications, random, pids) >= 0);
    /* A failure may leave the previous counter locked, and a skipped value would count as two publications. */
    pg_server->n_publications += pg_server_try(pg_server, sql);
    free(sql);
}

bool claims_read_counters(struct pg_server *pg_server, const char *roles, const char *earlier,
                          char counters[CLAIMS_COUNTERS_SIZE], struct lapse_error *error)
{
    static const char sql[] =
        WITH_CLAIMS "select coalesce(jsonb_object_agg(pid, coalesce(first, value)), '{}') from counters";
    const char *const parameters[] = {roles, earlier};
    return pg_server_query(pg_server, sql, parameters, 2, counters, CLAIMS_COUNTERS_SIZE, error);
}

bool claims_subtract(struct pg_server *pg_server, const char *roles, const char *counters, const char *pids,
                     char *unclaimed, size_t size, struct lapse_error *error)
{
    static const char sql[] =
        WITH_CLAIMS "select array(select unnest($3::int8[]) except select value from locks join watchdogs using (pid) "
                    "where is_claim)"
                    " where not exists (select from counters where (value >= first + 2) is not true)";
    const char *const parameters[] = {roles, counters, pids};
    return pg_server_query(pg_server, sql, parameters, 3, unclaimed, size, error);
}
