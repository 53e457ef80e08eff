# Tests the benchmark's writers and watchers against a fake system, and the wire formats of its peers.
unit_programs += {'bench': [files(
  'harness/fake_system.c',
  'harness/test_stall.c',
  'harness/test_writer_pool.c',
  'lapse/test_backlog.c',
  'peers/test_links.c',
  'peers/test_peers.c',
  'profiles/test_incidents.c',
  'profiles/test_verdict.c',
  'relay/test_relay.c',
  'test_bench.c',
), bench_dep]}
