# liblapse (shared and static), its header, its pkg-config file, and the `lapse` command.
# The structs, enums and calls of the API, generated from its schema. Only lapse_types.h is installed.
client_rpc = custom_target('client rpc',
  input: ['../proto/client_tables.py', described_set, 'lib/schema.ini'],
  output: ['lapse_types.h', 'rpc.h', 'rpc.c'],
  command: [python, '@INPUT@', '@OUTPUT@'],
  install: true, install_dir: [get_option('includedir') / 'lapse', false, false])
# lapse.h includes "lapse_types.h" without a directory. The path is relative to the build directory.
client_deps = [proto_dep, urcu_dep, threads_dep,
  declare_dependency(sources: [client_rpc[0], client_rpc[1]], compile_args: '-iquoteclient')]

# The room's own library: what the command, the benchmark and the tests link with.
client_lib = static_library('lapse-client',
  files(
  'lib/api.c', 'lib/audit_api.c', 'lib/call.c', 'lib/client.c', 'lib/client_thread.c', 'lib/codec.c',
  'lib/link.c', 'lib/link_members.c', 'lib/link_near.c', 'lib/link_standby.c', 'lib/membership.c', 'lib/watch.c'),
  files(
  'lib/guard/ending_times.c', 'lib/guard/guard.c', 'lib/guard/guard_api.c', 'lib/guard/guard_cache.c', 'lib/guard/guard_check.c', 'lib/guard/guard_exposures.c', 'lib/guard/guard_find.c',
  'lib/guard/guard_history.c', 'lib/guard/guard_locks.c', 'lib/guard/guard_reaper.c', 'lib/guard/guard_refusals.c', 'lib/guard/guard_reports.c', 'lib/guard/guard_send.c',
  'lib/guard/guard_batches.c', 'lib/guard/guard_session_groups.c', 'lib/guard/guard_tally.c', 'lib/guard/guard_sessions.c',
  'lib/guard/guard_state.c', 'lib/guard/guard_stream.c', 'lib/guard/guard_uses.c'),
  client_rpc[2],
  c_args: ['-DLAPSE_VERSION="@0@"'.format(meson.project_version())],
  implicit_include_directories: false, # <link.h> is libc's
  dependencies: client_deps)
client_dep = declare_dependency(link_with: client_lib, dependencies: client_deps)

# What is installed. The shared one exports lapse.map's names only; the static one carries the rooms below.
client_map = meson.current_source_dir() / 'lib/lapse.map'
liblapse = shared_library('lapse', soversion: '4', version: meson.project_version().split('~')[0],
  link_whole: client_lib,
  # The thread of a DNS lookup may outlive its client, so dlclose must not unmap the code.
  link_args: ['-Wl,--version-script=' + client_map, '-Wl,-z,nodelete'],
  link_depends: client_map,
  dependencies: client_deps,
  install: true)
static_library('lapse', link_whole: [client_lib, base_lib, net_lib, model_lib, proto_lib], install: true)
# They name one another without a folder, so that both <lapse.h> (pkg-config) and <lapse/lapse.h> find them.
install_headers('lib/include/lapse.h', 'lib/include/lapse_guard.h', subdir: 'lapse')
install_headers('../base/result.h', subdir: 'lapse/base')
import('pkgconfig').generate(
  name: 'lapse', filebase: 'lapse', version: meson.project_version(),
  description: 'Client of Lapse, the replicated store of just-in-time grants',
  libraries: liblapse,
  subdirs: 'lapse')

# What people type and read, and the lines of an audit export.
text_lib = static_library('lapse-text',
  files(
  'lib/text/audit_line.c', 'lib/text/audit_record.c', 'lib/text/message_json.c', 'lib/text/output_table.c', 'lib/text/value.c'),
  implicit_include_directories: false, dependencies: [client_dep, json_dep])
text_dep = declare_dependency(link_with: text_lib, dependencies: [client_dep, json_dep])

