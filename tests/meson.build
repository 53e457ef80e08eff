# The targets that scripts/test builds: `quick` for the suite of that name, and `checked` with sanitizers.
quick = [lapsed, lapse_exe, liblapse]
checked = []
# The integrations add their programs to these tables, which unit/meson.build and fuzz/meson.build build.
unit_programs = {}
fuzz_targets = {}
fuzz_directories = {} # The directory of each target that is not in fuzz/.
stream_pair = files('support/stream_pair.c')
seed_writer = files('fuzz/seeds/seed_writer.c')
# Most tests of real clusters need the optional features of the core. Those of the integrations need all features, because they
# use several integrations together.
has_core_features = features['systemd'] and features['bench']
has_all_features = true
foreach name, is_enabled : features
  has_all_features = has_all_features and is_enabled
endforeach

add_test_setup('isolated', exe_wrapper: find_program('support/isolate.sh'), is_default: true)

directories = ['integrations', 'pauses', 'next', 'sim/system/runtime', 'unit', 'fuzz', 'sim']
directories += has_core_features ? ['e2e', 'repository', 'releases', 'fault', 'ageing'] : []
directories += has_all_features ? ['chaos'] : []
foreach directory : directories
  subdir(directory)
endforeach
alias_target('quick', quick)
alias_target('checked', checked)
test('the core links no integration', python, args: [files('repository/check_core_links.py'), meson.project_build_root()],
  suite: ['quick', 'repository'], timeout: 900, depends: [lapsed, lapse_exe, liblapse])

# Each Python test file is one Meson test, which runs in its own pytest process. Its directory and its markers determine
# its suites. The list is refreshed whenever the build is configured, which scripts/build and scripts/test always do.
programs_of_suite = {'quick': [lapsed, lapse_exe]}
if has_core_features
  e2e_programs += [lapsed, lapse_exe, liblapse, lapse_bench, lapsed_next, lapsed_previous_level, openapi, descriptor_set] + (features['pam'] ? [pam_lapse] : [])
  programs_of_suite += {
    'unit': [json_probe, make_corpus, planted_faults],
    'repository': [machine_pauses],
    'e2e': e2e_programs,
    'integrations': e2e_programs + [hung_disk],
    'enumerations': e2e_programs + [hung_disk],
    'peers': e2e_programs,
    'fault': [lapsed, lapse_exe, guard_probe, hung_disk, no_threads, slewed_clock, request_grants],
    'chaos': [lapsed, lapse_exe],
  }
endif
# Without capturing, the log also has the output of a test that times out.
pytest = ['-u', '-m', 'pytest', '-v', '--capture=no']
foreach line : run_command(python, files('support/discover.py'), check: true).stdout().strip().split('\n')
  fields = line.split(':')
  path = fields[0]
  suites = fields[1].split(',')
  selection = fields[2] == '' ? [] : ['-m', fields[2]]
  is_slow = fields[3] == 'slow'
  priority = is_slow ? 1 : 0
  priority += 'alone' in suites ? 3 : 0 # Such a test runs first, because it would otherwise wait for the longest running test.
  if path.split('/')[0] in ['integrations', 'chaos'] ? has_all_features : has_core_features or suites == ['quick']
    test(path, python, args: [pytest, selection, files(path)], suite: suites,
      timeout: is_slow ? 3600 : 1800, priority: priority, is_parallel: 'alone' not in suites and 'enumerations' not in suites,
      env: ['LAPSE_BUILD=' + meson.project_build_root()], depends: programs_of_suite.get(suites[0], []))
  endif
endforeach
