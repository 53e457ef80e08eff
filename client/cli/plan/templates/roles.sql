-- Creates a role for each action in proxy.conf. This file runs once, in the database @DATABASE@. Edit it to define the users' privileges.
-- A user who is connected as a role could set a password for it. VALID UNTIL prevents logins with such a password.
CREATE ROLE "@DATABASE@_read" LOGIN VALID UNTIL '1970-01-01';
CREATE ROLE "@DATABASE@_write" LOGIN VALID UNTIL '1970-01-01';

-- The database's owner could otherwise substitute functions for the built-in ones below.
SET search_path = pg_catalog;

-- Grants privileges on the existing and future tables of some schemas. Run this block again after you add a schema, or a role that
-- creates tables. `lapse proxy --check` lists the tables that the roles cannot read.
DO $$
DECLARE
  schemas CONSTANT text[] := ARRAY['public']; -- Add your application's schemas here.
  reader CONSTANT text := '@DATABASE@_read';
  writer CONSTANT text := '@DATABASE@_write';
  schema_name text;
  creator text;
BEGIN
  FOREACH schema_name IN ARRAY schemas LOOP
    EXECUTE format('GRANT USAGE ON SCHEMA %I TO %I, %I', schema_name, reader, writer);
    EXECUTE format('GRANT SELECT ON ALL TABLES IN SCHEMA %I TO %I', schema_name, reader);
    EXECUTE format('GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA %I TO %I', schema_name, writer);
    -- pg_dump reads sequences, and pg_restore sets them.
    EXECUTE format('GRANT SELECT ON ALL SEQUENCES IN SCHEMA %I TO %I', schema_name, reader);
    EXECUTE format('GRANT SELECT, USAGE, UPDATE ON ALL SEQUENCES IN SCHEMA %I TO %I', schema_name, writer);
    -- Default privileges apply to the tables of one creator. If PUBLIC may create tables, only the current owners count as creators.
    FOR creator IN
      SELECT r.rolname FROM pg_roles r, pg_namespace n
      WHERE n.nspname = schema_name AND r.rolname !~ '^pg_' AND pg_has_role(r.oid, 'USAGE') AND (
        has_schema_privilege(r.oid, n.oid, 'CREATE') AND NOT has_schema_privilege('public', n.oid, 'CREATE')
        OR pg_has_role(r.oid, n.nspowner, 'USAGE')
        OR r.oid IN (SELECT relowner FROM pg_class WHERE relnamespace = n.oid)
        OR r.oid = (SELECT datdba FROM pg_database WHERE datname = current_database()))
    LOOP
      EXECUTE format('ALTER DEFAULT PRIVILEGES FOR ROLE %I IN SCHEMA %I GRANT SELECT ON TABLES TO %I', creator, schema_name, reader);
      EXECUTE format('ALTER DEFAULT PRIVILEGES FOR ROLE %I IN SCHEMA %I GRANT SELECT, INSERT, UPDATE, DELETE ON TABLES TO %I', creator, schema_name, writer);
      EXECUTE format('ALTER DEFAULT PRIVILEGES FOR ROLE %I IN SCHEMA %I GRANT SELECT ON SEQUENCES TO %I', creator, schema_name, reader);
      EXECUTE format('ALTER DEFAULT PRIVILEGES FOR ROLE %I IN SCHEMA %I GRANT SELECT, USAGE, UPDATE ON SEQUENCES TO %I', creator, schema_name, writer);
    END LOOP;
  END LOOP;
END $$;

-- A function outlives its creator's grant, and a reader could then run it with a writer's privileges. The proxy therefore rejects a role
-- that has TEMPORARY or CREATE through PUBLIC. This block moves these privileges from PUBLIC to the existing roles, except for the
-- roles of actions. An account that you create later needs its own GRANT TEMPORARY ON DATABASE "@DATABASE@".
DO $$
DECLARE
  privilege text;
  others CONSTANT text := (SELECT string_agg(quote_ident(rolname), ', ') FROM pg_roles
    WHERE rolname !~ '^pg_|^lapse_(proxy$|session_|settings_)' AND rolname NOT IN ('@DATABASE@_read', '@DATABASE@_write')
    AND (rolname ~ '_(read|write)$' AND rolvaliduntil = '1970-01-01') IS NOT TRUE);
BEGIN
  FOR privilege IN
    SELECT format('%s ON DATABASE %I', kind, current_database()) FROM unnest(ARRAY['TEMPORARY', 'CREATE']) kind
    WHERE has_database_privilege('public', current_database(), kind)
    UNION ALL
    SELECT format('CREATE ON SCHEMA %I', nspname) FROM pg_namespace WHERE nspname !~ '^pg_' AND has_schema_privilege('public', oid, 'CREATE')
  LOOP
    EXECUTE format('GRANT %s TO %s; REVOKE %1$s FROM PUBLIC', privilege, others);
  END LOOP;
END $$;

-- From PostgreSQL 18, any user of a role can remove it from a row policy with DROP OWNED. This trigger rejects that command for
-- session roles and for roles whose password has expired, as that of each action's role has.
SELECT current_setting('server_version_num')::int >= 180000
  AND NOT EXISTS (SELECT FROM pg_event_trigger WHERE evtname = 'lapse_reject_drop_owned') AS needs_trigger \gset
\if :needs_trigger
CREATE SCHEMA lapse_guard;
CREATE FUNCTION lapse_guard.reject_drop_owned() RETURNS event_trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF EXISTS (SELECT FROM pg_roles WHERE rolname = session_user AND NOT (rolsuper OR rolcreaterole)
    AND (rolname ^@ 'lapse_session_' OR rolvaliduntil < now())) THEN
    RAISE insufficient_privilege USING MESSAGE = 'DROP OWNED is not allowed through the Lapse proxy';
  END IF;
END $$;
CREATE EVENT TRIGGER lapse_reject_drop_owned ON ddl_command_start WHEN TAG IN ('DROP OWNED')
  EXECUTE FUNCTION lapse_guard.reject_drop_owned();
\endif

-- The proxy uses this role to terminate sessions. All databases of a server share it.
DO $$
BEGIN
  IF to_regrole('lapse_proxy') IS NULL THEN
    CREATE ROLE lapse_proxy LOGIN;
    GRANT pg_signal_backend TO lapse_proxy;
  END IF;
END $$;
GRANT CONNECT ON DATABASE "@DATABASE@" TO "@DATABASE@_read", "@DATABASE@_write", lapse_proxy;

-- With session-roles = yes, lapse_proxy creates a role for each connection, and gives it the settings of the action's role.
-- Before PostgreSQL 16, CREATEROLE would also give lapse_proxy the access of every other role. install.sh sets the variable.
\if :{?wants_session_roles}
SELECT :'wants_session_roles' AND current_setting('server_version_num')::int >= 160000 AS has_session_roles \gset
\if :has_session_roles
ALTER ROLE "@DATABASE@_read" NOLOGIN;
ALTER ROLE "@DATABASE@_write" NOLOGIN;
ALTER ROLE lapse_proxy CREATEROLE;
GRANT pg_read_all_stats TO lapse_proxy;
GRANT "@DATABASE@_read", "@DATABASE@_write" TO lapse_proxy WITH ADMIN TRUE, INHERIT FALSE, SET FALSE;
GRANT SET ON PARAMETER log_statement, log_duration, log_min_duration_statement, temp_file_limit TO lapse_proxy;
\endif
\endif
RESET search_path;
