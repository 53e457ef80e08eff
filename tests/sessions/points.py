"""The enforcement points, and the operations and faults that they undergo. The shared points serve the resources web/*.
A private point serves the resources of one episode for one step."""

import contextlib
import pathlib
import re
import signal
import socket
import sys
import threading
import time
import types

from tests.sessions.model import RESTART_PAUSE_S, Disturbance
from tests.support import reverse_proxies
from tests.support.agent import Agent
from tests.support.harness import BUILD, eventually, free_ports
from tests.support.proxies import Process, fetch, replace
from tests.support.subscriber import GatedLink, Link

SERVERS = pathlib.Path(__file__).with_name("servers.py")
MAP = """
[map all]
subject = user:${header:X-Forwarded-User}
resource = web/${path}
action.GET = read
action.POST = write
"""
TOKEN = "token = ${header:Authorization}\n"
PRIVATE_LEASE_S = 2


class DistantLink(GatedLink):
    ONE_WAY_S = 0.015


class LateLink(Link):
    """Delays a check, as a busy worker of the proxy does."""

    ONE_WAY_S = 0.06


class Point:
    """An agent, and the server that it supervises. `disturbances` lists what the test has done to them."""

    is_reverse_proxy = False
    passes_tokens = passes_certificates = has_late_checks = False
    settings = "termination = sessions"
    ready_path = "/ready"  # A path in the scope, for which no user has a grant.
    # The disturbances after which this kind of enforcement point closes valid sessions (docs/concepts/sessions.md,
    # lapse-agent(5)).
    closing_disturbances = ()

    def __init__(self, site, name, is_distant=False, lease_s=None):
        self.site, self.cluster, self.name, self.disturbances = site, site.cluster, name, []
        self.lease_s = lease_s or site.lease_s
        self.use_batch_size = 2 if is_distant else 1
        self.links = [DistantLink(node) for node in self.cluster.nodes if is_distant]
        self.agent = Agent(
            self.cluster,
            name,
            self.links or self.cluster.nodes,
            stores_state=True,
            settings="discover-endpoints = no" if is_distant else "",
            point=f"lease-ms = {self.lease_s * 1000}\nuse-batch-size = {self.use_batch_size}\n{self.settings}",
            scope="web/*",
        )
        self.config = self.cluster.dir / f"{name}.conf"
        self.server = self.create_server(site.application.port)
        self.server.start()

    def append_settings(self, text):
        """Continues the section [http], with which the agent's configuration ends."""
        self.config.write_text(self.config.read_text() + text)

    def is_serving(self):
        for process in self.agent, self.server:
            assert process.process.poll() is None, f"{process.name} has exited:\n{process.log()[-3000:]}"
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.port)):
            return fetch(self.agent.port, "/readyz")[0] == 200
        return False

    def count_instances(self):
        return sum(each.id == self.name for each in self.site.list_records("ListPoints", "points"))

    def has_exposure(self):
        return any(each.point == self.name for each in self.site.list_records("ListExposures", "exposures"))

    def wait_healthy(self):
        eventually(f"{self.name} serves", self.is_serving)
        # The cluster opens the exposures of an earlier instance only when it removes that instance.
        eventually(f"{self.name} has one instance", lambda: self.count_instances() == 1)
        eventually(f"{self.name} has no exposure", lambda: not self.has_exposure())

    @contextlib.contextmanager
    def links_cut(self):
        for link in self.links:
            link.forwards.clear(), link.connects.clear()
        try:
            yield
        finally:
            for link in self.links:
                link.heal()

    # --- Operations, during which the enforcement point is healthy ----------------------------------------------------

    def reload(self, _):
        self.agent.send(signal.SIGHUP)

    def restart(self, _):
        """A restart that takes too long closes the sessions, and thus becomes an outage."""
        with open(self.agent.log_path) as log:
            log.seek(0, 2)
            self.agent.send(signal.SIGUSR2)
            line = eventually(f"{self.name} has restarted", lambda: next((x for x in log if "pause_ms=" in x), None))
        if "kept_sessions=" not in line:
            assert int(re.search(r"pause_ms=(\d+)", line)[1]) >= RESTART_PAUSE_S * 1000, line
            self.disturbances[-1].is_outage = self.disturbances[-1].closes_sessions = True

    def freeze(self, random):
        """Freezes the agent for less than its remaining lease, and less than HAProxy's health check allows."""
        self.agent.send(signal.SIGSTOP)
        time.sleep(random.uniform(0.2, 1.5))
        self.agent.send(signal.SIGCONT)

    def reload_proxy(self, _):
        """Only nginx reloads its configuration on a signal."""

    # --- Outages ------------------------------------------------------------------------------------------------------

    def stop(self, _):
        assert self.agent.stop() == 0, self.agent.log()[-3000:]
        self.agent.launch()

    def kill(self, _):
        self.agent.stop(signal.SIGKILL)
        self.agent.launch()

    def lock(self, _):
        self.cluster.lapse("operator", "lock", "point", self.name, "--reason", "incident", code=None)
        self.cluster.lapse("operator", "unlock", f"point:{self.name}")
        self.agent.stop()
        self.agent.launch()

    def partition(self, _):
        with self.links_cut():
            time.sleep(self.lease_s + 1 if self.links else 0)

    def stop_server(self, random):
        self.server.stop(random.choice([signal.SIGTERM, signal.SIGKILL]))
        self.server.start()

    OPERATIONS = "restart", "restart", "restart", "restart", "reload", "reload_proxy"
    OUTAGES = "stop", "kill", "lock", "partition"

    def disturb(self, name, random):
        """Runs one of OPERATIONS or OUTAGES, or "freeze", and waits until it has no more effect."""
        disturbance = Disturbance(
            name=name,
            began=time.monotonic(),
            is_restart=name == "restart",
            is_outage=name in self.OUTAGES,
            is_partition=name == "partition",
            closes_idle_connections=name == "reload_proxy",
            closes_sessions=name in self.closing_disturbances,
            leaves_buffered_data=name == "stop_server",
        )
        self.disturbances.append(disturbance)
        getattr(self, name)(random)
        if disturbance.is_outage or disturbance.is_restart:
            self.wait_healthy()
        disturbance.ended = time.monotonic()