# What stands in front of PostgreSQL must know of its protocol.
postgres_lib = static_library('lapse-postgres', files('enforce/db/postgres/pg_elsewhere.c', 'enforce/db/postgres/pg_frames.c', 'enforce/db/postgres/pg_locks.c', 'enforce/db/postgres/pg_message.c', 'enforce/db/postgres/pg_passwords.c', 'enforce/db/postgres/pg_trace.c'),
  implicit_include_directories: false, dependencies: base_dep)
postgres_dep = declare_dependency(link_with: postgres_lib, dependencies: base_dep)

# The agent, a subcommand, without the guard that it asks: its tests bring one of their own.
agent_deps = [text_dep, proto_dep, authzen_dep, http1_dep, jansson_dep, seccomp_dep, notify_dep, threads_dep]
agent_lib = static_library('lapse-agent',
  files('enforce/agent/agent.c'),
  files('enforce/agent/config/callers.c', 'enforce/agent/config/config.c'),
  files(
    'enforce/agent/map/certificate.c', 'enforce/agent/map/connection.c', 'enforce/agent/map/map.c', 'enforce/agent/map/map_config.c', 'enforce/agent/map/request.c',
    'enforce/agent/map/request_attributes.c', 'enforce/agent/map/target.c', 'enforce/agent/map/template.c'),
  files(
    'enforce/agent/connections/closer.c', 'enforce/agent/connections/connections.c', 'enforce/agent/connections/sockets.c'),
  files(
    'enforce/agent/programs/program_files.c', 'enforce/agent/programs/programs.c'),
  files(
    'enforce/common/catalog.c', 'enforce/common/cgroup.c', 'enforce/common/config.c', 'enforce/common/counters.c', 'enforce/common/databases.c', 'enforce/common/history_file.c',
    'enforce/common/location.c', 'enforce/common/metrics.c', 'enforce/common/metrics_port.c', 'enforce/common/own_directory.c', 'enforce/common/point.c', 'enforce/common/readers.c',
    'enforce/common/server_locations.c', 'enforce/common/worker_pool.c'),
  files(
    'enforce/agent/http/decide.c', 'enforce/agent/http/ext_authz.c', 'enforce/agent/http/ext_authz_message.c', 'enforce/agent/http/http.c',
    'enforce/agent/http/http_answer.c', 'enforce/agent/http/program_events.c'),
  files(
    'enforce/agent/sessions/local.c', 'enforce/agent/sessions/local_ending.c', 'enforce/agent/sessions/local_message.c', 'enforce/agent/sessions/local_processes.c',
    'enforce/agent/sessions/local_records.c', 'enforce/agent/sessions/local_sessions.c', 'enforce/agent/sessions/pam_services.c',
    'enforce/agent/sessions/session_cgroup.c',
    'enforce/agent/sessions/session_terminal.c'),
  implicit_include_directories: false, dependencies: agent_deps)
agent_dep = declare_dependency(link_with: agent_lib, dependencies: agent_deps)

# Standing access, for the provisioner and the proxy. They and the prober wait for libpq alike.
pg_client_dep = declare_dependency(dependencies: [postgres_dep, pq_dep],
  link_with: static_library('lapse-pg-client', files('enforce/db/postgres/pg_receive.c'), implicit_include_directories: false, dependencies: [base_dep, pq_dep]))
standing_deps = [agent_dep, client_dep, jansson_dep, mariadb_dep, pg_client_dep]
standing_lib = static_library('lapse-standing',
  files('enforce/db/scanner/findings.c', 'enforce/db/scanner/postgresql.c', 'enforce/db/scanner/scan.c', 'enforce/db/scanner/scanner.c'),
  features['mariadb'] ? files('enforce/db/scanner/mariadb.c') : [],
  implicit_include_directories: false, dependencies: standing_deps)
standing_dep = declare_dependency(link_with: standing_lib, dependencies: standing_deps)

