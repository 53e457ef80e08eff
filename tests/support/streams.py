"""An HTTP application and a client with long-lived connections: WebSockets, downloads and uploads."""

import socket
import threading
import time

from tests.support import harness
from tests.support.proxies import user

PIECE = b"x" * 1000
PIECE_S = 0.002


class Application:
    """The upstream application, in raw HTTP. It serves an echoing WebSocket, an endless download, a counted upload and
    a small page."""

    def __init__(self):
        self.taken = 0
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            connection, _ = self.listener.accept()
            threading.Thread(target=self.serve, args=(connection,), daemon=True).start()

    def serve(self, connection):
        try:
            while head := self.read_head(connection):
                {b"POST": self.upload}.get(
                    head.split()[0], self.download if b"/download" in head and b"websocket" not in head else self.page
                )(connection, head)
        except OSError:
            pass  # The proxy has closed the connection.
        finally:
            connection.close()

    @staticmethod
    def read_head(connection):
        head = b""
        while not head.endswith(b"\r\n\r\n"):
            byte = connection.recv(1)
            if not byte:
                return b""
            head += byte
        return head

    @staticmethod
    def page(connection, head):
        if b"websocket" not in head.lower():
            connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
            return
        connection.sendall(
            b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
            b"Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n"
        )
        while data := connection.recv(4096):
            connection.sendall(data)

    @staticmethod
    def download(connection, _):
        connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 1000000000000\r\n\r\n")
        while True:
            connection.sendall(PIECE)
            time.sleep(PIECE_S)

    def upload(self, connection, _):
        while data := connection.recv(65536):
            self.taken += len(data)


class Client:
    """One TCP connection to a proxy."""

    def __init__(self, port, name="dev1"):
        self.name, self.version = name, "HTTP/1.1"
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.settimeout(harness.WAIT_TIMEOUT_S)
        self.last = None  # The time at which the last byte was transferred.
        self.ended = threading.Event()

    def send(self, method, path, *more):
        self.socket.sendall(
            "\r\n".join(
                [
                    f"{method} {path} {self.version}",
                    "Host: x",
                    f"Authorization: {user(self.name)['Authorization']}",
                    *more,
                    "",
                    "",
                ]
            ).encode()
        )

    def ask(self, path, *more):
        """Sends a GET request and returns the status, without reading the body."""
        self.send("GET", path, *more)
        head = Application.read_head(self.socket).decode()
        self.length = (
            int(head.lower().partition("content-length:")[2].split()[0]) if "ontent-length" in head.lower() else 0
        )
        return int(head.split()[1])

    def page(self, path):
        status = self.ask(path)
        assert len(self.socket.recv(self.length, socket.MSG_WAITALL)) == self.length
        return status

    def websocket(self, path):
        return self.ask(
            path,
            "Connection: Upgrade",
            "Upgrade: websocket",
            "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==",
            "Sec-WebSocket-Version: 13",
        )

    def echoes(self):
        try:
            self.socket.sendall(b"hello")
            return self.socket.recv(5) == b"hello"
        except OSError:
            return False

    def flow(self, send):
        """Sends or receives in a new thread until the connection is closed."""

        def run():
            try:
                while send or self.socket.recv(65536):
                    if send:
                        self.socket.sendall(PIECE)
                    self.last = time.monotonic()
                    time.sleep(PIECE_S if send else 0)
            except OSError:
                pass
            self.ended.set()

        threading.Thread(target=run, daemon=True).start()
