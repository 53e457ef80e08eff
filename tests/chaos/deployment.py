"""The system under test: three nodes and the enforcement points, each in its own network namespace, and the resources
behind the points.

    client -> nginx + lapse agent (web1, web2) -> WebSocket echo server
    psql   -> lapse proxy                      -> PostgreSQL, database "postgres"
    client -> lapse mcp                        -> MCP server, a child process for each session

FullDeployment adds two standbys, containers and pods. A partition separates members from each other. Clients, the
CLI and PostgreSQL stay reachable.
"""

import concurrent.futures
import contextlib
import functools
import re
import signal
import threading

from tests.chaos.containers import Container, Sidecar, create_nodejs_example, list_descendants
from tests.chaos.databases import Database, ReplicatedDatabase
from tests.integrations.mcp import peers
from tests.integrations.mcp.gateway import Gateway
from tests.support import network
from tests.integrations.common.postgres import major_version
from tests.integrations.proxy.database_proxy import RESOURCE, SCHEMA, Proxy
from tests.support.harness import LAPSE, Cluster, free_ports, principal
from tests.support.proxies import Process, shipped, write_nginx
from tests.support.streams import Application

IDLE_GRANT_MS = 8 * 3600 * 1000


class Member:
    """A node or an enforcement point. `program` is the harness's object for it, which has `start`, `process` and
    `log_path`."""

    def __init__(self, name, kind, place, program, stop_signal=signal.SIGTERM):
        self.name, self.kind, self.place, self.program, self.stop_signal = name, kind, place, program, stop_signal
        self.lock = threading.Lock()  # Held by the fault that controls the process.
        self.siblings = [self]  # The enforcement points that protect the same resource.
        self.application = None  # The process that shares a pod with this sidecar.
        # The proxy's or the gateway's resource, and the harness's object with the port for its clients.
        self.resource = self.listener = None

    def __repr__(self):
        return self.name

    @property
    def process(self):
        return self.program.process

    @property
    def pid(self):
        """The PID of the main process."""
        return self.program.find_pids()[1] if isinstance(self.program, Container) else self.process.pid

    def has_id(self, point_id):
        """Returns whether the ID belongs to this enforcement point, or to one of its earlier containers or pods."""
        return bool(re.fullmatch(rf"{self.name}(-\d+)?", point_id))

    def start(self):
        with self.place.entered():
            self.program.launch()

    def stop(self, number):
        """Sends the signal, waits for the process and returns its exit code."""
        return self.program.kill(number) if self.kind == "node" else self.program.stop(number)

    def helper_pids(self):
        """Returns the descendants that run `lapse` or one of its executables: the proxy's watchdog, the gateway's
        supervisors, the agent's privileged helper."""
        pids = []
        for pid in list_descendants(self.pid):
            with contextlib.suppress(OSError):  # The process has exited.
                if any(executable.samefile(f"/proc/{pid}/exe") for executable in LAPSE.parent.glob("lapse*")):
                    pids.append(pid)
        return pids


