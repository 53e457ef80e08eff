"""Records the traffic of real programs at a TLS-terminating relay, and replays it against a node.

A recording is a list of JSON objects in the order in which the relay saw them. Messages are stored as they were sent,
in base64."""

import base64
import contextlib
import select
import socket
import ssl
import threading

import h2.connection
import h2.events
import hpack
import hyperframe.frame

from tests.support.harness import WAIT_TIMEOUT_S, eventually

PEER_ALPN = "lapse-peer/1"
HTTP2_PREFACE_BYTES, HTTP2_HEADER_BYTES = 24, 9
X509_V_FLAG_NO_CHECK_TIME = 0x200000


def encode(data):
    return base64.b64encode(data).decode()


def decode(text):
    return base64.b64decode(text)


def create_context(pki, name, alpn, protocol):
    """Returns a context for mutual TLS as `name`. It ignores validity periods, because the certificates are issued
    under a simulated clock."""
    certificate, key, ca = pki.files(name)
    context = ssl.SSLContext(protocol)
    context.check_hostname, context.verify_mode = False, ssl.CERT_REQUIRED
    context.verify_flags |= X509_V_FLAG_NO_CHECK_TIME
    context.load_cert_chain(certificate, key)
    context.load_verify_locations(ca)
    context.set_alpn_protocols([alpn])
    return context


def connect(pki, name, alpn, address):
    return create_context(pki, name, alpn, ssl.PROTOCOL_TLS_CLIENT).wrap_socket(
        socket.create_connection(address, WAIT_TIMEOUT_S)
    )


def split_frames(buffer, header_bytes):
    """Removes the complete frames from a bytearray, and yields their payloads. A frame's header ends with the length in
    four big-endian bytes."""
    while len(buffer) >= header_bytes and len(buffer) >= (
        end := header_bytes + int.from_bytes(buffer[header_bytes - 4 : header_bytes], "big")
    ):
        payload = bytes(buffer[header_bytes:end])
        del buffer[:end]
        yield payload


class Listener:
    """Accepts TLS connections as `name`, and calls `serve(connection)` in a thread for each. If the address is in use,
    it waits for it."""

    def __init__(self, pki, name, alpn, address, serve):
        def bind():
            with contextlib.suppress(OSError):
                return socket.create_server(address)

        self.context, self.serve = create_context(pki, name, alpn, ssl.PROTOCOL_TLS_SERVER), serve
        self.socket = eventually(f"{address} is free", bind)
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.handle, args=[self.socket.accept()[0]], daemon=True).start()

    def handle(self, plain):
        with contextlib.suppress(OSError), self.context.wrap_socket(plain, server_side=True) as connection:
            self.serve(connection)

    def close(self):
        self.socket.shutdown(socket.SHUT_RDWR)
        self.socket.close()


# --- Recording --------------------------------------------------------------------------------------------------------


class Relay(Listener):
    """Accepts connections as the node `name`, and forwards each to `target` with its caller's certificate.

    `chunks` receives (connection number, caller, True if the caller sent the bytes, bytes)."""

    def __init__(self, pki, name, alpn, address, target):
        self.pki, self.alpn, self.target, self.chunks = pki, alpn, target, []
        super().__init__(pki, name, alpn, address, self.forward)

    def forward(self, caller):
        path = dict(caller.getpeercert()["subjectAltName"])["URI"].split("/")
        name, key = "node" * (path[-2] == "node") + path[-1], object()
        with connect(self.pki, name, self.alpn, self.target) as node:
            while True:
                for source in select.select([caller, node], [], [])[0]:
                    data = source.recv(1 << 16)  # This returns a whole TLS record, so no data stays buffered.
                    if not data:
                        return
                    self.chunks.append((key, name, source is caller, data))
                    (node if source is caller else caller).sendall(data)


def record_frames(chunks):
    """Returns the frames that the caller sent on the first peer link of a Relay. The first frame is the Hello."""
    sent = bytearray(b"".join(data for key, _, is_request, data in chunks if key is chunks[0][0] and is_request))
    return [encode(frame) for frame in split_frames(sent, 4)]