# The provisioner, a subcommand, too.
provisioner_deps = [agent_dep, client_dep, mariadb_dep, pg_client_dep, standing_dep]
provisioner_lib = static_library('lapse-provisioner',
  files(
  'enforce/db/provisioner/active_grants.c', 'enforce/db/provisioner/config.c', 'enforce/db/provisioner/connect.c', 'enforce/db/provisioner/database.c', 'enforce/db/provisioner/database_end.c', 'enforce/db/provisioner/database_unlisted.c', 'enforce/db/provisioner/exec.c',
  'enforce/db/provisioner/origin.c', 'enforce/db/provisioner/postgresql.c', 'enforce/db/provisioner/provisioner.c', 'enforce/db/provisioner/server.c', 'enforce/db/provisioner/servers.c', 'enforce/db/provisioner/standing.c'),
  features['mariadb'] ? files('enforce/db/provisioner/mariadb.c') : [],
  implicit_include_directories: false, dependencies: provisioner_deps)
provisioner_dep = declare_dependency(link_with: provisioner_lib, dependencies: provisioner_deps)

# The proxy, a subcommand, too.
proxy_deps = [agent_dep, client_dep, jansson_dep, postgres_dep, pq_dep, standing_dep]
proxy_lib = static_library('lapse-proxy', files('enforce/db/proxy/check.c', 'enforce/db/proxy/config.c', 'enforce/db/proxy/leftovers.c', 'enforce/db/proxy/scan.c', 'enforce/db/proxy/open_roles.c', 'enforce/db/proxy/places.c', 'enforce/db/proxy/proxy.c', 'enforce/db/proxy/server.c',
    'enforce/db/proxy/session.c', 'enforce/db/proxy/session_login.c', 'enforce/db/proxy/session_end.c', 'enforce/db/proxy/session_relay.c', 'enforce/db/proxy/session_startup.c', 'enforce/db/proxy/shared_role.c', 'enforce/db/proxy/standing.c', 'enforce/db/proxy/statement_log.c', 'enforce/db/proxy/watchdog.c', 'enforce/db/proxy/watchdog_process.c'),
  implicit_include_directories: false, dependencies: proxy_deps)
proxy_dep = declare_dependency(link_with: proxy_lib, dependencies: proxy_deps)

# Programs that end with their access.
program_dep = declare_dependency(link_with: static_library('lapse-program', files('lib/program/init.c', 'lib/program/keeper.c', 'lib/program/program.c'),
  implicit_include_directories: false, dependencies: client_dep))

# The MCP gateway, a subcommand, too.
mcp_deps = [agent_dep, client_dep, http_client_dep, http_parser_dep, jansson_dep, program_dep]
mcp_lib = static_library('lapse-mcp',
  files('enforce/mcp/access.c', 'enforce/mcp/access_agents.c', 'enforce/mcp/access_cluster.c', 'enforce/mcp/access_list.c', 'enforce/mcp/mapping.c'),
  files('enforce/mcp/call.c', 'enforce/mcp/config.c', 'enforce/mcp/core.c', 'enforce/mcp/from_server.c', 'enforce/mcp/gateway.c', 'enforce/mcp/message.c'),
  files('enforce/mcp/advisory.c', 'enforce/mcp/lines.c', 'enforce/mcp/server_keeper.c', 'enforce/mcp/server_records.c', 'enforce/mcp/stdio_front.c', 'enforce/mcp/stdio_server.c'),
  files('enforce/mcp/http_connection.c', 'enforce/mcp/http_front.c', 'enforce/mcp/http_server.c', 'enforce/mcp/http_text.c'),
  implicit_include_directories: false, dependencies: mcp_deps)
mcp_dep = declare_dependency(link_with: mcp_lib, dependencies: mcp_deps)

# The prober, a subcommand, too.
probe_deps = [agent_dep, client_dep, http1_dep, http_client_dep, mariadb_dep, pg_client_dep, notify_dep]
probe_lib = static_library('lapse-probe',
  files('enforce/probe/config.c', 'enforce/probe/door.c', 'enforce/probe/exec.c', 'enforce/probe/http.c', 'enforce/probe/postgresql.c', 'enforce/probe/probe.c',
    'enforce/probe/round.c', 'enforce/probe/tally.c'),
  features['mariadb'] ? files('enforce/probe/mariadb.c') : [],
  implicit_include_directories: false, dependencies: probe_deps)
