#include "client/integrations/proxy/role_settings.h"

#include <stdio.h>
#include <strings.h>

#include "base/check.h"
#include "base/log.h"
#include "client/integrations/proxy/session_role.h"

/* The role $1 and its record. The record maps DATABASE-OID/NAME to a pair: the MD5 of the value at the last review, and
 * the accepted value. Either can be null. */
#define WITH_RECORD                                                                                                    \
    "with action as (select oid as id, rolname, holder, to_regrole(holder) is not null as has_holder,"                 \
    "  shobj_description(to_regrole(holder), 'pg_authid')::jsonb as record"                                            \
    "  from pg_roles, concat('" ROLE_SETTINGS_PREFIX "', oid) holder where rolname = $1),"                             \
    " recorded as (select key, value ->> 0 as seen, value ->> 1 as accepted from action, jsonb_each(record))"
#define HIDDEN "'^(" ROLE_SETTINGS_HIDDEN ")$'"

static const char has_any[] =
    "select exists (select from pg_db_role_setting where setrole = r.oid)"
    " or to_regrole('" ROLE_SETTINGS_PREFIX "' || r.oid) is not null from pg_roles r where rolname = $1";

/* Returns no row if the record is current. Otherwise returns a statement that serializes the reviews of the role, a
 * script that stores the new record, and the names of the changed settings that are not accepted.
 *
 * A user can store a gigabyte in a setting, so settings above $2 bytes are not read. The record then gets the key
 * `unread`, and the next complete review accepts no change that a user could have made. */
static const char compare[] = WITH_RECORD
    ", stored as (select setdatabase, setconfig from pg_db_role_setting, action where setrole = id),"
    " facts as (select (select coalesce(sum(pg_column_size(setconfig)), 0) <= $2::int from stored) as is_readable,"
    "  has_holder and record is null or not coalesce(record ? 'unread', false) and not exists (select"
    "  from pg_auth_members where roleid = id and pg_get_userbyid(member) ~ " SESSION_ROLE_OF_USER_PATTERN
    "  ) as is_trusted from action),"
    " present as materialized (select setdatabase || '/' || split_part(c, '=', 1) as key,"
    "  substr(c, strpos(c, '=') + 1) as value from facts, stored, unnest(case when is_readable then setconfig end) c),"
    " judged as (select key, md5(value) as digest, value, accepted, md5(value) is distinct from seen as is_changed,"
    "  is_trusted and md5(value) is distinct from seen or not has_parameter_privilege(id, setting_name, 'set')"
    "  and coalesce(context <> 'user', setting_name !~ '[.]' and setting_name !~ " HIDDEN ") as is_accepted"
    "  from present full join (select * from recorded where key <> 'unread') r using (key)"
    "  cross join split_part(key, '/', 2) setting_name left join pg_show_all_settings() s on s.name = setting_name,"
    "  facts, action),"
    " reviewed as (select case when is_readable then (select coalesce(jsonb_object_agg(key, jsonb_build_array(digest,"
    "  case when is_accepted then value else accepted end)), '{}') from judged"
    "  where value is not null or not is_accepted and accepted is not null)"
    "  else coalesce(record, '{}') || '{\"unread\": [\"\", null]}' end as next from facts, action)"
    " select format('comment on role %I is %L', rolname, shobj_description(id, 'pg_authid')),"
    "  format('%s comment on role %I is %L', case when not has_holder then format('create role %I;', holder) end,"
    "  holder, next), (select left(string_agg(distinct split_part(key, '/', 2), ', '), 300) from judged"
    "  where is_readable and is_changed and not is_accepted and value is distinct from accepted)"
    " from action, facts, reviewed where next is distinct from record";

/* Lists the accepted settings for this database. A setting that requires a superuser has a statement that stores it on
 * the role $2, and a repair if the control role may not run that statement. The server would store a list of libraries
 * in one string as a single name. */
static const char list_accepted[] = WITH_RECORD
    ", chosen as (select distinct on (2) accepted, split_part(key, '/', 2) as name from recorded"
    "  where accepted is not null and split_part(key, '/', 1) in"
    "  ('0', (select oid::text from pg_database where datname = current_database())) order by 2, key ^@ '0/')"
    " select name, accepted, case when is_privileged then format('alter role %I set %I = %s', $2::text, name,"
    "  case when name ~ '_preload_libraries$' then (select string_agg(quote_literal(btrim(item, ' \"')), ',')"
    "  from string_to_table(accepted, ',') item) else quote_literal(accepted) end) end,"
    "  case when is_privileged and not is_allowed"
    "  then format('GRANT SET ON PARAMETER %I TO %I', name, current_user) end"
    " from chosen left join pg_show_all_settings() using (name), has_parameter_privilege(name, 'set') is_allowed,"
    "  coalesce(context <> 'user', name !~ '[.]' or is_allowed) is_privileged"
    " where name !~ " HIDDEN " and name !~ '^transaction_(isolation|read_only|deferrable)$'";

