unit_programs += {'grpc': [files('grpc/test_grpc.c', 'grpc/test_grpc_hostile.c') + echo_service + stream_pair, virtual_time_dep]}
# The following tests use real sockets, and generate their certificates at run time.
unit_programs += {
  'net': [files(
    'pki/test_pki.c',
    'pki/test_recovery_key.c',
    'test_connection_limiter.c',
    'test_peer_user.c',
    'test_proxy_protocol.c',
    'test_tcp_stream.c',
    'tls/test_tls_watch.c',
  ), proto_dep],
  'tls': [files(
    'tls/test_certificate_file.c',
    'tls/test_crl_set.c',
    'tls/test_revocations.c',
    'tls/test_tls.c',
    'tls/test_tls_anchors.c',
    'tls/test_tls_renew.c',
    'tls/test_tls_stream.c',
    'tls_harness.c',
  ),
    proto_dep],
  'http1': [files('test_http1_server.c'), http1_dep],
  'resolver': [files(
    'test_resolver.c',
    'tls_harness.c',
  ), proto_dep],
  'login-certificate': [files(
    'pki/test_login_certificate.c',
    'tls_harness.c',
  ), proto_dep],
}
