"""An HTTP server that receives and records webhooks."""

import http.server
import json
import threading


class Receiver:
    """Records the requests that it receives. `answer` returns the status for a path and attempt, or None to never
    respond. `headers` are added to each response."""

    def __init__(self, address="127.0.0.1"):
        self.headers = {}
        self.got, self.lock, self.released = [], threading.Lock(), threading.Event()
        self.answer = lambda path, attempt: 204
        receiver = self

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_POST(self):
                body = self.rfile.read(int(self.headers["Content-Length"]))
                with receiver.lock:
                    attempt = sum(1 for path, _, _ in receiver.got if path == self.path)
                    receiver.got.append((self.path, dict(self.headers), body))
                status = receiver.answer(self.path, attempt)
                if status is None:
                    receiver.released.wait()
                    status = 500
                try:
                    self.send_response(status)
                    for name, value in {"Content-Length": "0", **receiver.headers}.items():
                        self.send_header(name, value)
                    self.end_headers()
                except OSError:
                    self.close_connection = True

            def log_message(self, *_):
                pass

        self.server = http.server.ThreadingHTTPServer((address, 0), Handler)
        self.server.daemon_threads = True
        self.thread = threading.Thread(target=self.server.serve_forever, daemon=True)
        self.thread.start()

    @property
    def url(self):
        return f"http://127.0.0.1:{self.server.server_port}"

    def at(self, path):
        with self.lock:
            return [(headers, body) for where, headers, body in self.got if where == path]

    def events(self, path="/chat"):
        return [json.loads(body) for _, body in self.at(path)]

    def close(self):
        self.released.set()
        self.server.shutdown()
        self.server.server_close()