def parse_http2(chunks):
    """Yields (connection, caller, is_request, frame, decoded headers or None) for each HEADERS and DATA frame."""
    directions = {}
    for key, name, is_request, data in chunks:
        if (key, is_request) not in directions:
            directions[key, is_request] = bytearray(), hpack.Decoder()
            data = data[HTTP2_PREFACE_BYTES * is_request :]
        buffer, decoder = directions[key, is_request]
        buffer += data
        while len(buffer) >= HTTP2_HEADER_BYTES:
            frame, length = hyperframe.frame.Frame.parse_frame_header(memoryview(bytes(buffer[:HTTP2_HEADER_BYTES])))
            if len(buffer) < HTTP2_HEADER_BYTES + length:
                break
            frame.parse_body(memoryview(bytes(buffer[HTTP2_HEADER_BYTES : HTTP2_HEADER_BYTES + length])))
            del buffer[: HTTP2_HEADER_BYTES + length]
            if isinstance(frame, hyperframe.frame.HeadersFrame):
                yield key, name, is_request, frame, decoder.decode(frame.data)
            elif isinstance(frame, hyperframe.frame.DataFrame):
                yield key, name, is_request, frame, None


def record_calls(chunks):
    """Returns the steps of all gRPC calls of a Relay. Each step has the number of its `call` and one of these keys:

    - `headers` starts the call as `caller`.
    - `send` is a request message, and `end` closes the request stream.
    - `expect` is a response message, and `status` is the call's gRPC status code."""
    steps, calls, buffers = [], {}, {}
    for key, name, is_request, frame, headers in parse_http2(chunks):
        call = calls.setdefault((key, frame.stream_id), len(calls))
        if headers is None:
            buffer = buffers.setdefault((call, is_request), bytearray())
            buffer += frame.data
            steps += [
                {"call": call, "send" if is_request else "expect": encode(message)}
                for message in split_frames(buffer, 5)
            ]
        elif is_request:
            steps.append({"call": call, "caller": name, "headers": headers})
        elif "grpc-status" in dict(headers):
            steps.append({"call": call, "status": dict(headers)["grpc-status"]})
        if is_request and "END_STREAM" in frame.flags:
            steps.append({"call": call, "end": True})
    return steps


# --- Replay -----------------------------------------------------------------------------------------------------------


class Call:
    """One gRPC call on its own connection, with raw messages. `trailers` is None until the node has completed the
    call."""

    def __init__(self, pki, caller, address, headers):
        self.socket, self.http = connect(pki, caller, "h2", address), h2.connection.H2Connection()
        self.path, self.buffer, self.trailers = dict(headers)[":path"], bytearray(), None
        self.http.initiate_connection()
        # The recorded timeout may be too short for a busy machine.
        self.http.send_headers(
            1, [(name, f"{WAIT_TIMEOUT_S}S" if name == "grpc-timeout" else value) for name, value in headers]
        )
        self.flush()

    def flush(self):
        self.socket.sendall(self.http.data_to_send())

    def send(self, message):
        self.http.send_data(1, b"\0" + len(message).to_bytes(4, "big") + message)
        self.flush()

    def end(self):
        self.http.end_stream(1)
        self.flush()

    def receive(self):
        """Returns the next response message, or None if the call has completed."""
        while (message := next(split_frames(self.buffer, 5), None)) is None and self.trailers is None:
            data = self.socket.recv(1 << 16)
            assert data, f"{self.path}: the node closed the connection"
            for event in self.http.receive_data(data):
                if isinstance(event, h2.events.DataReceived):
                    self.buffer += event.data
                    self.http.acknowledge_received_data(event.flow_controlled_length, 1)
                elif b"grpc-status" in dict(getattr(event, "headers", ())):
                    self.trailers = {name.decode(): value.decode() for name, value in event.headers}
            self.flush()
        return message


class RecordedLeader(Listener):
    """Acts as node 1 on both links with node 2. `received` lists the frames that node 2 sends after its Hello."""

    def __init__(self, pki, address, hello):
        self.hello, self.received = hello, []
        super().__init__(pki, "node1", PEER_ALPN, address, self.read_link)

    @staticmethod
    def send(link, frame):
        link.sendall(len(frame).to_bytes(4, "big") + frame)

    def read_link(self, link):
        buffer, has_hello = bytearray(), False
        while data := link.recv(1 << 16):
            buffer += data
            for frame in split_frames(buffer, 4):
                if has_hello:
                    self.received.append(frame)
                else:
                    self.send(link, self.hello)
                has_hello = True
