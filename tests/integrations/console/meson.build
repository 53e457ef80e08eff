unit_programs += {'console': [files('unit/test_methods.c'), [client_dep, cli_dep, console_dep]]}
test('the console\'s pages are complete', python, args: [files('check_pages.py'), meson.project_source_root()], suite: 'repository', timeout: 900)