const char role_settings_find_ignored[] = WITH_RECORD
    " select format('sessions ignore these settings of the role %s, because a user may have changed them: %s. Review"
    " them with psql''s \\drds, and reset those that are not yours. To apply the rest, run: COMMENT ON ROLE %I IS"
    " NULL', rolname, left(string_agg(distinct coalesce(nullif(split_part(key, '/', 2), ''),"
    " 'all recent ones, which are too large'), ', '), 1000), holder)"
    " from action, recorded where seen is distinct from md5(accepted) and $2 <> '' group by rolname, holder";

static lapse_result compare_record(PGconn *control, const char *role, PGresult **rows, struct lapse_error *error)
{
    char limit[16];
    (void)snprintf(limit, sizeof limit, "%u", LIMIT_ROLE_SETTINGS_BYTES);
    const char *const parameters[] = {role, limit};
    return server_query(control, compare, parameters, 2, rows, error);
}

/* Compares again after `lock`, so that an older review cannot overwrite a newer one. */
static lapse_result update_record(PGconn *control, const char *role, const char *lock, struct lapse_error *error)
{
    PGresult *rows = NULL;
    lapse_result result = server_run_script(control, "begin", NULL, error);
    if (lapse_is_ok(result))
        result = server_run_script(control, lock, NULL, error);
    if (lapse_is_ok(result))
        result = compare_record(control, role, &rows, error);
    if (PQntuples(rows) > 0)
        result = server_run_script(control, PQgetvalue(rows, 0, 1), NULL, error);
    if (lapse_is_ok(result))
        result = server_run_script(control, "commit", NULL, error);
    if (lapse_is_ok(result) && PQntuples(rows) > 0 && !PQgetisnull(rows, 0, 2))
        log_warn("ignoring role-level settings that changed while a user of the role was connected",
                 LOG_STR("role", role), LOG_STR("settings", PQgetvalue(rows, 0, 2)));
    PQclear(rows);
    return result;
}

lapse_result role_settings_review(PGconn *control, const char *role, bool *has_settings, struct lapse_error *error)
{
    char found[2] = "";
    PGresult *rows = NULL;
    lapse_result result = server_query_value(control, has_any, &role, 1, found, sizeof found, error);
    *has_settings = found[0] == 't';
    if (*has_settings)
        result = compare_record(control, role, &rows, error);
    if (PQntuples(rows) > 0)
        result = update_record(control, role, PQgetvalue(rows, 0, 0), error);
    PQclear(rows);
    return result;
}

static bool is_overridden(const struct proxy_database *database, const char *name)
{
    for (uint32_t i = 0; i < database->n_settings; i++)
        if (strcasecmp(database->settings[i].name, name) == 0)
            return true;
    return false;
}

lapse_result role_settings_apply(const struct proxy_database *database, PGconn *control, const char *role,
                                 const char *session_role, struct buf *startup_settings, struct lapse_error *error)
{
    const char *const parameters[] = {role, session_role};
    PGresult *rows = NULL;
    lapse_result result = server_query(control, list_accepted, parameters, 2, &rows, error);
    for (int i = 0; i < PQntuples(rows) && lapse_is_ok(result); i++) {
        const char *name = PQgetvalue(rows, i, 0);
        if (!PQgetisnull(rows, i, 3))
            result = lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                                "cannot apply a setting of the role %s to its session roles, because the setting "
                                "requires a superuser. Run as a superuser: %s",
                                role, PQgetvalue(rows, i, 3));
        else if (!PQgetisnull(rows, i, 2))
            result = server_run_script(control, PQgetvalue(rows, i, 2), NULL, error);
        else if (proxy_setting_is_name(name) && !is_overridden(database, name) &&
                 !lapse_is_ok(buf_printf(startup_settings, "%s=%s%c", name, PQgetvalue(rows, i, 1), '\0')))
            result = lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                                "cannot apply the setting %s of the role %s to its session roles, because the settings "
                                "are too long. Shorten or reset it",
                                name, role);
    }
    PQclear(rows);
    return result;
}
