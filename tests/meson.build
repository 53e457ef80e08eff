# The targets that scripts/test builds: `quick` for the suite of that name, and `checked` with sanitizers.
quick = [lapsed, lapse_exe]
checked = []
# The integrations add their programs to these tables, which unit/meson.build and fuzz/meson.build build.
unit_programs = {}
fuzz_targets = {}
fuzz_directories = {} # The directory of each target that is not in fuzz/.
seed_writer = files('fuzz/seeds/seed_writer.c')
has_all_features = true
foreach name, is_enabled : features
  has_all_features = has_all_features and is_enabled
endforeach

foreach directory : ['integrations', 'pauses', 'next', 'unit', 'fuzz', 'sim'] + (has_all_features ? ['e2e', 'house', 'releases', 'fault', 'chaos'] : [])
  subdir(directory)
endforeach
alias_target('quick', quick)
alias_target('checked', checked)

# Each Python test file is one Meson test, which runs in its own pytest process. Its directory and its markers determine
# its suites. The list is refreshed whenever the build is configured, which scripts/build and scripts/test always do.
programs_of_suite = {'quick': [lapsed, lapse_exe]}
if has_all_features
  e2e_programs += [lapsed, lapse_exe, liblapse, pam_lapse, lapse_bench, lapsed_next, openapi, descriptor_set]
  programs_of_suite += {
    'unit': [json_probe, make_corpus, planted_faults],
    'house': [machine_pauses],
    'e2e': e2e_programs,
    'peers': e2e_programs,
    'fault': [lapsed, lapse_exe, guard_probe, hung_disk],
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
  if has_all_features or suites == ['quick']
    test(path, python, args: [pytest, selection, files(path)], suite: suites,
      timeout: is_slow ? 3600 : 1800, priority: is_slow ? 1 : 0,
      env: ['LAPSE_BUILD=' + meson.project_build_root()], depends: programs_of_suite.get(suites[0], []))
  endif
endforeach
