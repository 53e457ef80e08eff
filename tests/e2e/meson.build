# End-to-end tests, which run the real programs as users do.

# The main job on three nodes: expiry, a watch, a failed leader, and a revocation that closes a connection. These tests need no optional
# feature and no other server. They also run below, as a part of their files.
e2e_quick = {
  'grant_lifecycle': ['GrantLifecycle.test_a_grant_begins_and_ends_on_a_follower_s_watch',
    'GrantLifecycle.test_check_follows_every_change_at_once_on_every_node', 'GrantLifecycle.test_G3_never_late_a_grant_expires_by_itself_and_not_before'],
  'never_late': [], 'barrier': ['Barrier.test_a_wait_survives_the_death_of_the_leader'], 'programs': ['Python'],
}
foreach name, cases : e2e_quick
  test('quick ' + name.replace('_', ' '), python, args: [files('test_@0@.py'.format(name)), '-v', cases], suite: 'quick', timeout: 1800, priority: 1,
    env: ['LAPSE_BUILD=' + meson.project_build_root()], depends: [lapsed, lapse_exe])
endforeach
if not has_all_features
  subdir_done()
endif

test('lapsed cli', find_program('test_lapsed_cli.sh'), args: [lapsed, meson.project_source_root()], suite: 'e2e', timeout: 300)
test('lapse cli', find_program('test_lapse_cli.sh'), args: [lapse_exe, lapsed], suite: 'e2e', timeout: 300)
test('dev cluster', find_program('test_dev_cluster.sh'), args: [meson.project_source_root(), meson.project_build_root()], suite: 'e2e',
  timeout: 300, depends: [lapsed, lapse_exe])
test('install', find_program('test_install.sh'), args: [meson.project_source_root(), meson.project_build_root(), lapsed],
  suite: ['e2e', 'once'], timeout: 300)
test('json clients', find_program('json_clients/run.sh'), suite: ['e2e', 'once'], timeout: 600,
  env: ['LAPSE_BUILD=' + meson.project_build_root()], depends: [openapi, descriptor_set, lapsed, lapse_exe])
test('scim', python, args: [files('scim/test_scim.py'), '-v'], suite: 'e2e', timeout: 1800,
  env: ['LAPSE_BUILD=' + meson.project_build_root()], depends: [lapsed, lapse_exe])
test('scim beside another server', find_program('scim/run_peer.sh'), suite: ['e2e', 'once'], timeout: 600,
  env: ['LAPSE_BUILD=' + meson.project_build_root()], depends: [lapsed, lapse_exe])
foreach name : ['gateway', 'access', 'calls', 'tasks', 'helpers', 'everyday', 'jobs', 'guide']
  test('mcp ' + name, python, args: [files('mcp/test_@0@.py'.format(name)), '-v'], suite: name == 'guide' ? ['e2e', 'once'] : 'e2e', timeout: 1800,
    env: ['LAPSE_BUILD=' + meson.project_build_root()], depends: [lapsed, lapse_exe])
endforeach
test('mcp soak', python, args: [files('mcp/test_soak.py'), '-v'], suite: ['e2e', 'once', 'long'], timeout: 1800,
  env: ['LAPSE_BUILD=' + meson.project_build_root()], depends: [lapsed, lapse_exe])
subdir('grpc_echo')
# An enforcement point that records every access that it permits.
guard_probe = executable('guard-probe', 'guard_probe.c', dependencies: [client_dep, jansson_dep, threads_dep])

# Runs a node's OpenID provider client without the node.
oidc_probe = executable('oidc-probe', 'login/oidc_probe.c', implicit_include_directories: false, dependencies: [node_dep, json_dep])
test('issuers', python, args: [files('login/test_issuers.py')], suite: 'e2e', timeout: 600,
  env: ['LAPSE_BUILD=' + meson.project_build_root()], depends: oidc_probe)

# A guard that leaves sessions open, which the benchmark must detect.
faulty_guard = shared_module('faulty-guard', 'faulty_guard.c', client_rpc[0], implicit_include_directories: false,
  link_with: liblapse, include_directories: include_directories('../../client'))

# Tests with real clusters and a third-party client. They mostly wait, so several run in parallel. The longest ones start first.
e2e_long = ['durable', 'guarantee', 'bench', 'bench_report', 'audit', 'guard', 'pam', 'webhooks', 'bench_links', 'documents', 'proxy', 'login', 'probe', 'failover',
  'probe_databases', 'provisioner', 'provisioner_mariadb', 'provisioner_program', 'proxy_proof', 'proxy_outage', 'proxy_recovery']
# The number of parallel parts into which each long file is split. See load_tests in harness.py.
e2e_parts = {'audit': 2, 'bench': 2, 'bench_report': 2, 'bench_links': 3, 'documents': 3, 'guarantee': 3, 'guard': 2, 'login': 2, 'pam': 3, 'proxy': 2, 'webhooks': 2}
e2e_tests = e2e_long + [
  'grant_lifecycle', 'backup', 'reload', 'run', 'connect', 'offers', 'proxy_attacks', 'tutorial', 'long_timeout', 'watch', 'never_late', 'wrong_clocks', 'unavailable_node', 'regions', 'bad_input', 'membership', 'discovery', 'standby', 'barrier', 'exposures', 'command_line', 'executables', 'copies', 'restore', 'restore_points', 'enforcement', 'sessions', 'agent', 'connections', 'conformance', 'multipath', 'programs', 'upgrade',
  'apply', 'migration', 'preview_releases', 'no_match', 'plan', 'admin_roles', 'profiles', 'review', 'agents', 'approvals', 'break_glass', 'tokens', 'eligibility', 'locks', 'lock_guarantee', 'remaining_access', 'evaluation', 'offboard',
  'certificates', 'incidents', 'provenance', 'policies', 'policy_changes', 'partial_results', 'extend', 'insider', 'verify', 'evidence', 'report', 'probe_results', 'use', 'who', 'governance_calls', 'messages', 'why',
  'cluster_check', 'intermediate_ca', 'movers', 'responsible', 'login_failover', 'login_renewal', 'login_tutorial', 'rejected_certificates', 'after_backup', 'json', 'console', 'console_company', 'console_connect', 'standing']
