# Tests the benchmark's writers and watchers against a fake system, and the wire formats of its peers.
unit_programs += {'bench': [files(
    'fake_system.c', 'test_bench.c', 'test_bench_links.c', 'test_bench_peers.c', 'test_bench_relay.c',
    'test_bench_stall.c', 'test_bench_verdict.c', 'test_bench_writer_pool.c'), bench_dep]}