probe_dep = declare_dependency(link_with: probe_lib, dependencies: probe_deps)

# The PAM module. It is loaded by programs that have no sanitizer's runtime; its parts are tested with them.
pam_sources = files('enforce/pam/arguments.c', 'enforce/pam/ask.c', 'enforce/pam/orphans.c')
pam_deps = [pam_dep, jansson_dep]
if features['pam']
  pam_lapse = shared_module('pam_lapse', pam_sources, grant_attributes, 'enforce/pam/pam_lapse.c',
    files('../base/bytes.c', '../base/check.c', '../base/result.c', '../base/settings.c', '../base/suggest.c', '../base/text.c', '../proto/grant/grant.c', '../proto/grant/identifiers.c',
      '../proto/grant/network.c', '../proto/grant/reasons.c'),
    name_prefix: '', link_args: '-Wl,-z,defs', # what is missing would only be noticed by whoever can't log in
    gnu_symbol_visibility: 'hidden', implicit_include_directories: false, override_options: 'b_sanitize=none',
    dependencies: pam_deps, install: true, install_dir: get_option('libdir') / 'security')
  install_man('../docs/man/pam_lapse.8')
endif

# What is made of records: verified offline, told as a grant's story, counted. No network.
audit_deps = [text_dep, client_dep, jansson_dep, zlib_dep]
audit_lib = static_library('lapse-audit',
  files(
    'audit/auditor/audit_archive.c', 'audit/auditor/audit_event.c',
    'audit/auditor/audit_file.c', 'audit/auditor/audit_keys.c', 'audit/auditor/audit_match.c',
    'audit/auditor/audit_ocsf.c', 'audit/auditor/audit_statements.c', 'audit/auditor/audit_verify.c'),
  files(
    'audit/reports/audit_evidence.c', 'audit/reports/audit_evidence_barrier.c', 'audit/reports/audit_evidence_document.c',
    'audit/reports/audit_evidence_html.c',
    'audit/reports/unused.c', 'audit/reports/unused_print.c', 'audit/reports/use_gaps.c', 'audit/reports/use_sum.c',
    'audit/reports/audit_evidence_text.c', 'audit/reports/task_story.c', 'audit/reports/task_story_print.c',
    'audit/reports/html_page.c', 'audit/reports/html_plot.c', 'audit/reports/record_range.c', 'audit/reports/report_document.c', 'audit/reports/report_doors.c', 'audit/reports/report_gather.c', 'audit/reports/report_grants.c',
    'audit/reports/report_html.c', 'audit/reports/report_standing.c', 'audit/reports/report_text.c', 'audit/reports/calls.c', 'audit/reports/exposure_trail.c', 'audit/reports/session_end.c', 'audit/reports/undo.c', 'audit/reports/who.c', 'audit/reports/who_print.c'),
  implicit_include_directories: false, dependencies: audit_deps)
audit_dep = declare_dependency(link_with: audit_lib, dependencies: audit_deps)

login_deps = [audit_dep, http_client_dep, http1_dep]
login_dep = declare_dependency(dependencies: login_deps, link_with: static_library('lapse-login',
  files('cli/login/browser.c', 'cli/login/login.c', 'cli/login/login_browser.c', 'cli/login/login_call.c', 'cli/login/login_targets.c'),
  implicit_include_directories: false, dependencies: login_deps))

subdir('cli')
subdir('cli/plan')
subdir('console/pages')
console_page_table = custom_target('console pages',
  input: ['console/embed_pages.py', openapi, console_pages], output: 'console_pages.c',
  depend_files: files('../proto/embed.py'), command: [python, '@INPUT0@', '@OUTPUT@', openapi, console_pages])
