#include "client/integrations/common/pg_locks.h"

const char pg_locks_no_timeout[] =
    "select set_config(name, '0', false) from pg_settings where name in ('transaction_timeout', "
    "'idle_in_transaction_session_timeout')";

const char pg_locks_acquire[] = "select from pg_roles, pg_auth_members, pg_database limit 0";

const char pg_locks_find_waiter[] =
    "select pid from pg_locks where not granted and (database = 0 or locktype = 'virtualxid')"
    " and pg_backend_pid() = any(pg_blocking_pids(pid)) limit 1";
