"""An agent whose restart a test can hold at each step, and two kinds of proxy that own real connections."""

import concurrent.futures
import contextlib
import http.client
import itertools
import json
import select
import signal
import socket
import sys
import threading
import time

from tests.support import harness
from tests.support.agent import Agent
from tests.support.harness import LAPSE, eventually, free_ports, principal
from tests.support.proxies import fetch, replace
from tests.support.subscriber import GatedLink

AGENT = LAPSE.with_name("lapse-agent")
JSON = {"Content-Type": "application/json"}
STEPS = "checking", "postponed", "pausing", "deregistering", "between", "taking_over"
NUMBERS = itertools.count()

# Replaces the installed agent, and runs a test's code before it executes the real one.
WRAPPER = """#!{python} -IS
import fcntl, os, sys, time
def hold():
    open({gate!r}, "w").close()
    while os.path.exists({gate!r}):
        time.sleep(0.01)
if "--check-config" in sys.argv:
    {check}
else:
    *passed, table = map(int, os.environ["LAPSE_HANDOVER"].split()[1:])
    {start}
os.execv({agent!r}, sys.argv)
"""


@contextlib.contextmanager
def repeating(request):
    """Repeats `request` in a thread, at least once after the block, and raises its first exception."""
    is_done = threading.Event()

    def run():
        while not is_done.wait(0.002):
            request()
        request()

    with concurrent.futures.ThreadPoolExecutor() as pool:
        load = pool.submit(run)
        try:
            yield
        finally:
            is_done.set()
        load.result()


def is_closed(client):
    poller = select.poll()
    poller.register(client, select.POLLRDHUP)
    return bool(poller.poll(0))


class ProxyWithAgent(contextlib.ExitStack):
    """A proxy and its agent, which has a scope of its own."""

    def __init__(self, cluster, lease_ms=15000, settings="", release=AGENT):
        super().__init__()
        self.release = release
        self.cluster, self.name = cluster, f"site{next(NUMBERS)}"
        self.listener = self.enter_context(socket.create_server(("127.0.0.1", *free_ports(1))))
        self.link = self.enter_context(contextlib.closing(GatedLink(cluster.nodes[0])))
        own = f"discover-endpoints = no\n{self.get_settings()}\n{settings}"
        self.agent = Agent(cluster, self.name, [self.link], True, own, f"lease-ms = {lease_ms}", f"{self.name}/*")
        self.config, self.gate = cluster.dir / f"{self.name}.conf", cluster.dir / f"{self.name}.gate"
        self.program = cluster.dir / self.name / "lapse-agent"
        self.program.parent.mkdir()
        self.agent.args = [self.program, "--config", self.config]
        self.callback(self.shut_down)
        self.start()

    def install_release(self, release):
        self.program.unlink(missing_ok=True)
        self.program.symlink_to(release)

    def start(self):
        self.install_release(self.release)
        self.agent.start()

    def wait_ready(self):
        eventually("the agent decides", lambda: fetch(self.agent.port, "/readyz")[0] == 200)

    def shut_down(self):
        self.link.heal()
        self.gate.unlink(missing_ok=True)
        self.agent.stop()

    def install(self, check="pass", start="pass"):
        self.program.unlink()
        self.program.write_text(
            WRAPPER.format(python=sys.executable, agent=str(AGENT), gate=str(self.gate), check=check, start=start)
        )
        self.program.chmod(0o755)

    def configure(self, changes):
        self.config.write_text(replace(self.config.read_text(), changes))

    def restart(self, message="kept_sessions="):
        before = self.agent.log().count(message)
        self.agent.send(signal.SIGUSR2)
        eventually(f"the agent logs {message}", lambda: self.agent.log().count(message) > before)

    @contextlib.contextmanager
    def restarting(self, step):
        """Starts a restart, and holds it at one of STEPS. The agent leaves the second to fourth after a timeout."""
        self.install(check="hold()" if step == "checking" else f"open({str(self.gate)!r}, 'w')")
        caller = self.enter_context(contextlib.closing(self.connect()))
        if step == "postponed":
            check = {"subject": "user:dev1", "resource": f"{self.name}/x", "action": "read", "revision": 2**40}
            caller.request("POST", "/v1/check", json.dumps(check), JSON)
        elif step == "pausing":
            caller.send(b"GET /healthz HTTP/1.1\r\n")
        elif step == "deregistering":
            self.link.forwards.clear()
        elif step == "between":
            self.install(start="hold()")
        elif step == "taking_over":
            self.link.connects.clear()
        self.agent.send(signal.SIGUSR2)
        eventually("the installed program runs", self.gate.exists)
        if step == "taking_over":
            eventually("the successor runs", lambda: self.agent.log().count("listening for checks") == 2)
        elif step in STEPS[1:4]:
            time.sleep(0.3)  # The check completes.
        yield
        caller.close()
        self.gate.unlink()
        self.link.heal()

    def connect(self):
        return http.client.HTTPConnection("127.0.0.1", self.agent.port, timeout=harness.WAIT_TIMEOUT_S)

    def grant(self, **fields):
        return self.cluster.request_active(resource=f"{self.name}/{next(NUMBERS)}", **fields)

    def try_open(self, grant, caller, **fields):
        """Returns the agent's verdict, and both ends of a new connection."""
        client = socket.create_connection(self.listener.getsockname())
        server = self.listener.accept()[0]
        query = {"subject": principal("dev1"), "resource": grant.resource, "action": "read"}
        caller.request("POST", "/v1/check", json.dumps(query | self.register(server) | fields).encode(), JSON)
        return json.load(caller.getresponse())["reason"], client, server

    def open(self, grant, **fields):
        """Returns the client's end of an admitted connection."""

        def attempt():
            with contextlib.closing(self.connect()) as caller:
                verdict, *ends = self.try_open(grant, caller, **fields)
            client, _ = map(self.enter_context, ends)
            return verdict == "ALLOWS" and client

        return eventually("the agent admits the connection", attempt)


