unit_programs += {'base': [files(
  'test_base.c',
  'test_base64.c',
  'test_hash_table.c',
  'test_histogram.c',
  'test_pause.c',
  'test_priority_queue.c',
  'test_replace_file.c',
  'test_slew.c',
  'test_split.c',
  'test_untrusted_text.c',
  'test_worker_pool.c',
) + stream_pair, net_dep]}
# This program replaces the clock.
unit_programs += {'turns': [files('test_turns.c'), base_dep]}
# This program replaces the kernel's clocks.
unit_programs += {'clock': [files('test_clock_threads.c'),
  [base_dep, threads_dep, declare_dependency(link_args: ['-Wl,--wrap=clock_gettime', '-Wl,--wrap=prctl'])]]}
