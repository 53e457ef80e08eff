unit_programs += {'provisioner': [files('test_config.c'), provisioner_dep]}
