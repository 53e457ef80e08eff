subdir('pages')
console_page_table = custom_target('console pages',
  input: ['embed_pages.py', openapi, console_pages], output: 'console_pages.c',
  depend_files: files('../../../proto/embed.py'), command: [python, '@INPUT0@', '@OUTPUT@', openapi, console_pages])
console_deps = [point_dep, audit_dep, http_client_dep, http1_dep, notify_dep, program_dep, login_dep]
console_dep = declare_dependency(dependencies: console_deps, link_with: static_library('lapse-console',
  files(
    'applications.c',
    'browser_address.c',
    'calls.c',
    'sso_login.c',
    'connect.c',
    'connection_strings.c',
    'console.c',
    'documents.c',
    'entry.c',
    'exchange.c',
    'feed.c',
    'http.c',
    'info.c',
    'logout.c',
    'methods.c',
    'nodes.c',
    'user_client.c',
    'routes.c',
    'sessions.c',
    'shares.c',
    'watches.c',
  ),
  console_page_table,
  implicit_include_directories: false, dependencies: console_deps))

programs += {'console': [files('main.c'), console_dep, cli_dep]}
units += files(dist / 'lapse-console.service')
install_data(dist / 'nginx/console.conf', install_dir: get_option('datadir') / 'doc/lapse/examples', rename: 'nginx-console.conf')
