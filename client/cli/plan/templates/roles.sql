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

-- The proxy uses this role to terminate sessions. All databases of a server share it.
DO $$
BEGIN
  IF to_regrole('lapse_proxy') IS NULL THEN
    CREATE ROLE lapse_proxy LOGIN;
    GRANT pg_signal_backend TO lapse_proxy;
  END IF;
END $$;
GRANT CONNECT ON DATABASE "@DATABASE@" TO "@DATABASE@_read", "@DATABASE@_write", lapse_proxy;
RESET search_path;