console_deps = [agent_dep, audit_dep, http_client_dep, http1_dep, notify_dep, program_dep, login_dep]
console_dep = declare_dependency(dependencies: console_deps, link_with: static_library('lapse-console',
  files('console/calls.c', 'console/company.c', 'console/console.c', 'console/documents.c', 'console/entry.c', 'console/exchange.c',
  'console/feed.c', 'console/http.c', 'console/info.c', 'console/methods.c', 'console/nodes.c', 'console/person.c', 'console/routes.c', 'console/sessions.c', 'console/watches.c'),
  console_page_table,
  implicit_include_directories: false, dependencies: console_deps))

cli_sources = [
  files(
  'cli/access.c', 'cli/after_backup.c', 'cli/cluster.c', 'cli/commands.c', 'cli/completion.c', 'cli/ended_calls.c', 'cli/exit.c', 'cli/exposures.c', 'cli/flags.c', 'cli/help.c', 'cli/id_suffix.c', 'cli/lists.c', 'cli/man.c', 'cli/offers.c',
  'cli/nobody.c', 'cli/outcome.c', 'cli/output.c', 'cli/parse.c', 'cli/policies.c',
  'cli/executable.c', 'cli/executables/point_check.c', 'cli/global_flags.c', 'cli/profile.c', 'cli/run.c'),
  files(
  'cli/commands/cmd_mcp.c', 'cli/commands/cmd_scim.c',
  'cli/commands/cmd_account.c', 'cli/commands/cmd_archive.c', 'cli/commands/cmd_audit.c', 'cli/commands/cmd_backup.c', 'cli/commands/cmd_break_glass.c',
  'cli/commands/cmd_campaign_show.c', 'cli/commands/cmd_change.c', 'cli/commands/cmd_cluster.c', 'cli/commands/cmd_role_terms.c', 'cli/commands/cmd_connect.c', 'cli/commands/cmd_console.c', 'cli/commands/cmd_point.c',
  'cli/commands/cmd_eligibility.c', 'cli/commands/cmd_apply.c', 'cli/changes.c', 'cli/issuers.c',
  'cli/commands/cmd_enforcement.c', 'cli/commands/cmd_evidence.c', 'cli/commands/cmd_exposures.c', 'cli/commands/cmd_issuer.c', 'cli/commands/cmd_lifecycle.c', 'cli/commands/cmd_task.c', 'cli/commands/cmd_local.c', 'cli/commands/cmd_login.c',
  'cli/commands/cmd_lock.c', 'cli/commands/cmd_offboard.c', 'cli/commands/cmd_open.c', 'cli/commands/cmd_policy.c',
  'cli/commands/cmd_policy_check.c', 'cli/commands/cmd_probe.c', 'cli/commands/cmd_profile.c', 'cli/commands/cmd_read.c', 'cli/commands/cmd_report.c',
  'cli/commands/cmd_review.c', 'cli/commands/cmd_run.c', 'cli/commands/cmd_sessions.c', 'cli/commands/cmd_token.c', 'cli/commands/cmd_undo.c', 'cli/commands/cmd_upgrade.c', 'cli/commands/cmd_watch.c', 'cli/commands/cmd_who.c',
  'cli/commands/cmd_why.c'),
  files('cli/checkup.c', 'cli/checkup_nodes.c', 'cli/checkup_ports.c', 'cli/commands/cmd_cluster_check.c'),
  plan_sources, files('cli/passphrase.c', 'cli/commands/cmd_plan.c'),
  files('cli/connect/relay.c', 'cli/connect/relay_connection.c'),
  files('audit/records/audit_export.c', 'audit/records/audit_source.c', 'audit/records/record_search.c', 'audit/records/record_source.c', 'audit/records/review_analysis.c', 'audit/records/signed_records.c',
    'audit/records/use_source.c'),
  files(
  'cli/policy/issuer_yaml.c', 'cli/policy/policy_diff.c', 'cli/policy/policy_test.c', 'cli/policy/policy_yaml.c', 'cli/policy/yaml_put.c', 'cli/policy/yaml_take.c',
  'cli/policy/yaml_tree.c', 'cli/policy/folder.c')]
