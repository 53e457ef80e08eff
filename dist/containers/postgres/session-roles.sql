ALTER ROLE orders_read NOLOGIN;
ALTER ROLE orders_write NOLOGIN;
ALTER ROLE lapse_proxy CREATEROLE;
GRANT pg_read_all_stats TO lapse_proxy;
GRANT orders_read, orders_write TO lapse_proxy WITH ADMIN TRUE, INHERIT FALSE, SET FALSE;
