pam_sources = files(
  'arguments.c',
  'agent_client.c',
  'orphans.c',
)
pam_deps = [pam_dep, jansson_dep, utf8proc_dep]
# The module is built without sanitizers, because the programs that load it lack their runtime. Unit tests check its parts with sanitizers.
pam_lapse = shared_module('pam_lapse', pam_sources, grant_attributes, 'pam_lapse.c',
  files(
    '../../../base/bytes.c',
    '../../../base/check.c',
    '../../../base/result.c',
    '../../../base/settings.c',
    '../../../base/shell.c',
    '../../../base/suggest.c',
    '../../../base/text.c',
    '../../../proto/grant/grant.c',
    '../../../proto/grant/identifiers.c',
    '../../../proto/grant/network.c',
    '../../../proto/grant/reasons.c',
  ),
  name_prefix: '', link_args: '-Wl,-z,defs', # Otherwise an undefined symbol would be noticed only when a login fails.
  gnu_symbol_visibility: 'hidden', implicit_include_directories: false, override_options: 'b_sanitize=none',
  dependencies: pam_deps, install: true, install_dir: get_option('libdir') / 'security')

units += files(dist / 'lapse-pam-agent.service')
install_man(manuals / 'pam_lapse.8')
