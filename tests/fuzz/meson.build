# Fuzz targets for all code that parses external input. Each runs on a corpus and its mutations (README.md).
request_examples = custom_target('request examples', input: '../support/request_examples.py', output: 'request_examples.inc',
  command: [python, '-I', '@INPUT@'], capture: true)
fuzz_targets += {
  'command': [store_dep],
  'snapshot': [store_dep],
  'log': [replica_dep, files('../sim/virtual_disk.c')],
  'spiffe': [net_dep],
  'proxy_protocol': [net_dep],
  'policy': [store_dep],
  'peer_bytes': [replica_dep],
  'peer_frame': [replica_dep],
  'lease': [store_dep, lease_frame_sources],
  'messages': [proto_dep],
  'h2_server': [json_dep, files('../e2e/grpc_echo/echo_service.c') + stream_pair],
  'h2_client': [proto_dep, stream_pair],
  'agent': [agent_dep, files('../unit/client/fake_guard.c')],
  'agent_messages': [agent_dep, files('../unit/client/fake_guard.c')],
  'handover': [agent_dep],
  'policy_yaml': [cli_dep],
  'audit_line': [audit_dep],
  'request': [node_dep, request_examples],
  'scim': [node_dep],
  'audit_frame': [node_dep],
  'json': [declare_dependency(dependencies: [node_dep, json_dep])],
  'issuer': [declare_dependency(dependencies: [json_dep, cjose_dep]), files('../../node/identity/login/token.c')],
}
fuzz_slow = ['mcp', 'mcp_gateway', 'mcp_http', 'scim', 'snapshot', 'log', 'peer_frame', 'h2_server', 'h2_client'] # These targets set up a store, a node or a connection.
fuzz_mutations = {'request': '200'} # Each input of this target sends about a hundred requests.
fuzz_driver = get_option('fuzzer') ? [] : files('driver.c')
fuzz_args = get_option('fuzzer') ? ['-fsanitize=fuzzer'] : []
foreach name, what : fuzz_targets
  directory = fuzz_directories.get(name, meson.current_source_dir())
  exe = executable('fuzz-' + name, directory / 'fuzz_@0@.c'.format(name), fuzz_driver, what.length() > 1 ? what[1] : [],
    implicit_include_directories: false, link_args: fuzz_args, dependencies: what[0])
  checked += exe
  if not get_option('fuzzer')
    test('fuzz ' + name, exe, suite: 'fuzz', timeout: 600,
      args: [directory / 'corpus' / name, fuzz_mutations.get(name, name in fuzz_slow ? '10000' : '50000')])
  endif
endforeach

# Regenerates the seed corpus: make-corpus tests/fuzz/corpus.
make_corpus = executable('make-corpus',
  'seeds/make_corpus.c',
  'seeds/make_corpus_agent.c',
  'seeds/make_corpus_scim.c',
  'seeds/make_corpus_events.c',
  'seeds/make_corpus_h2.c',
  'seeds/make_corpus_handover.c',
  'seeds/make_corpus_issuer.c',
  'seeds/make_corpus_lease.c',
  'seeds/make_corpus_messages.c',
  'seeds/make_corpus_peers.c',
  'seeds/make_corpus_policy.c',
  'seeds/make_corpus_store.c',
  seed_writer, stream_pair, lease_frame_sources, files(
    '../e2e/grpc_echo/echo_service.c',
    '../sim/virtual_disk.c',
    '../unit/store/governed_fixture.c',
    '../unit/raft/log/log_fixture.c',
    '../unit/store/store_fixture.c',
  ),
  implicit_include_directories: false, build_by_default: false, dependencies: [json_dep, replica_dep])
alias_target('make-corpus', make_corpus)

# tests/unit/proto/test_schemas.py decodes the same seeds with generated code.
checked += make_corpus
