# Measures the size of grants in memory and in a snapshot.
store_bench = executable('store-bench', 'micro/store_bench.c', dependencies: store_dep)
# Measures the stores and leases of three nodes with the maximum number of simulated enforcement points.
many_points_bench = executable('many-points-bench', 'micro/many_points_bench.c', dependencies: node_dep)

# The end-to-end benchmark: real nodes, real clients, Lapse and its peers (lapse-bench --help).
bench_deps = [audit_dep, client_dep, cc.find_library('m'), jansson_dep, uv_dep, ssl_dep, nghttp2_dep, threads_dep]
harness_sources = files(
  'harness/disk_probe.c',
  'harness/grpc_frames.c',
  'harness/grpc_link.c',
  'harness/loop.c',
  'harness/pacer.c',
  'harness/process.c',
  'harness/progress.c',
  'harness/socket.c',
  'harness/stall.c',
  'harness/system.c',
  'harness/watcher_times.c',
  'harness/writer_pool.c',
)
report_sources = files(
  'report/comparison.c',
  'report/page.c',
  'report/page_plot.c',
  'report/report.c',
  'report/report_json.c',
  'report/report_machine.c',
  'report/report_table.c',
  'report/result.c',
  'report/svg.c',
  'report/timeline_plot.c',
)
lapse_sources = files(
  'lapse/backlog.c',
  'lapse/cluster.c',
  'lapse/cluster_items.c',
  'lapse/cluster_metrics.c',
  'lapse/cluster_nodes.c',
  'lapse/cluster_setup.c',
  'lapse/cluster_watchers.c',
  'lapse/cluster_writer.c',
  'lapse/credentials.c',
  'lapse/fleet.c',
  'lapse/monitor.c',
  'lapse/parts.c',
  'lapse/leftover_points.c',
  'lapse/points.c',
  'lapse/points_host.c',
  'lapse/sidecar.c',
  'lapse/slow_disk.c',
  'lapse/subscriber.c',
)
scenario_sources = files(
  'scenarios/expiry.c',
  'scenarios/floor.c',
  'scenarios/floor_fanout.c',
  'scenarios/memory.c',
  'scenarios/points.c',
  'scenarios/propagation.c',
  'scenarios/revocation.c',
  'scenarios/scenario.c',
  'scenarios/setup.c',
  'scenarios/steady.c',
  'scenarios/throughput.c',
)
profile_sources = files(
  'profiles/commands.c',
  'profiles/faults.c',
  'profiles/incidents.c',
  'profiles/row.c',
  'profiles/verdict.c',
  'profiles/workload_lapse.c',
  'profiles/workload_peer.c',
)

peer_sources = files(
  'peers/etcd/etcd.c',
  'peers/etcd/etcd_clients.c',
  'peers/etcd/etcd_messages.c',
  'peers/nats.c',
  'peers/nats_link.c',
  'peers/peer.c',
  'peers/peer_query.c',
  'peers/peer_fleet.c',
  'peers/peer_link.c',
  'peers/peer_link_watchers.c',
  'peers/peer_link_writer.c',
  'peers/peer_pending.c',
)

bench_lib = static_library('lapse-bench',
  'systems.c',
  'relay/relay.c',
  harness_sources, report_sources, lapse_sources,
  peer_sources, scenario_sources, profile_sources, dependencies: bench_deps)
bench_dep = declare_dependency(link_with: bench_lib, dependencies: bench_deps)
lapse_bench = executable('lapse-bench', 'lapse_bench.c', dependencies: [bench_dep, jemalloc_dep], install: true)
install_man('../docs/man/lapse-bench.1')
