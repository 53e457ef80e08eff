# The integrations and their libraries. The core looks up none of these libraries.
# A feature that is "auto" is built if its library is installed.
integrations = {
  'console': get_option('console').allowed(),
  'proxy': dependency('libpq', required: get_option('proxy')).found(),
  'provisioner': dependency('libpq', required: get_option('provisioner')).found(),
  'probe': get_option('probe').allowed(),
}
http_parser_dep = cc.find_library('http_parser', has_headers: 'http_parser.h', required: get_option('mcp'))
pam_dep = cc.find_library('pam', has_headers: 'security/pam_modules.h', required: get_option('pam'))
integrations += {'mcp': http_parser_dep.found(), 'pam': pam_dep.found()}

# The database clients that an integration can do without.
not_found = dependency('', required: false)
probe_pq_dep = integrations['probe'] ? dependency('libpq', required: get_option('postgresql')) : not_found
mariadb_dep = integrations['probe'] or integrations['provisioner'] ? dependency('libmariadb', required: get_option('mariadb')) : not_found
if mariadb_dep.found()
  mariadb_dep = declare_dependency(dependencies: mariadb_dep, compile_args: '-DLAPSE_MARIADB')
endif
features += integrations + {'postgresql': probe_pq_dep.found(), 'mariadb': mariadb_dep.found()}

needs_scanner = features['proxy'] or features['provisioner']
pq_dep = needs_scanner ? dependency('libpq') : probe_pq_dep
if needs_scanner or features['probe']
  subdir('common')
endif
if needs_scanner
  subdir('provisioner/scanner')
endif
foreach name, is_enabled : integrations
  if is_enabled
    subdir(name)
  endif
endforeach
