# The internal library that the command, the benchmark and the tests link with.
client_lib = static_library('lapse-client',
  files(
    'api.c',
    'audit_api.c',
    'call.c',
    'client.c',
    'client_exit.c',
    'client_thread.c',
    'codec.c',
    'copy_queue.c',
    'link.c',
    'link_hedge.c',
    'link_members.c',
    'link_near.c',
    'link_standby.c',
    'membership.c',
    'watch.c',
    'guard/ending_times.c',
    'guard/lifecycle/guard.c',
    'guard/lifecycle/guard_handover.c',
    'guard/publish/guard_missed_locks.c',
    'guard/publish/guard_publish.c',
    'guard/sessions/guard_api.c',
    'guard/sessions/guard_exposures.c',
    'guard/sessions/guard_records.c',
    'guard/sessions/guard_reports.c',
    'guard/sessions/guard_retainers.c',
    'guard/sessions/guard_session_groups.c',
    'guard/sessions/guard_session_index.c',
    'guard/sessions/guard_sessions.c',
    'guard/sessions/guard_shared.c',
    'guard/sessions/guard_shares.c',
    'guard/sessions/guard_uses.c',
    'guard/stream/guard_batches.c',
    'guard/stream/guard_denials.c',
    'guard/stream/guard_failover.c',
    'guard/stream/guard_hedge.c',
    'guard/stream/guard_history.c',
    'guard/stream/guard_loop.c',
    'guard/stream/guard_second_stream.c',
    'guard/stream/guard_send.c',
    'guard/stream/guard_stream.c',
    'guard/view/guard_cache.c',
    'guard/view/guard_check.c',
    'guard/view/guard_find.c',
    'guard/view/guard_locks.c',
    'guard/view/guard_reaper.c',
    'guard/view/guard_refusals.c',
    'guard/view/guard_state.c',
    'guard/view/guard_tally.c',
  ),
  client_rpc[2],
  c_args: ['-DLAPSE_VERSION="@0@"'.format(meson.project_version())],
  implicit_include_directories: false, # Keeps link.h in this directory from shadowing libc's <link.h>.
  dependencies: client_deps)
client_dep = declare_dependency(link_with: client_lib, dependencies: client_deps)

# Parsing and formatting of values and tables, and the lines of an audit export.
text_lib = static_library('lapse-text',
  files(
    'text/audit_line.c',
    'text/audit_record.c',
    'text/message_json.c',
    'text/output_table.c',
    'text/value.c',
  ),
  implicit_include_directories: false, dependencies: [client_dep, json_dep, utf8proc_dep])
text_dep = declare_dependency(link_with: text_lib, dependencies: [client_dep, json_dep, utf8proc_dep])

# Supervision of programs that must be terminated when their access ends.
program_dep = declare_dependency(link_with: static_library('lapse-program', files(
  'program/init.c',
  'program/supervisor.c',
  'program/program.c',
),
  implicit_include_directories: false, dependencies: client_dep))

# The startup and framing of PostgreSQL's protocol, which `lapse connect` relays.
postgres_dep = declare_dependency(dependencies: base_dep, link_with: static_library('lapse-postgres', files('postgres/pg_message.c'),
  implicit_include_directories: false, dependencies: base_dep))
