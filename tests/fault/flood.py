"""Calls one method at full concurrency, in a child process so that it does not delay the test's own requests.

The child prints one line after every connection has sent its first calls, and exits when its input is closed."""

import contextlib
import itertools
import os
import pickle
import socket
import ssl
import struct
import subprocess
import sys
import threading
import time
import typing

BEHAVIOURS = "read", "never-read", "never-finish", "reconnect"
CONNECTIONS, STREAMS = 32, 100
UNFINISHED_BYTES = 400_000
# A connection whose input the node no longer reads has done all that it can.
STALL_S = 0.5
RECONNECT_S = 0.2
# Each call replaces these bytes in its body with a new value.
UNIQUE = b"unique-request-id-000000"
DATA, HEADERS, RST_STREAM, SETTINGS, WINDOW_UPDATE = 0, 1, 3, 4, 8
END_STREAM, ACK, END_HEADERS, INITIAL_WINDOW_SIZE = 1, 1, 4, 4
DEFAULT_WINDOW, LARGE_WINDOW, FRAME_BYTES = 65535, 1 << 30, 16384


class Plan(typing.NamedTuple):
    port: int
    credentials: tuple  # The paths of the certificate, the key and the CA.
    headers: bytes  # An HPACK block, or for HTTP/1.1 the request line and the headers except for the length.
    bodies: list  # The calls use these bodies in rotation.
    behaviour: str
    is_http2: bool
    is_client_stream: bool
    host: str = "127.0.0.1"


@contextlib.contextmanager
def running(plan):
    command = [sys.executable, "-IS", __file__]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as child:
        try:
            pickle.dump(tuple(plan), child.stdin)
            child.stdin.flush()
            assert int(child.stdout.readline()) > 0, "the flood sent no call"
            yield
            assert child.poll() is None, "the flood has failed"
        finally:
            child.kill()


def frame(kind, flags, stream, payload=b""):
    return struct.pack(">IBBI", len(payload), kind, flags, stream)[1:] + payload


class Http2Connection:
    """Obeys flow control, so that the node has no reason other than its shares to close the connection."""

    def __init__(self, flood, tls, window):
        self.flood, self.tls, self.input = flood, tls, bytearray()
        self.initial_window, self.windows = None, {0: DEFAULT_WINDOW}
        self.unsent, self.ids = {}, itertools.count(1, 2)
        tls.sendall(
            b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
            + frame(SETTINGS, 0, 0, struct.pack(">HI", INITIAL_WINDOW_SIZE, window))
            + frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", LARGE_WINDOW))
        )
        while self.initial_window is None:
            self.receive()

    def start_calls(self):
        frames = []
        for stream in itertools.islice(self.ids, STREAMS + 1 - len(self.windows)):
            frames.append(frame(HEADERS, END_HEADERS, stream, self.flood.plan.headers))
            self.windows[stream], self.unsent[stream] = self.initial_window, memoryview(self.flood.create_body())
        self.tls.sendall(b"".join(frames))
        while self.send_bodies():
            self.receive()

    def send_bodies(self):
        """Sends as much as the windows allow, and returns whether more remains."""
        frames, plan = [], self.flood.plan
        last_flags = 0 if plan.behaviour == "never-finish" or plan.is_client_stream else END_STREAM
        for stream in list(self.unsent):
            while stream in self.unsent and (size := min(FRAME_BYTES, self.windows[0], self.windows[stream])) > 0:
                body = self.unsent.pop(stream)
                if len(body) > size:
                    self.unsent[stream] = body[size:]
                frames.append(frame(DATA, 0 if stream in self.unsent else last_flags, stream, body[:size]))
                for window in 0, stream:
                    self.windows[window] -= len(body[:size])
        self.tls.sendall(b"".join(frames))
        return bool(self.unsent)

    def receive(self):
        self.input += receive_some(self.tls)
        while len(self.input) >= (end := 9 + int.from_bytes(self.input[:3])):
            kind, flags, stream = struct.unpack_from(">BBI", self.input, 3)
            if kind == WINDOW_UPDATE and stream in self.windows:
                self.windows[stream] += int.from_bytes(self.input[9:end])
            elif kind == SETTINGS and not flags & ACK:
                settings = dict(struct.iter_unpack(">HI", self.input[9:end]))
                self.initial_window = settings.get(INITIAL_WINDOW_SIZE, DEFAULT_WINDOW)
                self.tls.sendall(frame(SETTINGS, ACK, 0))
            elif kind == RST_STREAM or (kind in (DATA, HEADERS) and flags & END_STREAM):
                self.windows.pop(stream, None)
                self.unsent.pop(stream, None)
            del self.input[:end]


class Http1Connection:
    def __init__(self, flood, tls, _):
        self.flood, self.tls = flood, tls

    def start_calls(self):
        is_unfinished = self.flood.plan.behaviour == "never-finish"
        for _ in range(1 if is_unfinished else STREAMS):
            body = self.flood.create_body()
            self.tls.sendall(
                self.flood.plan.headers + b"Content-Length: %d\r\n\r\n" % (len(body) + is_unfinished) + body
            )

    def receive(self):
        receive_some(self.tls)


def receive_some(tls):
    if not (data := tls.recv(65536)):
        raise ConnectionError("the node closed the connection")
    return data


class Flood:
    def __init__(self, plan):
        self.plan, self.numbers = plan, itertools.count()
        self.context = ssl.create_default_context(cafile=plan.credentials[2])
        self.context.load_cert_chain(*plan.credentials[:2])
        self.context.set_alpn_protocols(["h2" if plan.is_http2 else "http/1.1"])
        self.has_unique_part = UNIQUE in plan.bodies[0]

    def create_body(self):
        body = self.plan.bodies[next(self.numbers) % len(self.plan.bodies)]
        return body.replace(UNIQUE, os.urandom(len(UNIQUE) // 2).hex().encode()) if self.has_unique_part else body

    def use_connection(self, tls, number, has_started):
        behaviour = self.plan.behaviour
        # Unread responses wait in the node on half of the connections, and in its sockets on the others.
        window = 0 if behaviour == "never-read" and number % 2 else LARGE_WINDOW
        connection = (Http2Connection if self.plan.is_http2 else Http1Connection)(self, tls, window)
        tls.settimeout(STALL_S)
        with contextlib.suppress(TimeoutError):
            connection.start_calls()
        has_started.set()
        tls.settimeout(None)
        while behaviour == "read":
            connection.receive()
            connection.start_calls()
        threading.Event().wait(RECONNECT_S if behaviour == "reconnect" else None)

    def keep_connected(self, number, has_started):
        while True:
            try:
                tcp = socket.create_connection((self.plan.host, self.plan.port), 10)
                tcp.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                with self.context.wrap_socket(tcp, server_hostname="localhost") as tls:
                    self.use_connection(tls, number, has_started)
            except OSError:
                has_started.set()
                time.sleep(RECONNECT_S)


def exit_after_error(error):
    threading.__excepthook__(error)
    os._exit(1)


def main():
    threading.excepthook = exit_after_error
    flood = Flood(Plan(*pickle.load(sys.stdin.buffer)))
    events = [threading.Event() for _ in range(CONNECTIONS)]
    for arguments in enumerate(events):
        threading.Thread(target=flood.keep_connected, args=arguments, daemon=True).start()
    for event in events:
        event.wait()
    print(next(flood.numbers), flush=True)
    sys.stdin.read()
    os._exit(0)


if __name__ == "__main__":
    main()
