#include "client/integrations/proxy/unused_roles.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/log.h"
#include "client/integrations/proxy/role_settings.h"
#include "client/integrations/proxy/session_role.h"

/* Maximum number of roles in one round. */
#define BATCH 64
_Static_assert(BATCH > LIMIT_SESSION_ROLES_LOCKED, "a round must detect that too many roles are locked");
/* The start of a condition for the rows of pg_shdepend that refer to a role. */
#define DEPENDS_ON " refclassid = 'pg_authid'::regclass and refobjid = "

/* Lists the roles of the action $1 whose login is over and which have no backend, with the role of which each is a
 * member. It finds them through an index of the memberships, so it never reads a role that has lost its membership.
 *
 * The role of a rollback can be a member of another session role. It is listed first, while it can still be found. A
 * role with objects in another database belongs to that database's proxy. The random order keeps proxies apart, and
 * keeps a role that cannot be dropped from hiding others. */
static const char list_unused[] =
    "with recursive tree(id, parent) as (select to_regrole(quote_ident($1))::oid, 0::oid union all"
    "  select unnest(array(select member from pg_auth_members where roleid = id)), id from tree)"
    " select id, parent from tree, lateral (select * from pg_roles where oid = id offset 0) r"
    " where rolname ~ " SESSION_ROLE_PATTERN " and (not rolcanlogin or rolvaliduntil < now())"
    " and id not in (select usesysid from pg_stat_get_activity(null) where usesysid is not null)"
    " and id not in (select parent from tree where pg_get_userbyid(id) ~ " SESSION_ROLE_PATTERN ")"
    " and not exists (select from pg_shdepend where " DEPENDS_ON "id and dbid not in"
    "  (0, (select oid from pg_database where datname = current_database())) offset 0)"
    " order by exists (select from pg_shdepend where " DEPENDS_ON "id offset 0), random() limit $2::int";

/* Terminates each user's session that locks more than $1 session roles, as an open transaction does when it grants
 * privileges to them. Returns the backends' process IDs. */
static const char terminate_lockers[] =
    "select string_agg(pid::text, ', ') filter (where pg_terminate_backend(pid, 1000)) from (select pid"
    "  from pg_locks join pg_stat_get_activity(null) using (pid) where classid = 'pg_authid'::regclass"
    "  and datid = (select oid from pg_database where datname = current_database())"
    "  and pg_get_userbyid(objid) ~ " SESSION_ROLE_PATTERN
    "  and pg_get_userbyid(usesysid) ~ " SESSION_ROLE_OF_USER_PATTERN
    "  group by pid having count(distinct objid) > $1::int) lockers";

/* The body of a block that drops the role `unused`, a member of `parent`. It fails if the role still exists and is a
 * member afterwards. A backend can prepare a transaction until it exits, so this follows list_unused.
 *
 * Only an object's owner can revoke a privilege on it. The control role therefore gets the privileges of the owners
 * through the unused role, and loses them with that role in the same transaction. It takes only session roles and the
 * roles of actions. The objects never go to the control role, because a user's function would get its privileges.
 *
 * DROP OWNED keeps a privilege whose grantor is not the owner, which any user can create on a large object. Giving the
 * object to that grantor and back makes the owner the grantor. */
