"""Enforcement points that the tests of `lapse probe` use as targets."""

import contextlib
import http.server
import threading

from tests.support.point import Point


class WebPoint(Point):
    """An enforcement point with a built-in web server. It confirms every revocation."""

    def __init__(self, *args, **kwargs):
        self.seen_grants = set()
        super().__init__(*args, **kwargs)

    def take(self, message):
        super().take(message)
        self.seen_grants |= set(self.grants)

    def allows_access(self):
        return bool(self.grants)

    def answer(self):
        return (200, "ALLOWS") if self.allows_access() else (403, "NO_GRANT")

    def send_body(self, out):
        """Sends the body of a response with status 200. The connection is closed afterwards."""

    def __enter__(self):
        point = super().__enter__()

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                status, reason = point.answer()
                self.send_response(status)
                self.send_header("X-Lapse-Reason", reason)
                self.end_headers()
                if status == 200:
                    with contextlib.suppress(ConnectionError):
                        point.send_body(self.wfile)

            def log_message(self, *_):
                pass

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
        return point

    def __exit__(self, *how):
        self.server.shutdown()
        self.server.server_close()
        super().__exit__(*how)


class LyingPoint(WebPoint):
    """Keeps allowing access permanently once it has seen a grant."""

    def allows_access(self):
        return bool(self.seen_grants)
