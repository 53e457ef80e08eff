"""The clients and the application, which are the two ends of every stream and provide all of the oracle's evidence.

The kind of a request determines its data:

    short     a complete response
    download  an endless response
    unread    an endless response that the client does not read, so that data waits in the proxy
    upload    an endless request body

A stream consists of records "<TIME>", each with the time of its creation."""

import asyncio
import contextlib
import re
import select
import socket
import struct
import threading
import time

import h11
import h2.connection
import h2.events
import h2.settings

from tests.sessions.model import NEVER
from tests.sessions.servers import END_OF_HEAD, parse_head, set_reset_on_close
from tests.support.harness import eventually

RECORD = re.compile(rb"<(\d+\.\d+)>")
RECORD_INTERVAL_S = 0.1
HOST = "wiki.example"
WINDOW = 1 << 30

NETLINK_SOCK_DIAG, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST = 4, 20, 1
SYN_RECV, FIN_WAIT2, TIME_WAIT, CLOSE, LISTEN = 3, 5, 6, 7, 10
CLOSED_STATES = FIN_WAIT2, TIME_WAIT, CLOSE, LISTEN  # Such a socket has no more data for the client.


def create_record():
    return b"<%.6f>" % time.monotonic()


def receive_records(request, data):
    request.newest_data = max([request.newest_data, *map(float, RECORD.findall(data))])


class Application:
    """Serves the requests in `requests`, which maps their numbers to them, and records what it receives."""

    def __init__(self):
        self.requests = {}
        self.listener = socket.create_server(("127.0.0.1", 0), backlog=socket.SOMAXCONN)
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=asyncio.run, args=[self.serve()], daemon=True).start()

    async def serve(self):
        await (await asyncio.start_server(self.respond, sock=self.listener, backlog=socket.SOMAXCONN)).serve_forever()

    async def respond(self, reader, writer):
        with contextlib.closing(writer), contextlib.suppress(OSError, EOFError):
            headers = parse_head(await reader.readuntil(END_OF_HEAD))[2]
            request = self.requests.get(int(headers.get("x-number", 0)))
            if request is not None:
                request.grant_id, request.session = headers.get("x-lapse-grant"), headers.get("x-session")
                request.admitted = time.monotonic()
            if request is None or not request.is_stream:
                writer.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n")
            elif request.kind == "upload":
                while data := await reader.read(65536):
                    receive_records(request, data)
            else:
                writer.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\nX-Accel-Buffering: no\r\n\r\n")
                while True:
                    writer.write(create_record() + b" " * (10_000 if request.kind == "unread" else 0))
                    await writer.drain()
                    await asyncio.sleep(RECORD_INTERVAL_S)


def find_server_state(port, client):
    """Returns the TCP state of the server's socket for this client. A client that does not read can miss a reset, so
    this function queries the kernel; see sock_diag(7)."""
    with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, NETLINK_SOCK_DIAG) as diag:
        header = struct.pack("IHHII", 72, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, 0, 0)
        family = struct.pack("BBxxi", socket.AF_INET, socket.IPPROTO_TCP, -1)
        addresses = socket.inet_aton("127.0.0.1"), socket.inet_aton(client[0])
        diag.send(header + family + struct.pack(">HH16s16sIq", port, client[1], *addresses, 0, -1))
        response = diag.recv(4096)
    return response[17] if response[4] == SOCK_DIAG_BY_FAMILY else CLOSE