class ReverseProxy(Point):
    """A proxy with its shipped configuration. It takes the user from a header instead of a password file, because
    each episode has new users."""

    is_reverse_proxy, settings = True, ""
    closing_disturbances = "stop", "kill", "lock"
    launcher, changes, more_settings = None, {}, MAP
    record_after_ms = 300

    def create_server(self, application_port):
        launcher = self.launcher.variant(changes={self.launcher.file: self.changes})
        self.proxy = launcher(self.cluster, application_port, check_port=self.agent.port)
        self.port, self.h2_port = self.proxy.port, self.proxy.h2_port
        shipped = replace(self.proxy.agent_settings(), {f"listen = 127.0.0.1:{self.proxy.agent_port}\n": ""})
        self.append_settings(f"record-after-ms = {self.record_after_ms}\n{shipped}\n{self.more_settings}")
        return self.proxy.proxy

    def is_serving(self):
        """Also waits for HAProxy's health check."""
        if not super().is_serving():
            return False
        headers = fetch(self.port, self.ready_path, {"Host": "wiki.example", "X-User": "dev2"})[1]
        return headers.get("X-Lapse-Reason") == "NO_GRANT"


class Nginx(ReverseProxy):
    launcher = reverse_proxies.Nginx
    passes_tokens = passes_certificates = has_late_checks = True
    more_settings = "[http]\ncertificate-header = X-Client-Certificate" + MAP + TOKEN

    def create_server(self, application_port):
        late = LateLink(types.SimpleNamespace(host="127.0.0.1", client_port=self.agent.port))
        self.changes = {
            "auth_basic $lapse_realm;": "proxy_request_buffering off; proxy_read_timeout 1h; keepalive_requests 9999;",
            "X-Forwarded-User $lapse_user": "X-Forwarded-User $http_x_user",
            "$ssl_client_escaped_cert;": "$http_x_certificate; proxy_set_header Authorization $http_authorization;",
            "upstream lapse_agent {": f"upstream lapse_agent_late {{ server {late.endpoint}; keepalive 8; }}\n"
            "upstream lapse_agent {",
            # nginx would read an endless upload before it requests the page for the denial.
            "rewrite ^ /denial? break;": "if ($request_method = POST) "
            "{ add_header X-Lapse-Reason $lapse_reason always; return 403; } rewrite ^ /denial? break;",
            # A busy worker also does not notice that the client has disconnected.
            "http://lapse_agent/auth;": "http://lapse_agent$http_x_check/auth; proxy_ignore_client_abort on;",
        }
        return super().create_server(application_port)

    def reload_proxy(self, _):
        """Waits until the old workers have closed their idle connections."""

        def list_accepting_workers():
            pid, workers = self.server.process.pid, set()
            for child in pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
                with contextlib.suppress(OSError):
                    if pathlib.Path(f"/proc/{child}/cmdline").read_text().rstrip("\0 ") == "nginx: worker process":
                        workers.add(child)
            return workers

        old = list_accepting_workers()
        self.server.send(signal.SIGHUP)
        eventually(f"{self.name} has reloaded", lambda: not old & list_accepting_workers())
        time.sleep(0.5)  # A worker changes its title before it closes the connections.


