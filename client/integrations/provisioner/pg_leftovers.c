#include "client/integrations/provisioner/pg_leftovers.h"

/* clang-format off */

/* --- Leftovers ---------------------------------------------------------------------------------------------------- */

/* Defines `objects`, the functions, views, rules and memberships of the managed roles, with these columns:
 * - `owner` is the role whose privileges the object passes on.
 * - `writers` has the transactions that have last changed its definition, owner or privileges.
 * - `view` is the OID of a view, 0 for a function, and NULL for a rule, which runs in the statements of other users.
 * - `member` is the role that has received a membership. It is NULL for other objects. */
#define OBJECTS \
    "objects(message, owner, writers, view, member) AS (" \
    "  SELECT format('%s still runs with the privileges of %I: DROP it, or change its owner', o.what, r.rolname)," \
    "    r.oid, o.writers, o.view, NULL::oid" \
    "  FROM pg_roles r, LATERAL (" \
    "    SELECT pg_describe_object('pg_proc'::regclass, p.oid, 0), ARRAY[p.xmin], 0::oid FROM pg_proc p" \
    "    WHERE p.proowner = r.oid AND p.prosecdef AND NOT pg_is_other_temp_schema(p.pronamespace)" \
    "    UNION ALL" \
    "    SELECT pg_describe_object('pg_class'::regclass, c.oid, 0)," \
    "      c.xmin || ARRAY(SELECT xmin FROM pg_rewrite WHERE ev_class = c.oid" \
    "        UNION ALL SELECT xmin FROM pg_attribute WHERE attrelid = c.oid)," \
    "      CASE WHEN NOT EXISTS (SELECT FROM pg_rewrite WHERE ev_class = c.oid AND ev_type <> '1') THEN c.oid END" \
    "    FROM pg_class c WHERE c.relowner = r.oid AND c.relhasrules AND c.relpersistence <> 't'" \
    "  ) o(what, writers, view) WHERE r.rolname = ANY ($1::text[])" \
    "  UNION ALL" \
    "  SELECT format('a user acting as %I has granted %I to %I: REVOKE %I FROM %I GRANTED BY %I'," \
    "      r.rolname, g.rolname, a.rolname, g.rolname, a.rolname, r.rolname)," \
    "    r.oid, ARRAY[m.xmin], NULL, m.member" \
    "  FROM pg_auth_members m JOIN pg_roles r ON r.oid = m.grantor JOIN pg_roles g ON g.oid = m.roleid" \
    "    JOIN pg_roles a ON a.oid = m.member" \
    "  WHERE r.rolname = ANY ($1::text[]))"

/* Defines `triggers`, the triggers whose function has another owner than their table. The function may call the
 * owner's other functions, so `writers` includes these. `is_private` means that both the table and the function are
 * temporary objects, which only their own session can name. */
#define TRIGGERS \
    "triggers(message, owner, is_managed, writers, is_private) AS (" \
    "  SELECT format('the trigger %I of %s runs %s, which is owned by %I: DROP it'," \
    "      t.tgname, c.oid::regclass, p.oid::regprocedure, o.rolname)," \
    "    o.oid, o.rolname = ANY ($1::text[])," \
    "    t.xmin || ARRAY(SELECT xmin FROM pg_proc" \
    "      WHERE proowner = o.oid AND NOT pg_is_other_temp_schema(pronamespace))," \
    "    c.relpersistence = 't' AND pg_is_other_temp_schema(p.pronamespace)" \
    "  FROM pg_trigger t JOIN pg_class c ON c.oid = t.tgrelid JOIN pg_proc p ON p.oid = t.tgfoid" \
    "    JOIN pg_roles o ON o.oid = p.proowner" \
    "  WHERE NOT t.tgisinternal AND c.relowner <> o.oid)"

/* Selects the sessions of dropped accounts. The server shows only the OID of such an account. */
#define ORPHANED_SESSIONS \
    "SELECT format('process %s of a dropped account may still use the role: SELECT pg_terminate_backend(%s)'," \
    "  pid, pid) FROM pg_stat_activity WHERE usesysid IS NOT NULL AND usename IS NULL"

const char pg_leftovers[] =
    "WITH " OBJECTS ", " TRIGGERS
    " SELECT message FROM objects UNION ALL SELECT message FROM triggers WHERE is_managed UNION ALL " ORPHANED_SESSIONS;

/* --- The leftovers that concern an account ------------------------------------------------------------------------ */

/* Defines `accounts`, with these columns:
 * - `id` is NULL if the account no longer exists.
 * - `held` has the roles that the account has had, including the roles of which those are members.
 * - `is_admin` means that the account could create roles, and thus act as any role or under another name.
 * - `is_original` means that the account has provably not been dropped since it received its roles. */