class ChunkEchoServer(Application):
    """Responds to a chunked POST with the same chunks, while the request is still open."""

    def upload(self, connection, _):
        connection.sendall(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
        while data := connection.recv(4096):
            connection.sendall(data)


class Deployment:
    """Starts everything. There is no teardown: the sandbox removes all processes and files."""

    lease_ms = 3000
    agent_names = "web1", "web2"
    has_session_roles = False

    def __init__(self):
        self.network = network.Network(3)
        places = list(self.network.places)
        self.cluster = self.create_cluster([(place.address, place.command) for place in places]).__enter__()
        # A long run exceeds the quota. A prober has none, and the previous release would reject limits.bulk-requesters.
        self.cluster.lapse("operator", "cluster", "roles", "set", principal("dev1"), "requester", "prober", "--yes")
        self.dir = self.cluster.dir
        self.nodes = [Member(f"node{node.id}", "node", place, node) for node, place in zip(self.cluster.nodes, places)]
        self.database = self.create_database()
        self.server = self.database.servers[0]
        self.sql(SCHEMA)
        self.dir.chmod(0o755)  # The workers of nginx run as another user.
        self.web_users = self.dir / "users"
        self.web_users.touch(0o644)
        self.web_port, self.agent_port = free_ports(2)
        self.tool_server = peers.Server(self.dir)
        self.points = self.create_points()
        self.members = self.nodes + self.points
        for point in self.points:
            point.start()

    def create_cluster(self, places):
        return Cluster(places=places)

    def create_database(self):
        return Database()

    def create_points(self):
        self.agents = [self.create_agent(name) for name in self.agent_names]
        self.proxy = self.create_proxy("pg-proxy", **self.describe_servers())
        self.gateway = self.create_gateway("tools")
        return [*self.agents, self.proxy, self.gateway]

    def sql(self, statement, *parameters):
        """Runs a statement on the primary as the superuser, and returns the first column of its result."""
        return self.database.query_primary(statement, *parameters)

    def start_nginx(self, name, place):
        """Starts nginx and the echo server behind it."""
        with place.entered():
            application = Application()
            site = shipped(
                "dist/nginx/lapse.conf",
                {
                    "unix:/run/lapse-agent/http.sock": f"127.0.0.1:{self.agent_port}",
                    "127.0.0.1:8080": f"127.0.0.1:{self.web_port}",
                    "127.0.0.1:8081": f"127.0.0.1:{application.port}",
                    "/etc/nginx/users": str(self.web_users),
                    "location / {": "location / { proxy_read_timeout 1h;",
                },
            )
            nginx = f"{name}-nginx"
            Process(
                nginx,
                self.dir,
                "nginx",
                "-p",
                self.dir,
                "-e",
                self.dir / f"{nginx}.log",
                "-c",
                write_nginx(self.dir, site, nginx),
            ).start()

    def write_agent_config(self, point_id, scope, settings):
        """`settings` continues the section [point]."""
        certificate, key, ca = self.cluster.pki.files("proxy1")
        config = self.dir / f"{point_id}.conf"
        config.write_text(
            f"""
[cluster]
endpoints = {",".join(node.endpoint for node in self.cluster.nodes)}
certificate = {certificate}
key = {key}
ca-file = {ca}
[point]
id = {point_id}
scope = {scope}
lease-ms = {self.lease_ms}
state-directory = {self.dir / f"{point_id}-state"}
{settings}"""
        )
        return config

    def format_nginx_settings(self, name):
        return f"""
[http]
listen = 127.0.0.1:{self.agent_port}
proxy = nginx
[map all]
subject = user:${{header:X-Forwarded-User}}
resource = {name}/${{path}}
action = read
"""

    def configure_agent(self, name, *scopes):
        """Writes the file of an agent that closes connections. The file takes effect at the next start."""
        settings = f"{self.format_nginx_settings(name)}[connections]\nports = {self.web_port}\n"
        return self.write_agent_config(name, "\nscope = ".join(scopes), settings)

    def create_agent(self, name):
        place = self.network.add_host()
        self.start_nginx(name, place)
        config = self.configure_agent(name, f"{name}/*")
        return Member(name, "agent", place, Process(name, self.dir, LAPSE, "agent", "--config", config))

    def describe_servers(self):
        """Returns the settings with which a proxy reaches the primary."""
        return {"server": f"unix:{self.server.socket}"}

    def create_proxy(self, name, resource=RESOURCE, **settings):
        state = f"state-directory = {self.dir / f'{name}-state'}"
        proxy = Proxy(self, name, lease_ms=self.lease_ms, point=state, resource=resource, **settings)
        member = Member(name, "proxy", self.network.add_host(), proxy, signal.SIGINT)
        member.resource, member.listener = resource, proxy
        return member

    def create_gateway(self, server_name):
        name, command = f"mcp-{server_name}", self.tool_server.command("old")
        settings = f"[access]\nrequests = no\n[point]\nstate-directory = {self.dir / f'{name}-state'}\n"
        gateway = Gateway(self.cluster, server_name, command, more=settings, lease_ms=self.lease_ms)
        program = Process(name, self.dir, LAPSE, "mcp", "--config", gateway.file, *gateway.command)
        member = Member(name, "gateway", self.network.add_host(), program, signal.SIGINT)
        member.resource, member.listener = f"mcp/{server_name}/*", gateway
        return member

    def add_idle_grants(self, count):
        """Creates grants that are in the scope of every enforcement point. Their users never connect."""

        def grant(number):
            self.cluster.request_active(None, IDLE_GRANT_MS, "*", f"user:staff{number}", ["read"])

        with concurrent.futures.ThreadPoolExecutor(16) as pool:
            list(pool.map(grant, range(count)))


class FullDeployment(Deployment):
    """Adds what the routine operations (operations.py) require: two standbys, three containers and two pods."""

    def __init__(self, has_session_roles=False):
        """`has_session_roles` applies to the two proxies of the primary."""
        self.has_session_roles = has_session_roles
        super().__init__()

    def create_database(self):
        return ReplicatedDatabase(self.cluster.pki)

    def describe_servers(self):
        addresses = ",".join(f"{network.BRIDGE}:{server.port}" for server in self.database.servers[:2])
        session_roles = "yes" if self.has_session_roles else "no"
        return {"server": addresses, "ca_file": self.cluster.pki.dir / "ca.pem", "session-roles": session_roles}

    def create_points(self):
        if self.has_session_roles:
            self.sql(
                "ALTER ROLE orders_read NOLOGIN; ALTER ROLE orders_write NOLOGIN; ALTER ROLE lapse_proxy CREATEROLE"
            )
            self.sql("ALTER ROLE orders_read SET work_mem = '5MB'")
            if major_version() >= 16:
                self.sql("GRANT orders_read, orders_write TO lapse_proxy WITH ADMIN TRUE, INHERIT FALSE, SET FALSE")
        points = super().create_points()
        self.sibling_proxy = self.create_proxy("pg-sibling", **self.describe_servers())
        self.proxy.siblings = self.sibling_proxy.siblings = [self.proxy, self.sibling_proxy]
        for role in "reports_read", "reports_write":
            self.sql(f"CREATE ROLE {role} LOGIN VALID UNTIL '1970-01-01'")
        # This proxy uses a socket, so its location includes its host name.
        self.local_proxy = self.create_proxy(
            "pg-local",
            "db/prod/reports",
            server=f"unix:{self.database.replica.socket}",
            **{"role.read": "reports_read", "role.write": "reports_write"},
        )
        self.container_gateway = self.create_gateway("container")
        containers = [self.sibling_proxy, self.local_proxy, self.container_gateway]
        for point in containers:
            point.program = Container(point.program, self.dir / f"{point.name}.conf")

        settings = f"termination = sessions\n[http]\nlisten = 127.0.0.1:{self.agent_port}\n"
        self.nodejs = self.create_sidecar("nodejs", "Node.js", "web/*", settings)
        with self.nodejs.place.entered():
            example = create_nodejs_example(self.dir, self.agent_port, self.web_port, ChunkEchoServer().port)
            self.nodejs.application = example.start()
        settings = f"termination = none{self.format_nginx_settings('web3')}"
        self.check_only = self.create_sidecar("web3", "check-only", "web3/*", settings)
        self.start_nginx("web3", self.check_only.place)
        return [*points, *containers, self.nodejs, self.check_only]

    def create_sidecar(self, name, kind, scope, settings):
        write_config = functools.partial(self.write_agent_config, scope=scope, settings=settings)
        return Member(name, kind, self.network.add_host(), Sidecar(name, self.dir, write_config))