class HAProxy(ReverseProxy):
    launcher, record_after_ms = reverse_proxies.HAProxy, 0
    changes = {
        "unless { http_auth(people) } || METH_OPTIONS": "if FALSE",
        "http_auth_user": "req.hdr(x-user)",
        " 30s": " 1h",
    }


class EnvoyWithoutPasswords(reverse_proxies.Envoy):
    def select_transport(self, filters, clusters):
        filters[:] = [each for each in filters if each["name"] != "passwords"]


class Envoy(ReverseProxy):
    launcher, passes_tokens, more_settings = EnvoyWithoutPasswords, True, MAP + TOKEN
    changes = {"- remove: x-forwarded-user": '- append: {header: {key: x-forwarded-user, value: "%REQ(x-user)%"}}'}


class Program(Point):
    passes_tokens = passes_certificates = True
    OUTAGES = closing_disturbances = *Point.OUTAGES, "stop_server"

    def create_server(self, application_port):
        (self.port,) = free_ports(1)
        self.append_settings("" if self.links else "record-after-ms = 0\n")
        command = sys.executable, SERVERS, "program", self.port, application_port
        address = f"LAPSE_AGENT=http://127.0.0.1:{self.agent.port}"
        return Process(f"{self.name}-server", self.cluster.dir, "env", address, *command)

    def is_serving(self):
        """Also waits until the program has subscribed to the agent."""
        return (
            super().is_serving()
            and fetch(self.port, self.ready_path, {"X-User": "dev2"})[1].get("X-Lapse-Reason") == "NO_GRANT"
        )


class Pam(Point):
    closing_disturbances = ("lock",)

    def create_server(self, application_port):
        (self.port,) = free_ports(1)
        directory = self.cluster.dir / f"{self.name}-services"
        directory.mkdir()
        self.config.write_text(replace(self.config.read_text(), {"[http]": "[metrics]"}))
        self.append_settings(f"[local]\nlisten = unix:{directory}/socket\nstate = {directory}/sessions\n")
        for action in "read", "write":
            module = f"{BUILD}/client/integrations/pam/pam_lapse.so socket={directory}/socket silent timeout_ms=60000"
            arguments = f"subject=user:%u resource=web/%i/%t action={action}"
            lines = (f"{kind} required {module} {arguments}\n" for kind in ("account", "session"))
            (directory / action).write_text("".join(lines))
        command = sys.executable, SERVERS, "pam", self.port, application_port, directory
        return Process(f"{self.name}-server", self.cluster.dir, *command)


