unit_programs += {'provisioner': [files('unit/test_config.c'), provisioner_dep]}
