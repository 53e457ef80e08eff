unit_programs += {'proxy': [files(
  'unit/test_config.c',
  'unit/test_pg_trace.c',
  'unit/test_statement_log.c',
  'unit/test_statement_space.c',
), proxy_dep]}

fuzz_targets += {'postgres': [proxy_dep], 'proxy_startup': [proxy_dep]}
fuzz_directories += {'postgres': meson.current_source_dir() / 'fuzz', 'proxy_startup': meson.current_source_dir() / 'fuzz'}
checked += executable('make-corpus', 'fuzz/make_corpus_postgres.c', seed_writer, dependencies: postgres_dep)