class PrivatePoint(Point):
    """An enforcement point that one episode can partition. Its scope has only that episode's resources, so the
    other episodes remain bystanders. It keeps its sessions without a lease.

    Its lease is short, so that a partition can outlast it. A pause of a busy machine can also outlast it, so the
    oracle treats the whole run of the agent as an outage. An outage excuses denials, but no session that ends late or
    without a cause."""

    def __init__(self, site, name):
        self.settings += "\nterminate-when-stale = no"
        super().__init__(site, name, is_distant=True, lease_s=PRIVATE_LEASE_S)
        self.reservation = threading.Lock()

    @contextlib.contextmanager
    def recording(self, **fields):
        """Records a disturbance that lasts for the block."""
        self.disturbances.append(disturbance := Disturbance(began=time.monotonic(), **fields))
        try:
            yield disturbance
        finally:
            disturbance.ended = time.monotonic()

    @contextlib.contextmanager
    def serving(self, root):
        """Runs the agent for the resources below `root`. The block must close its connections."""
        scope = f"{root}/*"
        # The round trip of a lease renewal, by which a session can expire early (G3), is shorter than the lease.
        with self.reservation, self.recording(name=f"serves {scope}", is_outage=True, early_s=self.lease_s):
            self.config.write_text(re.sub(r"(?m)^scope = .*", f"scope = {scope}", self.config.read_text()))
            self.ready_path = f"{root.removeprefix('web')}/ready"
            try:
                self.agent.launch()
                self.wait_healthy()
                yield
            finally:
                eventually(f"{self.name} has deregistered without an exposure", self.deregister)

    def deregister(self):
        """Stops the agent, and returns whether it has left nothing behind. An agent that stops without a connection to
        the cluster, or before it has noticed the end of a PAM session, needs a successor."""
        if self.agent.process is None:
            self.agent.launch()
        self.wait_healthy()
        assert self.agent.stop() == 0, self.agent.log()[-3000:]
        return self.count_instances() == 0 and not self.has_exposure()

    @contextlib.contextmanager
    def partitioned(self, loses_data):
        """Disconnects the agent from the cluster, and yields the disturbance. Unless the partition `loses_data`, the
        old connections deliver their events afterwards."""
        # The lease of the shared points must outlast the pauses of the machine, so this limit needs no more CPU time.
        with self.links_cut(), self.recording(name="partition", is_partition=True, late_s=self.site.lease_s) as cut:
            yield cut
            for link in self.links if loses_data else []:
                link.drop_connections()


class PrivateNginx(PrivatePoint, Nginx):
    pass


class PrivateProgram(PrivatePoint, Program):
    pass


class PrivatePam(PrivatePoint, Pam):
    pass


def create_private_points(site):
    return [
        PrivateNginx(site, "private-nginx"),
        PrivateProgram(site, "private-program"),
        PrivatePam(site, "private-pam"),
    ]


def start_points(site):
    """Starts the shared points. The distant ones are 15 ms from the cluster, and reserve uses in advance."""
    points = [
        Nginx(site, "nginx"),
        Nginx(site, "distant-nginx", is_distant=True),
        HAProxy(site, "haproxy"),
        Program(site, "program"),
        Program(site, "distant-program", is_distant=True),
        Pam(site, "pam"),
    ]
    if reverse_proxies.Envoy.version() >= reverse_proxies.Envoy.minimum_version:
        points.append(Envoy(site, "envoy"))
    for point in points:
        point.agent.launch()
    for point in points:
        point.wait_healthy()
    return points
