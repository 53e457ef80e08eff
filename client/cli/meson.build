# The output of `lapse policy example`, as C strings.
policy_example = configuration_data()
foreach name, file : {'policy': 'production.yaml', 'tests': 'production-tests.yaml'}
  policy_example.set(name, fs.read(meson.project_source_root() / 'dist/policies' / file).replace('\\', '\\\\').replace('"', '\\"').replace('\n', '\\n'))
endforeach
configure_file(input: 'policy_example.h.in', output: 'policy_example.h', configuration: policy_example)

# Argument parsing and exit codes. This is all that the enforcement points need of the command.
arguments_deps = [text_dep, program_dep]
arguments_dep = declare_dependency(dependencies: arguments_deps, link_with: static_library('lapse-arguments',
  files('commands/cmd_mcp.c', 'commands/cmd_point.c', 'commands/cmd_probe.c', 'executable.c', 'exit.c', 'global_flags.c', 'parse.c', 'point_check.c', 'profile.c'),
  implicit_include_directories: false, dependencies: arguments_deps))

login_deps = [audit_dep, http_client_dep, http1_dep]
login_dep = declare_dependency(dependencies: login_deps, link_with: static_library('lapse-login',
  files('login/browser.c', 'login/login.c', 'login/login_browser.c', 'login/login_call.c', 'login/login_targets.c'),
  implicit_include_directories: false, dependencies: login_deps))

subdir('plan')
cli_sources = [
  files(
  'access.c', 'restore_replay.c', 'cluster.c', 'commands.c', 'completion.c', 'ended_calls.c', 'exposures.c', 'flags.c', 'help.c', 'id_suffix.c', 'inactive_grant.c', 'lists.c', 'man.c', 'offers.c',
  'known_name.c', 'outcome.c', 'output.c', 'policies.c', 'policy_change.c',
  'remaining.c', 'run.c', 'side_effects.c', 'supervision.c'),
  files(
  'commands/cmd_scim.c',
  'commands/cmd_account.c', 'commands/cmd_archive.c', 'commands/cmd_audit.c', 'commands/cmd_backup.c', 'commands/cmd_break_glass.c',
  'commands/cmd_campaign_show.c', 'commands/cmd_change.c', 'commands/cmd_cluster.c', 'commands/cmd_cluster_members.c', 'commands/cmd_cluster_principals.c',
  'commands/cmd_role_expiries.c', 'commands/cmd_connect.c', 'commands/cmd_console.c',
  'commands/cmd_eligibility.c', 'commands/cmd_apply.c', 'changes.c', 'issuers.c',
  'commands/cmd_enforcement.c', 'commands/cmd_evidence.c', 'commands/cmd_exposures.c', 'commands/cmd_issuer.c', 'commands/cmd_lifecycle.c', 'commands/cmd_task.c', 'commands/cmd_local.c', 'commands/cmd_login.c',
  'commands/cmd_lock.c', 'commands/cmd_offboard.c', 'commands/cmd_open.c', 'commands/cmd_policy.c',
  'commands/cmd_policy_check.c', 'commands/cmd_profile.c', 'commands/cmd_read.c', 'commands/cmd_report.c',
  'commands/cmd_review.c', 'commands/cmd_run.c', 'commands/cmd_sessions.c', 'commands/cmd_token.c', 'commands/cmd_undo.c', 'commands/cmd_upgrade.c', 'commands/cmd_watch.c', 'commands/cmd_who.c',
  'commands/cmd_why.c'),
  files('cluster_check.c', 'cluster_check_expiry.c', 'cluster_check_nodes.c', 'cluster_check_ports.c', 'cluster_view.c', 'voters.c', 'commands/cmd_cluster_check.c'),
  plan_sources, files('passphrase.c', 'commands/cmd_plan.c'),
  files('connect/relay.c', 'connect/relay_connection.c'),
  files('../audit/records/audit_export.c', '../audit/records/audit_source.c', '../audit/records/record_search.c', '../audit/records/record_source.c', '../audit/records/review_analysis.c', '../audit/records/signed_records.c',
    '../audit/records/use_source.c'),
  files(
  'policy/issuer_yaml.c', 'policy/policy_diff.c', 'policy/policy_losses.c', 'policy/policy_test.c', 'policy/policy_yaml.c', 'policy/yaml_put.c', 'policy/yaml_decode.c',
  'policy/yaml_tree.c', 'policy/folder.c')]
cli_deps = [arguments_dep, audit_dep, client_dep, jansson_dep, login_dep, postgres_dep, program_dep, yaml_dep]
cli_lib = static_library('lapse-cli', cli_sources, implicit_include_directories: false, dependencies: cli_deps)
cli_dep = declare_dependency(link_with: cli_lib, dependencies: cli_deps)
