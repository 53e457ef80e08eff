"""Runs real reverse proxies with the shipped configurations, for the tests of `lapse agent`."""

import base64
import http.client
import http.server
import json
import os
import signal
import subprocess
import threading

from tests.support import harness


class Process:
    """A program that the test starts, and terminates by its pid. `ready_port` is the port of its /readyz, if any."""

    def __init__(self, name, directory, *args, ready_port=None):
        self.ready_port = ready_port
        self.name, self.log_path, self.args, self.process = (
            name,
            directory / f"{name}.log",
            [str(a) for a in args],
            None,
        )

    def start(self):
        """Starts the program. If it has a `ready_port`, waits until it is ready, and kills it if that wait fails."""
        self.launch()
        if self.ready_port is not None:
            try:
                harness.eventually(f"{self.name} is ready", self.is_ready)
            except BaseException:
                self.stop(signal.SIGKILL)
                raise
        return self

    def is_ready(self):
        assert self.process.poll() is None, f"{self.name} exited {self.process.returncode}:\n{self.log()[-4000:]}"
        return fetch(self.ready_port, "/readyz")[0] == 200

    def launch(self):
        """Starts the program without waiting."""
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(self.args, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        return self

    def send(self, sig):
        """Sends a signal. After SIGSTOP, waits until all threads have stopped, which takes time on a busy machine."""
        self.process.send_signal(sig)
        if sig == signal.SIGSTOP and self.process.returncode is None:
            os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def stop(self, sig=signal.SIGTERM):
        """Terminates the process and returns its exit code, or None if it was not started."""
        if self.process is None:
            return None
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGCONT)
            self.process.send_signal(sig)
        code = self.process.wait(harness.WAIT_TIMEOUT_S)
        self.process = None
        return code

    def log(self):
        return harness.read_log(self.log_path, self.process)


class Application(http.server.ThreadingHTTPServer):
    """The upstream application. Its response describes the request that it received."""

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            taken = len(self.rfile.read(int(self.headers.get("Content-Length", 0))))
            body = json.dumps(
                {
                    "path": self.path,
                    "grant": self.headers.get("X-Lapse-Grant", ""),
                    **({"taken": taken} if taken else {}),
                }
            ).encode()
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
        """Ignores errors, which occur when a proxy closes its connection."""


def fetch(port, path, headers=None, method="GET", body=None):
    """Returns (status, headers, body), or (0, {}, "") if the server does not respond."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    try:
        connection.request(method, path, body=body, headers=headers or {})
        response = connection.getresponse()
        return response.status, response.headers, response.read().decode()
    except OSError:
        return 0, {}, ""
    finally:
        connection.close()


def user(name, password="pw"):
    return {"Authorization": "Basic " + base64.b64encode(f"{name}:{password}".encode()).decode()}


def shipped(file, changes):
    """Returns the content of a shipped file with the replacements in `changes` applied."""
    return replace((harness.ROOT / file).read_text(), changes)


def replace(text, changes):
    """Applies the replacements in `changes`, each of which must match."""
    for there, here in changes.items():
        assert there in text, there
        text = text.replace(there, here)
    return text


def write_nginx(directory, site, name="nginx"):
    temporary = "".join(
        f"{kind}_temp_path {directory}/{name}-{kind};\n"
        for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    )
    path = directory / f"{name}.conf"
    root = "user root;\n" if os.geteuid() == 0 else ""
    path.write_text(
        f"{root}daemon off;\nworker_processes 2;\npid {directory}/{name}.pid;\nevents {{}}\nhttp {{\naccess_log off;\n"
        f"{temporary}{site}}}\n"
    )
    return path
