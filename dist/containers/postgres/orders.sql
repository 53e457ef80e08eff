CREATE TABLE orders AS SELECT id, 'new'::text AS state FROM generate_series(4701, 4720) id;
REVOKE CREATE ON SCHEMA public FROM PUBLIC;
REVOKE TEMPORARY ON DATABASE orders FROM PUBLIC;

CREATE ROLE orders_read LOGIN VALID UNTIL '1970-01-01';
GRANT SELECT ON orders TO orders_read;
CREATE ROLE orders_write LOGIN VALID UNTIL '1970-01-01';
GRANT SELECT, INSERT, UPDATE, DELETE ON orders TO orders_write;

CREATE ROLE lapse_proxy LOGIN;
GRANT pg_signal_backend TO lapse_proxy;
