unit_programs += {'console': [files('test_methods.c'), [client_dep, cli_dep, console_dep]]}
