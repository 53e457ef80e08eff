-- Creates a role for each action in proxy.conf. This file runs once, in the database @DATABASE@. Edit it to define the users' privileges.
-- A user who is connected as a role could set a password for it. VALID UNTIL prevents logins with such a password.
CREATE ROLE @DATABASE@_read LOGIN VALID UNTIL '1970-01-01';
GRANT SELECT ON ALL TABLES IN SCHEMA public TO @DATABASE@_read;

CREATE ROLE @DATABASE@_write LOGIN VALID UNTIL '1970-01-01';
GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO @DATABASE@_write;
GRANT USAGE ON ALL SEQUENCES IN SCHEMA public TO @DATABASE@_write;

-- The proxy uses this role to terminate sessions.
CREATE ROLE lapse_proxy LOGIN;
GRANT pg_signal_backend TO lapse_proxy;
GRANT CONNECT ON DATABASE "@DATABASE@" TO @DATABASE@_read, @DATABASE@_write, lapse_proxy;
