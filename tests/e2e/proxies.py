"""Real proxies with the configurations that Lapse ships, for the tests of `lapse agent`."""

import base64
import http.client
import http.server
import json
import os
import signal
import subprocess
import threading

import harness


class Process:
    """A program of the test's own, ended by its pid."""

    def __init__(self, name, directory, *args):
        self.name, self.log_path, self.args, self.process = name, directory / f"{name}.log", [str(a) for a in args], None

    def start(self):
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(self.args, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        return self

    def send(self, sig):
        self.process.send_signal(sig)

    def stop(self, sig=signal.SIGTERM):
        """Returns the exit code; None when it did not run."""
        if self.process is None:
            return None
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGCONT)
            self.process.send_signal(sig)
        code = self.process.wait(harness.WAIT_TIMEOUT_S)
        self.process = None
        return code

    def log(self):
        return self.log_path.read_text() if self.log_path.exists() else ""


class Application(http.server.ThreadingHTTPServer):
    """Behind the proxies: says what reached it."""

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            taken = len(self.rfile.read(int(self.headers.get("Content-Length", 0))))
            body = json.dumps({"path": self.path, "grant": self.headers.get("X-Lapse-Grant", ""), **({"taken": taken} if taken else {})}).encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        do_POST = do_OPTIONS = do_GET

        def log_message(self, *_):
            pass

    def __init__(self):
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.daemon_threads = True
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_):
        """A proxy that closes its connection has an error of its own."""


def fetch(port, path, headers=None, method="GET", body=None):
    """(status, headers, body); (0, {}, "") when nobody answers."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    try:
        connection.request(method, path, body=body, headers=headers or {})
        answer = connection.getresponse()
        return answer.status, answer.headers, answer.read().decode()
    except OSError:
        return 0, {}, ""
    finally:
        connection.close()


def user(name, password="pw"):
    return {"Authorization": "Basic " + base64.b64encode(f"{name}:{password}".encode()).decode()}


def shipped(file, changes):
    """What Lapse ships, at other addresses."""
    text = (harness.ROOT / file).read_text()
    for there, here in changes.items():
        assert there in text, there
        text = text.replace(there, here)
    return text


def write_nginx(directory, site, name="nginx"):
    temporary = "".join(f"{kind}_temp_path {directory}/{name}-{kind};\n" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    path = directory / f"{name}.conf"
    root = "user root;\n" if os.geteuid() == 0 else ""
    path.write_text(f"{root}daemon off;\nworker_processes 2;\npid {directory}/{name}.pid;\nevents {{}}\nhttp {{\naccess_log off;\n{temporary}{site}}}\n")
    return path
