"""The client's side of Envoy's ext_authz protocol."""

import sys

from tests.support.harness import run_protoc

CLIENT_HEADERS = {"x-real-ip": "192.0.2.1", "x-client-connection": "192.0.2.1 4711 192.0.2.2 443 HTTP/2"}
CHECK_PROTO = """
syntax = "proto3";
package envoy.service.auth.v3;
message SocketAddress { string address = 2; uint32 port_value = 3; }
message Address { SocketAddress socket_address = 1; }
message Peer { Address address = 1; string service = 2; string principal = 4; string certificate = 5; }
message HttpRequest { string id = 1; string method = 2; map<string, string> headers = 3; string path = 4;
  string host = 5; int64 size = 9; string protocol = 10; }
message Request { HttpRequest http = 2; }
message AttributeContext { Peer source = 1; Peer destination = 2; Request request = 4;
  map<string, string> context_extensions = 10; }
message CheckRequest { AttributeContext attributes = 1; }
message HeaderValue { string key = 1; string value = 2; }
message HeaderValueOption { HeaderValue header = 1; int32 append_action = 3; }
message HttpStatus { int32 code = 1; }
message DeniedHttpResponse { HttpStatus status = 1; repeated HeaderValueOption headers = 2; string body = 3; }
message OkHttpResponse { repeated HeaderValueOption headers = 2; repeated string headers_to_remove = 5; }
message RpcStatus { int32 code = 1; string message = 2; }
message CheckResponse { RpcStatus status = 1; oneof http_response { DeniedHttpResponse denied_response = 2;
  OkHttpResponse ok_response = 3; } }
service Authorization { rpc Check(CheckRequest) returns (CheckResponse); }
"""


def load_stubs(directory):
    """Generates stubs from Envoy's published field numbers below `directory`. Returns the messages and the services."""
    stubs = directory / "envoy"
    if not stubs.exists():
        stubs.mkdir()
        (stubs / "external_auth_check.proto").write_text(CHECK_PROTO)
        run_protoc(stubs, stubs, "external_auth_check.proto")
        sys.path.insert(0, str(stubs))
    import external_auth_check_pb2 as messages
    import external_auth_check_pb2_grpc as services

    return messages, services
