# The directories mirror the source tree. Each declares its Criterion programs in unit_programs:
# name -> [sources, dependencies, optional C arguments].
# A test that replaces a part of the product needs a program of its own. The suite "unit" runs them with sanitizers, and "quick" without.
# Each file test_*.c is one Meson test, so that the files of a program run in parallel.
#
# LAPSE_FEW shortens long random runs, which sanitizers make ten times slower. scripts/test also sets it for the suite "quick".
unit_env = ['SOURCE_ROOT=' + meson.project_source_root()] + (get_option('b_sanitize') == 'none' ? [] : ['LAPSE_FEW=1'])
unit_dep = declare_dependency(dependencies: criterion_dep,
  link_whole: static_library('unit',
  'unit.c',
  'no_certificates.c',
  'net/reserved_port.c',
  dependencies: criterion_dep),
  link_args: '-Wl,--export-dynamic-symbol=mbedtls_x509_crt_parse_file')
# With this dependency, all tests of a program run on virtual time.
virtual_time_wraps = custom_target('virtual time wraps', input: [list_wraps, 'virtual_time.c'], output: 'wraps.rsp',
  command: [python, '@INPUT0@', '@OUTPUT@', '@INPUT1@'])
virtual_time_dep = declare_dependency(sources: ['virtual_time.c', virtual_time_wraps], link_args: '@' + virtual_time_wraps.full_path(),
  dependencies: runtime_dep)
virtual_disk = files('../sim/virtual_disk.c')
break_leases_dep = declare_dependency(sources: files('../sim/break_leases.c'),
  link_args: ['-Wl,--wrap=lease_leader_begin', '-Wl,--wrap=lease_leader_receive', '-Wl,--wrap=lease_leader_flush',
    '-Wl,--wrap=lease_table_report'])
echo_service = files('../e2e/grpc_echo/echo_service.c')

foreach directory : ['base', 'net', 'proto', 'store', 'raft', 'node', 'client'] + (features['bench'] ? ['bench'] : [])
  subdir(directory)
endforeach
# These files take the longest, so they start first. Their order mixes files that wait for timers with files that use the CPU.
priorities = {}
foreach file : ['link_budget', 'audit', 'audit_hostile', 'audit_damage', 'barriers', 'audit_query', 'store_growth', 'exposure_windows',
  'point', 'bulk_revocations', 'audit_power_loss', 'restore_equivalence', 'audit_heads', 'lease_races', 'guard_threads']
  priorities += {'test_' + file: 100 - priorities.keys().length()}
endforeach
foreach name, what : unit_programs
  program = executable('test-' + name, what[0], dependencies: [what[1], unit_dep], c_args: what.get(2, []),
      # Tests compile faster without optimization. The core-* programs include product sources, for which gcc gives false warnings at -O0.
      override_options: 'optimization=@0@'.format(name.startswith('core-') ? 1 : 0))
  is_quick = name not in features # A program that is named after an optional feature requires it.
  foreach source : what[0]
    if fs.name(source).startswith('test_')
      path = fs.parent(source) / fs.name(source)
      test(path.split('tests/')[1], program, args: '--file=' + path, suite: is_quick ? ['unit', 'quick'] : 'unit', timeout: 3600, env: unit_env,
        priority: priorities.get(fs.stem(source), 0))
    endif
  endforeach
  quick += is_quick ? program : []
  checked += program
endforeach

planted_faults = executable('planted-faults', 'runner/planted_faults.c', dependencies: [unit_dep, threads_dep], override_options: 'optimization=0')
checked += planted_faults
