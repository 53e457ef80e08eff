"""`lapse console` as a user of a cluster, and a browser's part of it: the link, the token, calls and events."""

import json
import re
import subprocess
import urllib.error
import urllib.request

from harness import LAPSE, WAIT_TIMEOUT_S, eventually, free_ports


class Answer:
    def __init__(self, status, headers, body):
        self.status, self.headers, self.body = status, headers, body

    @property
    def json(self):
        return json.loads(self.body)


class Console:
    """`environment`: in which `lapse` is the person. `flags`: more of them."""

    def __init__(self, directory, environment, *flags, name="console"):
        self.port = free_ports(1)[0]
        self.host = f"127.0.0.1:{self.port}"
        self.log_path = directory / f"{name}.log"
        self.command = [LAPSE, "console", "--listen", self.host, "--no-browser", *flags]
        self.environment, self.token, self.process = environment, None, None

    def __enter__(self):
        with open(self.log_path, "wb") as log:
            self.process = subprocess.Popen(self.command, env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        eventually("the console says its link", lambda: self.process.poll() is not None or "#login=" in self.log())
        assert self.process.poll() is None, self.log()
        return self

    def __exit__(self, kind, value, trace):
        if kind is not None:
            print(f"--- console\n{self.log()}", flush=True)
        self.end()

    def end(self):
        """Its exit code."""
        self.process.terminate()
        return self.process.wait(WAIT_TIMEOUT_S)

    def log(self):
        return self.log_path.read_text()

    @property
    def file(self):
        """By which browsers get in."""
        return re.search(r"^ +(/.*\.html)$", self.log(), re.M)[1]

    def code(self):
        """For one login, as the file has it now."""
        with open(self.file, encoding="utf-8") as page:
            return re.search(r"#login=([0-9a-f]+)", page.read())[1]

    # --- as a browser

    def open(self, path, body=None, headers=None, method=None, timeout=WAIT_TIMEOUT_S):
        """The answer while it comes."""
        data = None if body is None else body if isinstance(body, bytes) else json.dumps(body).encode()
        headers = {"Content-Type": "application/json", **({"Lapse-Token": self.token} if self.token else {}), **(headers or {})}
        request = urllib.request.Request(f"http://{self.host}{path}", data, {k: v for k, v in headers.items() if v is not None}, method=method)
        return urllib.request.urlopen(request, timeout=timeout)

    def ask(self, path, body=None, headers=None, method=None):
        try:
            with self.open(path, body, headers, method) as answer:
                return Answer(answer.status, answer.headers, answer.read().decode())
        except urllib.error.HTTPError as error:
            with error:
                return Answer(error.code, error.headers, error.read().decode())

    def log_in(self):
        self.token = self.ask("/console/session", {"login": self.code()}).json["token"]
        return self

    def info(self):
        """Who this is, once the cluster has said so: a page doesn't wait for it as long as a busy machine may take."""
        return eventually("the cluster answers", lambda: "time_ms" in (told := self.ask("/console/info").json) and told)

    def call(self, method, status=200, **message):
        """`method`: "Grants/Get"."""
        answer = self.ask(f"/lapse.v1.{method}", message)
        assert answer.status == status, f"{method}: {answer.status} {answer.body}"
        return answer.json

    def events(self, method, message=None, last=None):
        """(id, type, data) of each event, as they come. Close it to leave."""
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
