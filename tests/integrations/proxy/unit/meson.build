unit_programs += {'proxy': [files(
  'test_config.c', 'test_pg_message.c', 'test_pg_trace.c', 'test_statement_log.c', 'test_statement_space.c'), proxy_dep]}
