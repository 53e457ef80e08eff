# The integrations and their libraries. The core looks up none of these libraries.
# A feature that is "auto" is built if its library is installed.
integrations = {
  'console': get_option('console').allowed(),
  'proxy': dependency('libpq', required: get_option('proxy')).found(),
  'probe': get_option('probe').allowed(),
}
http_parser_dep = cc.find_library('http_parser', has_headers: 'http_parser.h', required: get_option('mcp'))
pam_dep = cc.find_library('pam', has_headers: 'security/pam_modules.h', required: get_option('pam'))
integrations += {'mcp': http_parser_dep.found(), 'pam': pam_dep.found()}

# The prober can do without libpq.
probe_pq_dep = integrations['probe'] ? dependency('libpq', required: get_option('postgresql')) : dependency('', required: false)
features += integrations + {'postgresql': probe_pq_dep.found()}

pq_dep = features['proxy'] ? dependency('libpq') : probe_pq_dep
if features['proxy'] or features['probe']
  subdir('common')
endif
foreach name, is_enabled : integrations
  if is_enabled
    subdir(name)
  endif
endforeach
