unit_programs += {'console': [files('unit/test_methods.c'), [client_dep, cli_dep, console_dep]]}
