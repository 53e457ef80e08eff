unit_programs += {'probe': [files(
  'unit/test_config.c',
  'unit/test_target.c',
), probe_dep]}