#define ACCOUNTS \
    "accounts(id, held, since, is_admin, is_original, can_connect) AS (" \
    "  SELECT a.oid, h.held, ($2::text[])[i + 3]::bigint," \
    "    EXISTS (SELECT FROM pg_roles e WHERE (e.rolsuper OR e.rolcreaterole)" \
    "      AND (e.oid = ANY (h.held) OR pg_has_role(a.oid, e.oid, 'MEMBER')))," \
    "    (a.oid = ($2::text[])[i + 2]::oid) IS TRUE, has_database_privilege(a.oid, current_database(), 'CONNECT')" \
    "  FROM generate_series(1, cardinality($2::text[]), 4) i LEFT JOIN pg_roles a ON a.rolname = ($2::text[])[i]," \
    "    LATERAL (SELECT ARRAY(" \
    "      SELECT e.oid FROM generate_subscripts($1::text[], 1) n JOIN pg_roles m ON m.rolname = ($1::text[])[n]," \
    "        pg_roles e" \
    "      WHERE (($2::text[])[i + 1]::int >> (n - 1)) & 1 = 1 AND pg_has_role(m.oid, e.oid, 'MEMBER'))) h(held))"

/* Tests whether the object `o` may have changed since the account `u` received its roles. A row has only the lower 32
 * bits of its transaction's ID, so an old row can appear to be new, but a new row never appears to be old. */
#define HAS_CHANGED \
    "(u.since = 0 OR EXISTS (SELECT FROM unnest(o.writers) w" \
    "  WHERE (w::text::bigint - u.since) & 4294967295 <= txid_snapshot_xmax(txid_current_snapshot()) - u.since))"

/* Tests whether the account `u` can use the function or view `o`, as any of its roles. The catalogs do not show what a
 * function does, so each function that runs as its owner counts. An object that depends on such a function, such as a
 * trigger, can call it without the privilege EXECUTE. */
#define CAN_USE \
    "EXISTS (SELECT FROM pg_roles e WHERE pg_has_role(u.id, e.oid, 'MEMBER') AND (" \
    "  EXISTS (SELECT FROM pg_proc p WHERE p.prosecdef AND NOT pg_is_other_temp_schema(p.pronamespace)" \
    "    AND (has_function_privilege(e.oid, p.oid, 'EXECUTE')" \
    "      OR EXISTS (SELECT FROM pg_depend WHERE refclassid = 'pg_proc'::regclass AND refobjid = p.oid)))" \
    "  OR EXISTS (WITH RECURSIVE readers(id) AS (SELECT o.view UNION" \
    "      SELECT w.ev_class FROM readers JOIN pg_depend d ON d.refclassid = 'pg_class'::regclass" \
    "        AND d.refobjid = readers.id AND d.classid = 'pg_rewrite'::regclass JOIN pg_rewrite w ON w.oid = d.objid)" \
    "    SELECT FROM readers WHERE has_any_column_privilege(e.oid, readers.id, 'SELECT, INSERT, UPDATE')" \
    "      OR has_table_privilege(e.oid, readers.id, 'DELETE, TRIGGER'))))"

static const char objects_of_accounts[] =
    "WITH " ACCOUNTS ", " OBJECTS
    " SELECT message FROM objects o WHERE EXISTS (SELECT FROM accounts u WHERE"
    "   u.is_admin OR (o.owner = ANY (u.held) AND " HAS_CHANGED ") OR pg_has_role(u.id, o.owner, 'MEMBER')"
    "   OR CASE WHEN o.member IS NOT NULL THEN pg_has_role(u.id, o.member, 'MEMBER')"
    "     ELSE u.can_connect AND (o.view IS NULL OR " CAN_USE ") END)";

static const char triggers_and_sessions_of_accounts[] =
    "WITH " ACCOUNTS ", " TRIGGERS
    " SELECT message FROM triggers o WHERE NOT o.is_private AND EXISTS (SELECT FROM accounts u WHERE"
    "   o.owner = u.id OR (o.is_managed AND o.owner = ANY (u.held) AND (u.can_connect OR " HAS_CHANGED ")))"
    " UNION ALL " ORPHANED_SESSIONS " AND EXISTS (SELECT FROM accounts WHERE is_admin OR NOT is_original)";

const char *const pg_leftovers_of_accounts[2] = {objects_of_accounts, triggers_and_sessions_of_accounts};

/* --- Owners ------------------------------------------------------------------------------------------------------- */

/* pg_shdepend covers all databases. Temporary objects can be recognized only in the current one. */
const char pg_owner_roles[] =
    "SELECT format('the role %I owns database objects. Its users can keep access after a revocation, for example by "
    "changing the owner of a table, and the provisioner cannot find all such changes', r.rolname)"
    " FROM pg_roles r WHERE r.rolname = ANY ($1::text[]) AND EXISTS ("
    "   SELECT FROM pg_shdepend d WHERE d.refclassid = 'pg_authid'::regclass AND d.deptype = 'o'"
    "     AND pg_has_role(r.oid, d.refobjid, 'MEMBER')"
    "     AND NOT (d.dbid = (SELECT oid FROM pg_database WHERE datname = current_database())"
    "       AND (d.classid, d.objid) IN (SELECT tableoid, oid FROM pg_class WHERE relpersistence = 't'"
    "         UNION ALL SELECT tableoid, oid FROM pg_proc WHERE pg_is_other_temp_schema(pronamespace))))"
    " ORDER BY 1";

/* clang-format on */