class WebProxy(ProxyWithAgent):
    """The agent closes the connections."""

    def get_settings(self):
        return f"[connections]\nports = {self.listener.getsockname()[1]}"

    def register(self, server):
        return {"connection": "{} {} {} {} HTTP/1.1".format(*server.getpeername(), *server.getsockname())}


class Program(ProxyWithAgent):
    """Closes the connections that its stream names, while `obeys` is set. It never resumes a stream."""

    def __init__(self, *arguments, **options):
        self.servers, self.warnings, self.obeys = {}, [], threading.Event()
        self.obeys.set()
        super().__init__(*arguments, **options)

    def get_settings(self):
        return "[point]\ntermination = sessions"

    def start(self):
        super().start()
        self.reconnect()

    def reconnect(self):
        """Closes all connections, and opens a new stream."""
        while self.servers:
            self.servers.popitem()[1].close()
        stream = self.connect()
        stream.request("GET", "/v1/connections?version=2&program=proxy")
        events = (json.loads(line[5:]) for line in stream.getresponse() if line.startswith(b"data:"))
        self.run = next(events)["program"]
        threading.Thread(target=self.follow, args=(self.run, events), daemon=True).start()

    def follow(self, run, events):
        with contextlib.suppress(OSError, http.client.HTTPException):
            for event in events:
                if "expiring" in event:
                    self.warnings.append(event)
                if not (names := event["connections"]):
                    continue
                self.obeys.wait()
                for name in self.servers.keys() & names:
                    self.servers.pop(name).close()
                confirmation = (
                    self.agent.port,
                    "/v1/connections",
                    JSON,
                    "POST",
                    json.dumps({"program": run, "ended": names}),
                )
                threading.Thread(target=fetch, args=confirmation, daemon=True).start()

    def register(self, server):
        name = str(next(NUMBERS))
        self.servers[name] = server
        return {"program": self.run, "connection": name}
