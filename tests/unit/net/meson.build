# These tests use real sockets, and generate their certificates at run time.
unit_programs += {
  'net': [files('test_grpc.c', 'test_grpc_hostile.c', 'test_peer_user.c', 'test_pki.c', 'test_proxy_protocol.c', 'test_recovery_key.c', 'test_tcp_stream.c', 'test_tls_watch.c', 'test_connection_limiter.c') + echo_service, proto_dep],
  'tls': [files('test_tls.c', 'test_tls_anchors.c', 'test_tls_renew.c', 'test_tls_stream.c', 'tls_harness.c'), proto_dep],
  'resolver': [files('test_resolver.c', 'tls_harness.c'), proto_dep],
  'login-certificate': [files('test_login_certificate.c', 'tls_harness.c'), proto_dep],
}
