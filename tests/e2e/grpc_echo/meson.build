# Tests Lapse's gRPC server with a third-party client. Exits with 77 (skipped) if Python's grpcio is not installed.
grpc_echo = executable('grpc-echo', 'main.c', 'echo_service.c', dependencies: [proto_dep, base_dep])
test('grpc interop', find_program('/usr/bin/python3', 'python3'), suite: 'e2e', timeout: 300,
  args: [files('test_echo.py'), grpc_echo, meson.project_source_root() / 'proto'])
