#include "client/integrations/proxy/role_privileges.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"

/* Overrides the settings with which a user could falsify or stall the query, until the end of the script. */
static const char override_settings[] =
    "set transaction isolation level read committed; set local search_path = pg_catalog, pg_temp;"
    " set local geqo = off; set local jit = off; set local quote_all_identifiers = off";

/* This follows the CTE `action`. A database without an ACL grants TEMPORARY to PUBLIC, whose OID is 0. */
static const char find_faults[] =
    "objects(name, acl) as (select format('DATABASE %I', datname), coalesce(datacl, acldefault('d', datdba))"
    "  from pg_database where datname = current_database() union all"
    "  select format('SCHEMA %I', nspname), nspacl from pg_namespace where nspacl is not null and nspname !~ '^pg_')"
    " (select format('the role %s has %s through PUBLIC, so its users could keep access after a revocation. Grant it to"
    " the accounts that need it, and then run: REVOKE %2$s ON %s FROM PUBLIC', rolname, privilege_type, name)"
    "  from action, objects, aclexplode(acl)"
    "  where privilege_type in ('CREATE', 'TEMPORARY') and grantee in (0, action.oid)"
    "  group by rolname, privilege_type, name having bool_and(grantee = 0) order by name, privilege_type limit 20)"
    " union all"
    " select format('a user connected as %s can run DROP OWNED BY, which removes the role from the restrictive %s%s:"
    " write such policies TO PUBLIC, and test the role with pg_has_role', rolname,"
    "  min(pg_describe_object(p.tableoid, p.oid, 0)), case when count(*) > 1 then ' and others' end)"
    "  from action join pg_policy p on action.oid = any(polroles)"
    "  where not polpermissive and " ROLE_CAN_LEAVE_POLICIES " group by rolname";

lapse_result role_privileges_find_faults(PGconn *connection, const char *role, PGresult **faults,
                                         struct lapse_error *error)
{
    /* A script has no parameters. Hexadecimal digits mean the same in every client encoding that a user can choose. */
    char hex[2 * LIMIT_DATABASE_NAME + 1], *script = NULL;
    CHECK(strlen(role) <= LIMIT_DATABASE_NAME);
    slice_to_hex(slice_str(role), hex);
    CHECK(asprintf(&script,
                   "%s; with action as (select oid, rolname from pg_roles"
                   " where rolname = convert_from(decode('%s', 'hex'), getdatabaseencoding())::name), %s",
                   override_settings, hex, find_faults) >= 0);
    const lapse_result result = server_run_script(connection, script, faults, error);
    free(script);
    return result;
}