class Connection:
    """A client's TCP connection to an enforcement point. Its methods may be called from any thread."""

    protocol = None

    def __init__(self, point, port, source):
        self.point, self.port, self.requests = point, port, []
        self.open_at = 0  # The last time at which the server's socket was open.
        self.left_at = NEVER  # When the client closed the connection.
        self.is_closed = False  # The server has closed the connection.
        self.is_wide = False  # It has had more requests than the agent tracks individually.
        self.is_reading, self.lock = True, threading.RLock()
        self.socket = socket.socket()
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16384)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        set_reset_on_close(self.socket, True)
        self.socket.bind(source)
        eventually(f"{point.name} accepts a client", lambda: self.socket.connect_ex(("127.0.0.1", port)) == 0)
        self.source = self.socket.getsockname()
        eventually(f"{point.name} has completed the handshake", self.has_handshake, pause_s=0.001)

    def has_handshake(self):
        """The server's socket can appear after connect() has returned."""
        hangups = select.poll()
        hangups.register(self.socket, select.POLLRDHUP)
        return find_server_state(self.port, self.source) not in (SYN_RECV, CLOSE, LISTEN) or hangups.poll(0)

    def can_respond(self):
        """Returns whether a response can still arrive."""
        return not self.is_closed and self.left_at == NEVER and self.is_reading

    def is_usable(self):
        """Returns whether the client can send a further request."""
        return self.can_respond()

    def send(self, request, headers):
        """Sends a request, unless the connection has been closed meanwhile."""
        with self.lock:
            request.sent = time.monotonic()
            self.requests.append(request)
            method = {"read": "GET", "write": "POST"}[request.action]
            self.write(self.encode_request(request, method, request.resource.removeprefix("web"), headers))

    def write(self, data):
        with contextlib.suppress(OSError):
            self.socket.send(data, socket.MSG_DONTWAIT)

    def poll(self):
        """Records whether the server's socket is open, reads the responses and continues the uploads."""
        with self.lock:
            if self.is_closed or self.socket.fileno() < 0:
                return
            now = time.monotonic()
            if find_server_state(self.port, self.source) not in CLOSED_STATES:
                self.open_at = now
            else:
                self.is_closed = True
            with contextlib.suppress(OSError):
                while (self.is_reading or self.is_closed) and (data := self.socket.recv(1 << 16, socket.MSG_DONTWAIT)):
                    self.decode(data)
            for request in self.requests:
                if self.is_closed and request.connection is self:
                    self.interrupt(request)
                elif request.kind == "upload" and request.interrupted == NEVER and request.connection is self:
                    self.write(self.encode_data(request, create_record()))

    def receive_status(self, request, status, headers):
        if status != 200:
            request.denial = dict(headers).get(b"x-lapse-reason", b"status %d" % status).decode()
            request.denied = time.monotonic()
            self.interrupt(request)
        elif request.kind == "unread":
            self.is_reading = False

    @staticmethod
    def interrupt(request):
        request.interrupted = min(request.interrupted, time.monotonic())

    def leave(self, resets=True):
        """Resets the connection, or else closes only its sending direction."""
        with self.lock, contextlib.suppress(OSError):
            self.poll()
            self.left_at = min(self.left_at, time.monotonic())
            self.socket.close() if resets else self.socket.shutdown(socket.SHUT_WR)


class Http1Connection(Connection):
    protocol = "HTTP/1"

    def __init__(self, point, source):
        super().__init__(point, point.port, source)
        self.codec, self.request = h11.Connection(h11.CLIENT), None

    def is_usable(self):
        return super().is_usable() and self.point.is_reverse_proxy and self.codec.our_state is h11.IDLE

    def encode_request(self, request, method, path, headers):
        self.request = request
        framing = [("transfer-encoding", "chunked")] if request.kind == "upload" else [("content-length", "0")]
        data = self.codec.send(h11.Request(method=method, target=path, headers=[("host", HOST), *headers, *framing]))
        return data if request.kind == "upload" else data + self.codec.send(h11.EndOfMessage())

    def encode_data(self, request, data):
        return self.codec.send(h11.Data(data=data))

    def decode(self, data):
        self.codec.receive_data(data)
        while (event := self.codec.next_event()) not in (h11.NEED_DATA, h11.PAUSED):
            if isinstance(event, h11.Response):
                self.receive_status(self.request, event.status_code, event.headers)
            elif isinstance(event, h11.Data):
                receive_records(self.request, event.data)
            elif isinstance(event, h11.EndOfMessage):
                self.interrupt(self.request)
                if self.codec.states == {h11.CLIENT: h11.DONE, h11.SERVER: h11.DONE}:
                    self.codec.start_next_cycle()


class Http2Connection(Connection):
    protocol = "HTTP/2"

    def __init__(self, point, source):
        super().__init__(point, point.h2_port, source)
        self.codec, self.streams, self.is_draining = h2.connection.H2Connection(), {}, False
        # A proxy announces its reload with GOAWAY, and keeps its streams. The library would reject their frames.
        self.codec._frame_dispatch_table[h2.connection.GoAwayFrame] = self.receive_goaway
        self.codec.initiate_connection()
        self.codec.update_settings({h2.settings.SettingCodes.INITIAL_WINDOW_SIZE: WINDOW})
        self.codec.increment_flow_control_window(WINDOW)
        self.write(self.codec.data_to_send())

    def receive_goaway(self, _):
        self.is_draining = True
        return [], []

    def can_respond(self):
        return super().can_respond() and not self.is_draining

    def encode_request(self, request, method, path, headers):
        stream = self.codec.get_next_available_stream_id()
        self.streams[stream] = request
        head = [(":method", method), (":scheme", "http"), (":authority", HOST), (":path", path), *headers]
        self.codec.send_headers(stream, head, end_stream=request.kind != "upload")
        return self.codec.data_to_send()

    def encode_data(self, request, data):
        self.codec.send_data(next(stream for stream, each in self.streams.items() if each is request), data)
        return self.codec.data_to_send()

    def decode(self, data):
        for event in self.codec.receive_data(data):
            if isinstance(event, h2.events.ResponseReceived):
                self.receive_status(self.streams[event.stream_id], int(dict(event.headers)[b":status"]), event.headers)
            elif isinstance(event, h2.events.DataReceived):
                receive_records(self.streams[event.stream_id], event.data)
            elif isinstance(event, (h2.events.StreamEnded, h2.events.StreamReset)):
                self.interrupt(self.streams[event.stream_id])
        self.write(self.codec.data_to_send())
