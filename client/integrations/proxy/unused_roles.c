#include "client/integrations/proxy/unused_roles.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "client/integrations/proxy/role_settings.h"
#include "client/integrations/proxy/session_role.h"

/* Maximum number of roles in one round. */
#define BATCH 64
#define DEPENDS_ON(role) " refclassid = 'pg_authid'::regclass and refobjid = " role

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
    " and not exists (select from pg_shdepend where " DEPENDS_ON(
        "id") " and dbid not in"
              "  (0, (select oid from pg_database where datname = current_database())) offset 0)"
              " order by exists (select from pg_shdepend where " DEPENDS_ON("id") " offset 0), random() limit $2::int";

/* The body of a block that drops the role `unused`, a member of `parent`. It fails if the role still exists and is a
 * member afterwards. A backend can prepare a transaction until it exits, so this follows list_unused.
 *
 * Only an object's owner can revoke a privilege on it. The control role therefore gets the privileges of the owners
 * through the unused role, and loses them with that role in the same transaction. It takes only session roles and the
 * roles of actions. The objects never go to the control role, because a user's function would get its privileges. */
static const char drop_role[] =
    " owner regrole; is_too_large bool; begin"
    " if exists (select from pg_prepared_xact() where ownerid = unused) then raise 'a transaction is prepared'; end if;"
    " select count(*) > objects_max into is_too_large"
    "  from (select from pg_shdepend where " DEPENDS_ON(
        "unused") " and deptype = 'o' limit objects_max + 1) owned;"
                  " if not is_too_large then begin"
                  "  if exists (select from pg_shdepend where " DEPENDS_ON(
                      "unused") ") then"
                                "   for owner in select distinct o.refobjid from pg_shdepend d join pg_shdepend o "
                                "using (dbid, classid, objid)"
                                "    where d.refclassid = 'pg_authid'::regclass and d.refobjid = unused and o.deptype "
                                "= 'o'"
                                "    and o.refobjid not in (unused, parent) and (pg_get_userbyid(o.refobjid) "
                                "~ " SESSION_ROLE_PATTERN "    or pg_get_userbyid(o.refobjid) = "
                                "any(current_setting('lapse.action_roles')::name[]))"
                                "   loop execute format('grant %s to %s', owner, unused); end loop;"
                                "   execute format('grant %1$s to current_user; reassign owned by %1$s to %2$s; drop "
                                "owned by %1$s', unused, parent);"
                                "  end if;"
                                "  execute format('drop role %s', unused); return;"
                                " exception when query_canceled or out_of_memory or insufficient_privilege then null; "
                                "end; end if;"
                                " execute format('alter role %1$s nologin; revoke %2$s from %1$s', unused, parent); "
                                "end";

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