e2e_tests += ['audit_backup', 'availability', 'drivers', 'plan_addresses', 'postgres_setups', 'probe_evidence']
e2e_folders = {
  'governance': ['agents', 'apply', 'approvals', 'break_glass', 'eligibility', 'evaluation', 'extend', 'governance_calls', 'insider', 'lock_guarantee', 'locks', 'migration', 'no_match',
    'offboard', 'policies', 'policy_changes', 'admin_roles', 'provenance', 'remaining_access', 'review', 'tokens'],
  'databases': ['connect', 'drivers', 'offers', 'postgres_setups', 'probe_databases', 'provisioner', 'provisioner_mariadb', 'provisioner_program', 'proxy', 'proxy_attacks', 'proxy_outage', 'proxy_proof', 'proxy_recovery', 'standing', 'tutorial'],
  'login': ['after_backup', 'cluster_check', 'console_company', 'console_connect', 'intermediate_ca', 'login', 'login_failover', 'login_renewal', 'login_tutorial', 'movers', 'partial_results', 'rejected_certificates', 'responsible'],
  'records': ['audit', 'audit_backup', 'probe_results', 'evidence', 'report', 'use', 'verify', 'webhooks', 'who'],
}
# These tests run without sanitizers, because other sanitized tests cover the same code. The simulator and the store's unit tests cover
# authorization. Tests that use faketime are also listed, because both faketime and the sanitizers must be the first library loaded.
e2e_once = ['bench', 'bench_report', 'certificates', 'command_line', 'console', 'console_company', 'console_connect', 'documents', 'probe_results', 'evidence', 'executables', 'guarantee', 'incidents', 'intermediate_ca', 'json', 'login_tutorial', 'long_timeout', 'plan', 'profiles', 'programs', 'report', 'tutorial', 'use', 'who', 'messages', 'wrong_clocks'] + e2e_folders['governance']
# With -v, unittest prints the reason for each skipped case, which tests/run.py reports.
foreach name : e2e_tests
  folder = ''
  foreach where, names : e2e_folders
    folder = name in names ? where / '' : folder
  endforeach
  suites = [name == 'bench_links' ? 'peers' : 'e2e'] + (name in e2e_once ? ['once'] : [])
  parts = e2e_parts.get(name, 1)
  foreach part : range(1, parts + 1)
    test(name.replace('_', ' ') + (parts > 1 ? ' @0@'.format(part) : ''), python, args: [files(folder + 'test_@0@.py'.format(name)), '-v'],
      suite: suites, timeout: 1800, priority: name in e2e_long ? 1 : 0,
      env: ['LAPSE_BUILD=' + meson.project_build_root(), 'LAPSE_PART=@0@/@1@'.format(part, parts)],
      depends: [lapsed, lapsed_next, lapse_exe, guard_probe, pam_lapse, lapse_bench, faulty_guard])
  endforeach
endforeach

test('packages', python, args: [files('test_packages.py'), '-v'], suite: ['e2e', 'once'], timeout: 1800,
  env: ['LAPSE_BUILD=' + meson.project_build_root()], depends: [lapsed, lapse_exe, liblapse])
test('frameworks', find_program('frameworks/run.sh'), suite: ['e2e', 'once'], timeout: 1800,
  env: ['LAPSE_BUILD=' + meson.project_build_root()], depends: [lapsed, lapse_exe])
test('proxy protocol', python, args: [files('test_proxy_protocol.py'), '-v'], suite: 'e2e', timeout: 1800,
  env: ['LAPSE_BUILD=' + meson.project_build_root()], depends: [lapsed, lapse_exe])
test('store bench', store_bench, args: ['--grants', '2000'], suite: ['e2e', 'once'], timeout: 900)
test('many points', many_points_bench, args: ['5000'], suite: ['e2e', 'once'], timeout: 900)
test('many points, all that a cluster takes', many_points_bench, suite: ['e2e', 'once', 'long'], timeout: 3600)
test('plan restore', python, args: [files('test_plan_restore.py'), '-v'], suite: ['e2e', 'once', 'long'], timeout: 1800,
  env: ['LAPSE_BUILD=' + meson.project_build_root()], depends: [lapsed, lapse_exe])
test('minimal build', python, args: [files('test_minimal_build.py')], suite: ['e2e', 'once', 'long'], timeout: 1800)
# Without optimization, the compiler keeps the faults and their stack frames.
crash_probe = executable('crash-probe', 'crash_probe.c', crash_sources, dependencies: base_dep,
  c_args: ['-U_FORTIFY_SOURCE', '-Wno-unused-parameter'], override_options: 'optimization=0')
test('crash reports', python, args: [files('test_crash.py'), '-v', 'Reports'], suite: ['e2e', 'once'], timeout: 1800,
  env: ['LAPSE_BUILD=' + meson.project_build_root()], depends: [crash_probe, lapsed, lapse_exe])
test('crash handlers', python, args: [files('test_crash.py'), '-v', 'OtherHandlers'], suite: 'e2e', timeout: 1800,
  env: ['LAPSE_BUILD=' + meson.project_build_root()], depends: [crash_probe, lapsed, liblapse, pam_lapse])
