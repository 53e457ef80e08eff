# The benchmark's writers and watchers, on a system that lives in the test; and what its peers say and are told, byte by byte.
unit_programs += {'bench': [files(
    'fake_system.c', 'test_bench.c', 'test_bench_links.c', 'test_bench_peers.c', 'test_bench_standstill.c', 'test_bench_writer_pool.c'), bench_dep]}
