# The server that test_echo.py calls with a third-party client.
grpc_echo = executable('grpc-echo',
  'main.c',
  'echo_service.c',
  dependencies: [proto_dep, base_dep])
