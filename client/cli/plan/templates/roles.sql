-- A role for each action of proxy.conf. It is run once, in the database @DATABASE@: say here what people may read and write.
-- Whoever works as a role could give it a password; VALID UNTIL makes that worthless.
CREATE ROLE @DATABASE@_read LOGIN VALID UNTIL '1970-01-01';
GRANT SELECT ON ALL TABLES IN SCHEMA public TO @DATABASE@_read;

CREATE ROLE @DATABASE@_write LOGIN VALID UNTIL '1970-01-01';
GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO @DATABASE@_write;
GRANT USAGE ON ALL SEQUENCES IN SCHEMA public TO @DATABASE@_write;

-- As this one the proxy ends sessions.
CREATE ROLE lapse_proxy LOGIN;
GRANT pg_signal_backend TO lapse_proxy;
GRANT CONNECT ON DATABASE "@DATABASE@" TO @DATABASE@_read, @DATABASE@_write, lapse_proxy;