cli_deps = [audit_dep, client_dep, jansson_dep, login_dep, postgres_dep, program_dep, yaml_dep]
cli_lib = static_library('lapse-cli', cli_sources, implicit_include_directories: false, dependencies: cli_deps)
cli_dep = declare_dependency(link_with: cli_lib, dependencies: cli_deps)

# The commands that have their own executables (cli/executable.h). With --as-needed, each loads only the libraries that it calls.
command_executables = []
foreach name, command_dep : {'agent': agent_dep, 'console': console_dep, 'login': login_dep, 'mcp': mcp_dep, 'probe': probe_dep,
    'provisioner': provisioner_dep, 'proxy': proxy_dep}
  command_executables += executable('lapse-' + name, 'cli/executables' / name + '.c', implicit_include_directories: false,
    dependencies: [cli_dep, command_dep], install: true)
endforeach
# `link_depends` makes the target client/lapse build them, too.
lapse_exe = executable('lapse', 'cli/main.c', 'cli/curl_loader.c', implicit_include_directories: false,
  dependencies: [cli_dep, dependency('dl')], link_depends: command_executables, install: true)

custom_target('manual page', output: 'lapse.1', capture: true, command: [lapse_exe, 'help', '--man'],
  install: true, install_dir: get_option('mandir') / 'man1')
install_man('../docs/man/lapse-agent.5', '../docs/man/lapse-audit.5', '../docs/man/lapse-mcp.5', '../docs/man/lapse-policy.5', '../docs/man/lapse-probe.5', '../docs/man/lapse-provisioner.5', '../docs/man/lapse-proxy.5')
if features['systemd']
  install_data('../dist/lapse-agent.service', '../dist/lapse-archive.service', '../dist/lapse-archive.timer', '../dist/lapse-backup.service', '../dist/lapse-backup.timer', '../dist/lapse-console.service', '../dist/lapse-mcp@.service', '../dist/lapse-mcp-stdio@.service', '../dist/lapse-pam-agent.service', '../dist/lapse-probe.service', '../dist/lapse-provisioner.service', '../dist/lapse-proxy.service', install_dir: 'lib/systemd/system')
endif
install_data('../dist/haproxy/lapse.lua', install_dir: get_option('datadir') / 'lapse/haproxy')
install_data('../dist/nginx/lapse.conf', '../dist/nginx/console.conf', '../dist/haproxy/lapse.cfg', install_dir: get_option('datadir') / 'doc/lapse/examples',
  rename: ['nginx.conf', 'nginx-console.conf', 'haproxy.cfg'])
install_data('../dist/policies/production.yaml', '../dist/policies/production-tests.yaml', '../dist/policies/agents.yaml',
  '../dist/policies/agents-tests.yaml', install_dir: get_option('datadir') / 'doc/lapse/examples/policies')
install_data('../dist/issuers/corp.yaml', '../dist/issuers/ci.yaml', '../dist/issuers/claims.json',
  install_dir: get_option('datadir') / 'doc/lapse/examples/issuers')
install_data('../dist/kubernetes/web.yaml', install_dir: get_option('datadir') / 'doc/lapse/examples/kubernetes')
install_data('../dist/monitoring/prometheus.yml', '../dist/monitoring/lapse-alerts.yml', '../dist/monitoring/lapse-alerts.test.yml',
  '../dist/monitoring/lapse-dashboard.json', install_dir: get_option('datadir') / 'doc/lapse/examples/monitoring')
foreach shell : [['bash', 'lapse.bash', 'bash-completion/completions'], ['zsh', '_lapse', 'zsh/site-functions'],
    ['fish', 'lapse.fish', 'fish/vendor_completions.d']]
  custom_target('completion for ' + shell[0], output: shell[1], capture: true,
    command: [lapse_exe, 'completion', shell[0]],
    install: true, install_dir: get_option('datadir') / shell[2])
endforeach
