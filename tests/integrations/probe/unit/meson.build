unit_programs += {'probe': [files('test_config.c', 'test_target.c'), probe_dep]}