static const char drop_role[] =
    " owner regrole; other regrole; large_object oid; is_too_large bool;"
    " action_roles name[] := current_setting('lapse.action_roles'); begin"
    " if exists (select from pg_prepared_xact() where ownerid = unused) then raise 'a transaction is prepared'; end if;"
    " select count(*) > objects_max into is_too_large"
    "  from (select from pg_shdepend where " DEPENDS_ON "unused and deptype = 'o' limit objects_max + 1) owned;"
    " if not is_too_large then begin"
    "  if exists (select from pg_shdepend where " DEPENDS_ON "unused) then"
    "   for owner in select distinct o.refobjid from pg_shdepend d join pg_shdepend o using (dbid, classid, objid)"
    "    where d.refclassid = 'pg_authid'::regclass and d.refobjid = unused and o.deptype = 'o'"
    "    and o.refobjid not in (unused, parent) and (pg_get_userbyid(o.refobjid) = any(action_roles)"
    "    or pg_get_userbyid(o.refobjid) ~ " SESSION_ROLE_PATTERN ")"
    "   loop execute format('grant %s to %s', owner, unused); end loop;"
    "   execute format('grant %s to current_user', unused);"
    "   for large_object, owner, other in select distinct m.oid, lomowner, grantor from pg_shdepend"
    "    join pg_largeobject_metadata m on m.oid = objid, aclexplode(lomacl) where " DEPENDS_ON "unused"
    "    and classid = 'pg_largeobject'::regclass and unused in (grantor, grantee) and grantor <> lomowner"
    "    and (pg_get_userbyid(grantor) = any(action_roles) or pg_get_userbyid(grantor) ~ " SESSION_ROLE_PATTERN ")"
    "   loop if other not in (unused, parent) then execute format('grant %s to %s', other, unused); end if;"
    "    execute format('alter large object %s owner to %s; alter large object %1$s owner to %3$s',"
    "     large_object, other, owner); end loop;"
    "   execute format('reassign owned by %1$s to %2$s; drop owned by %1$s', unused, parent);"
    "  end if;"
    "  execute format('drop role %s', unused); return;"
    " exception when query_canceled or out_of_memory or insufficient_privilege then null; end; end if;"
    " execute format('alter role %1$s nologin; revoke %2$s from %1$s', unused, parent); end";

/* A user can lock a role, hence the short lock timeout. The statement timeout limits the time for many privileges. */
static bool try_drop(PGconn *control, const char *oid, const char *parent_oid)
{
    char *script = NULL;
    struct lapse_error ignored;
    CHECK(asprintf(&script,
                   "set local lock_timeout = '10ms'; set local statement_timeout = %d; do $$declare"
                   " unused regrole := %s::oid; parent regrole := %s::oid; objects_max int := %u; %s$$",
                   LIMIT_PROXY_STATEMENT_MS, oid, parent_oid, LIMIT_SESSION_ROLE_OBJECTS, drop_role) >= 0);
    const bool is_removed = lapse_is_ok(server_run_script(control, script, NULL, &ignored));
    free(script);
    return is_removed;
}

static void release_locked_roles(PGconn *control, const char *role)
{
    char limit[16], pids[256] = "";
    struct lapse_error ignored;
    (void)snprintf(limit, sizeof limit, "%u", LIMIT_SESSION_ROLES_LOCKED);
    const char *const parameters[] = {limit};
    if (lapse_is_ok(server_query_value(control, terminate_lockers, parameters, 1, pids, sizeof pids, &ignored)) &&
        pids[0] != '\0')
        log_warn("terminated sessions whose locks kept too many session roles from being dropped",
                 LOG_STR("role", role), LOG_STR("backends", pids));
}

/* Sets `*n_removed` to the number of roles that later rounds will not list. */
static lapse_result drop_batch(PGconn *control, const char *role, int *n_removed, struct lapse_error *error)
{
    char limit[16];
    bool has_settings = false;
    PGresult *rows = NULL;
    (void)snprintf(limit, sizeof limit, "%d", BATCH);
    const char *const parameters[] = {role, limit};
    lapse_result result = server_query(control, list_unused, parameters, 2, &rows, error);
    /* The review must see the last changes of these roles' users, and must still see the roles. */
    if (PQntuples(rows) > 0)
        result = role_settings_review(control, role, &has_settings, error);
    if (PQntuples(rows) > (int)LIMIT_SESSION_ROLES_LOCKED && lapse_is_ok(result))
        release_locked_roles(control, role);
    *n_removed = 0;
    for (int i = 0; i < PQntuples(rows) && lapse_is_ok(result) && !server_is_busy(control); i++)
        *n_removed += try_drop(control, PQgetvalue(rows, i, 0), PQgetvalue(rows, i, 1));
    PQclear(rows);
    return result;
}

lapse_result unused_roles_drop(const struct proxy_database *database, const char *role,
                               const _Atomic(int64_t) *abort_ms, struct lapse_error *error)
{
    const struct server_login login = {.application = "lapse proxy: unused roles", .abort_ms = abort_ms};
    PGconn *control = NULL;
    lapse_result result = session_role_connect_control(database, &login, &control, error);
    if (lapse_is_ok(result))
        result = server_run_script(control, "set enable_seqscan = off", NULL, error);
    for (int n_removed = 1; n_removed > 0 && lapse_is_ok(result);)
        result = drop_batch(control, role, &n_removed, error);
    PQfinish(control);
    return result;
}
