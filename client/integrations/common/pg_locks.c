#include "client/integrations/common/pg_locks.h"

const char pg_locks_no_timeout[] =
    "select set_config(name, '0', false) from pg_show_all_settings() where name in ('transaction_timeout', "
    "'idle_in_transaction_session_timeout')";

const char pg_locks_acquire[] = "select from pg_roles, pg_auth_members, pg_database limit 0";

/* pg_repack polls pg_locks until the transactions that were open at its start have finished, so the server does not
 * list it as a waiter. Any user can choose that application_name, and could then try to fill the lock table between two
 * transactions. The name therefore counts only for an administrator, and only while the lock table has free space. */
const char pg_locks_find_waiter[] =
    "select pid from pg_lock_status() where not granted"
    " and (database = 0 or " PG_LOCKS_IS_CATALOG " or locktype = 'virtualxid')"
    " and pg_backend_pid() = any(pg_blocking_pids(pid)) union all"
    " select a.pid from pg_stat_get_activity(null) a join pg_roles r on r.oid = a.usesysid"
    " join pg_database d on d.oid = a.datid"
    " where a.application_name = 'pg_repack' and d.datname = current_database() and (r.rolsuper or r.rolcreaterole)"
    " and a.query ~ 'virtualxid|^<insufficient privilege>$'"
    " and (select count(*) from pg_lock_status() where not fastpath) <"
    " current_setting('max_locks_per_transaction')::bigint * current_setting('max_connections')::bigint / 2 limit 1";
