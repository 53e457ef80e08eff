"""Runs `lapse console` as a user of a cluster, and acts as its browser: logs in with the link, sends calls and reads
events."""

import json
import re
import subprocess
import urllib.error
import urllib.request

from tests.support.harness import LAPSE, WAIT_TIMEOUT_S, eventually, free_ports, read_log


class Response:
    def __init__(self, status, headers, body):
        self.status, self.headers, self.body = status, headers, body

    @property
    def json(self):
        return json.loads(self.body)


class Console:
    """`environment` selects the user, as it does for `lapse`. `flags` are additional command-line flags."""

    def __init__(self, directory, environment, *flags, name="console"):
        self.port = free_ports(1)[0]
        self.host = f"127.0.0.1:{self.port}"
        self.log_path = directory / f"{name}.log"
        self.command = [LAPSE, "console", "--listen", self.host, "--no-browser", *flags]
        self.environment, self.token, self.process = environment, None, None

    def __enter__(self):
        self.log_path.unlink(missing_ok=True)
        with open(self.log_path, "wb") as log:
            self.process = subprocess.Popen(
                self.command, env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        eventually("the console prints its link", lambda: self.process.poll() is not None or "#login=" in self.log())
        assert self.process.poll() is None, self.log()
        return self

    def __exit__(self, kind, value, trace):
        if kind is not None:
            print(f"--- console\n{self.log()}", flush=True)
        self.end()

    def end(self):
        """Terminates the console and returns its exit code."""
        self.process.terminate()
        return self.process.wait(WAIT_TIMEOUT_S)

    def log(self):
        return read_log(self.log_path, self.process)

    @property
    def file(self):
        """The path of the HTML file that a browser opens to log in."""
        return re.search(r"^ +(/.*\.html)$", self.log(), re.M)[1]

    def code(self):
        """Returns the single-use login code that the file currently contains."""
        with open(self.file, encoding="utf-8") as page:
            return re.search(r"#login=([0-9a-f]+)", page.read())[1]

    # --- Browser requests ---------------------------------------------------------------------------------------------

    def open(self, path, body=None, headers=None, method=None, timeout=WAIT_TIMEOUT_S):
        """Sends a request and returns the response without reading its body."""
        data = None if body is None else body if isinstance(body, bytes) else json.dumps(body).encode()
        headers = {
            "Content-Type": "application/json",
            **({"Lapse-Token": self.token} if self.token else {}),
            **(headers or {}),
        }
        request = urllib.request.Request(
            f"http://{self.host}{path}", data, {k: v for k, v in headers.items() if v is not None}, method=method
        )
        return urllib.request.urlopen(request, timeout=timeout)

    def ask(self, path, body=None, headers=None, method=None):
        try:
            with self.open(path, body, headers, method) as response:
                return Response(response.status, response.headers, response.read().decode())
        except urllib.error.HTTPError as error:
            with error:
                return Response(error.code, error.headers, error.read().decode())

    def log_in(self):
        self.token = self.ask("/console/session", {"login": self.code()}).json["token"]
        return self

    def info(self):
        """Returns the user's details once the cluster has supplied them. Retries, because the console's own timeout can
        expire on a busy machine."""
        return eventually(
            "the cluster answers", lambda: "time_ms" in (reported := self.ask("/console/info").json) and reported
        )

    def call(self, method, status=200, **message):
        """Calls `method`, for example "Grants/Get", asserts the HTTP status and returns the JSON response."""
        response = self.ask(f"/lapse.v1.{method}", message)
        assert response.status == status, f"{method}: {response.status} {response.body}"
        return response.json

    def events(self, method, message=None, last=None):
        """Yields (id, type, data) for each server-sent event. Closing the generator closes the stream."""
        headers = {"Accept": "text/event-stream", **({"Last-Event-ID": last} if last else {})}
        with self.open(f"/lapse.v1.{method}", message or {}, headers) as stream:
            event = {}
            for line in stream:
                name, _, value = line.decode().rstrip("\n").partition(": ")
                if name in ("id", "event", "data"):
                    event[name] = value
                elif not name and event:
                    yield event.get("id"), event.get("event", "message"), json.loads(event["data"])
                    event = {}
