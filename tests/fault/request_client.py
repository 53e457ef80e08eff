"""A synchronous client that sends unvalidated requests over gRPC or JSON. It raises OSError if it loses its connection,
and never retries."""

import contextlib
import functools
import json
import socket
import struct
import tempfile
import time
import urllib.parse

import h2.config
import h2.connection
import h2.events
from google.protobuf import descriptor_pb2, message_factory

from tests.fault.hostile import context
from tests.fault.request_variants import encode_json, encode_protobuf
from tests.support.harness import ROOT, WAIT_TIMEOUT_S, grpc, run

CODES = {code.value[0]: code.name for code in grpc.StatusCode}
MESSAGES = message_factory.MessageFactory()
RESET_INTERVAL_S = 0.011  # A node closes a connection that resets more than 100 streams per second.


@functools.cache
def list_methods():
    """Returns the descriptors of all RPCs in proto/, by names such as "Grants/Get" or "grpc.health.v1.Health/Check"."""
    with tempfile.NamedTemporaryFile() as output:
        run("protoc", "-I", ROOT / "proto", "-o", output.name, *(ROOT / "proto").rglob("*.proto"))
        files = descriptor_pb2.FileDescriptorSet.FromString(output.read()).file
    for file in files:
        MESSAGES.pool.Add(file)
    return {
        f"{service.full_name}/{method.name}".removeprefix("lapse.v1."): method
        for file in files
        for service in MESSAGES.pool.FindFileByName(file.name).services_by_name.values()
        for method in service.methods
    }


class Connection:
    def __init__(self, cluster, user):
        tcp = socket.create_connection(("127.0.0.1", cluster.nodes[0].client_port), WAIT_TIMEOUT_S)
        tcp.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.tls = context(cluster, user).wrap_socket(tcp)
        checks = (f"{verb}_{way}bound_headers" for verb in ("validate", "normalize") for way in ("in", "out"))
        self.http = h2.connection.H2Connection(h2.config.H2Configuration(**dict.fromkeys(checks, False)))
        self.http.initiate_connection()
        self.next_reset_s = 0

    def exchange(self):
        """Sends the queued frames, and waits for events."""
        self.tls.sendall(self.http.data_to_send())
        if not (data := self.tls.recv(65536)):
            raise ConnectionError("the node closed the connection")
        return self.http.receive_data(data)


class Call:
    """One call. While it waits, it discards the responses to the connection's other calls."""

    def __init__(self, connection, method, is_json, timeout_ms):
        self.connection, self.http, self.is_json = connection, connection.http, is_json
        self.method, self.id = list_methods()[method], connection.http.get_next_available_stream_id()
        self.headers, self.body, self.is_finished = {}, b"", False
        path = f"/{self.method.containing_service.full_name}/{self.method.name}"
        headers = {":method": "POST", ":scheme": "https", ":path": path, ":authority": "localhost"}
        if is_json:
            headers |= {"content-type": "application/json", "connect-timeout-ms": str(timeout_ms)}
        else:
            headers |= {"content-type": "application/grpc", "te": "trailers", "grpc-timeout": f"{timeout_ms}m"}
        self.http.send_headers(self.id, headers.items())

    def poll(self):
        for event in self.connection.exchange():
            if isinstance(event, h2.events.ConnectionTerminated):
                raise ConnectionError(f"the node sent {event}")
            if isinstance(event, h2.events.DataReceived):
                self.http.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
            if getattr(event, "stream_id", None) == self.id:
                self.headers.update(getattr(event, "headers", ()))
                self.body += getattr(event, "data", b"")
                self.is_finished |= isinstance(event, (h2.events.StreamEnded, h2.events.StreamReset))

    def send(self, message, is_last, is_padded=False):
        if self.is_json:
            data = encode_json(message)
        else:
            data = encode_protobuf(self.method.input_type, message, is_padded)
            data = struct.pack(">BI", 0, len(data)) + data
        while data and not self.is_finished:
            if size := min(self.http.local_flow_control_window(self.id), self.http.max_outbound_frame_size):
                self.http.send_data(self.id, data[:size], end_stream=is_last and len(data) <= size)
                data = data[size:]
            else:
                self.poll()

    def receive(self):
        """Returns the next gRPC response, or None at the end of the call."""
        while len(self.body) < (end := 5 + int.from_bytes(self.body[1:5], "big")):
            if self.is_finished:
                return None
            self.poll()
        data, self.body = self.body[5:end], self.body[end:]
        return MESSAGES.GetPrototype(self.method.output_type).FromString(data)

    def cancel(self):
        time.sleep(max(0, self.connection.next_reset_s - time.monotonic()))
        self.connection.next_reset_s = time.monotonic() + RESET_INTERVAL_S
        with contextlib.suppress(h2.exceptions.StreamClosedError):
            self.http.reset_stream(self.id)
        self.connection.tls.sendall(self.http.data_to_send())

    def finish(self):
        """Waits for the end of the call, and returns the name of its status and the error message."""
        while not self.is_finished:
            self.poll()
        if self.is_json:
            return parse_json_status(int(self.headers[b":status"]), self.body)
        message = urllib.parse.unquote(self.headers.get(b"grpc-message", b""))
        return CODES.get(int(self.headers.get(b"grpc-status", -1))), message


def parse_json_status(status, body):
    if status == 200:
        return "OK", ""
    error = json.loads(body)
    return error["code"].upper(), error.get("message", "")
