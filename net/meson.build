# Streams, mutual TLS, HTTP/2 and gRPC framing. This library does not depend on grants.
net_deps = [base_dep, uv_dep, ssl_dep, nghttp2_dep]
net_lib = static_library('lapse-net',
  files(
    'endpoint_list.c',
    'host_port.c',
    'listen.c',
    'peer_network.c',
    'peer_user.c',
    'proxy_protocol.c',
    'resolver.c',
    'round_trip.c',
    'tcp_socket.c',
    'tcp_stream.c',
    'connection_limiter.c',
    'tls/certificate.c',
    'tls/certificate_file.c',
    'tls/crl_set.c',
    'tls/kept_crls.c',
    'tls/login_uri.c',
    'tls/pem_file.c',
    'tls/revocations.c',
    'tls/revocations_log.c',
    'tls/spiffe.c',
    'tls/tls_adopt.c',
    'tls/tls_bio.c',
    'tls/tls_connect.c',
    'tls/tls_error.c',
    'tls/tls_handshakes.c',
    'tls/tls_identity.c',
    'tls/tls_listen.c',
    'tls/tls_loop.c',
    'tls/tls_socket.c',
    'tls/tls_stream.c',
    'tls/tls_pending.c',
    'tls/tls_time.c',
    'tls/tls_verify.c',
    'tls/tls_watch.c',
    'pki/login_certificate.c',
    'pki/pki.c',
    'pki/pki_authority.c',
    'pki/pki_certificate.c',
    'pki/pki_file.c',
    'pki/pki_revoke.c',
    'pki/recovery_key.c',
    'http2/h2.c',
    'http2/h2_budget.c',
    'http2/h2_header_filter.c',
    'grpc/grpc_call.c',
    'grpc/grpc_client.c',
    'grpc/grpc_detail.c',
    'grpc/grpc_http.c',
    'grpc/grpc_inbox.c',
    'grpc/grpc_outbox.c',
    'grpc/grpc_request.c',
    'grpc/grpc_server.c',
    'grpc/grpc_trace.c',
    'grpc/grpc_wire.c',
  ),
  implicit_include_directories: false, dependencies: net_deps)
net_dep = declare_dependency(link_with: net_lib, dependencies: net_deps)
# A separate library, so that liblapse does not depend on libcurl.
http_client_lib = static_library('lapse-http-client', 'http_client.c',
  c_args: ['-DLAPSE_VERSION="@0@"'.format(meson.project_version())], implicit_include_directories: false, dependencies: [net_dep, curl_dep])
http_client_dep = declare_dependency(link_with: http_client_lib, dependencies: [net_dep, curl_dep])
# A separate library, so that liblapse does not depend on libmicrohttpd.
http1_lib = static_library('lapse-http1',
  'http1/http1_server.c',
  'http1/proxy_acceptor.c',
  implicit_include_directories: false, dependencies: [net_dep, mhd_dep])
http1_dep = declare_dependency(link_with: http1_lib, dependencies: [net_dep, mhd_dep])
# A separate library, because only HTTPS servers need GnuTLS.
https_lib = static_library('lapse-https', 'http1/https_server.c', implicit_include_directories: false, dependencies: [http1_dep, gnutls_dep])
https_dep = declare_dependency(link_with: https_lib, dependencies: [http1_dep, gnutls_dep])
