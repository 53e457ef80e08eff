"""An HTTP server that the tests of DNS reach by its host name."""

import http.server
import json
import ssl
import threading

SERVER = "server.example.org"
RESULT = {"content": [{"type": "text", "text": "done"}]}


class HttpServer(http.server.ThreadingHTTPServer):
    """Records the JSON body of each POST, and responds with a JSON-RPC result."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            self.server.requests.append(request)
            body = json.dumps({"jsonrpc": "2.0", "id": request.get("id"), "result": RESULT}).encode()
            self.send_response(200)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            pass

    def __init__(self, test, certificate=None, key=None):
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.requests = []
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate, key)
            self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, daemon=True).start()
        test.addCleanup(self.server_close)
        test.addCleanup(self.shutdown)
