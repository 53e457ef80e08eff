"""The system under test: three nodes and five enforcement points, each in its own network namespace, and the resources
behind the points.

    client -> nginx + lapse agent (web1, web2) -> WebSocket echo server
    psql   -> lapse proxy                      -> PostgreSQL, database "postgres"
    psql   ------------------------------------> PostgreSQL, database "stock"    <- lapse provisioner
    client -> lapse mcp                        -> MCP server, a child process for each session

A partition separates members from each other. Clients, the CLI and PostgreSQL stay reachable.
"""

import contextlib
import pathlib
import signal
import threading

import psycopg2

import network
import peers
import test_connections
import test_proxy
from gateway import Gateway
from harness import LAPSE, Cluster, free_ports
from postgres import Postgres
from provisioner import Provisioner
from proxies import Process, shipped, write_nginx

PROVISIONED_SCHEMA = """
CREATE ROLE stock_read; CREATE ROLE archive_read; CREATE ROLE lapse_provisioner LOGIN;
GRANT pg_signal_backend, pg_read_all_stats TO lapse_provisioner;
GRANT stock_read, archive_read TO lapse_provisioner WITH ADMIN OPTION;
REVOKE CONNECT ON DATABASE stock FROM PUBLIC;
GRANT CONNECT ON DATABASE stock TO lapse_provisioner, stock_read;
"""


class Member:
    """A node or an enforcement point. `program` is the harness's object for it, which has `start`, `process` and
    `log_path`."""

    def __init__(self, name, kind, place, program, stop_signal=signal.SIGTERM):
        self.name, self.kind, self.place, self.program, self.stop_signal = name, kind, place, program, stop_signal
        self.lock = threading.Lock()  # Held by the fault that controls the process.

    def __repr__(self):
        return self.name

    @property
    def process(self):
        return self.program.process

    def start(self):
        with self.place.entered():
            self.program.start()

    def stop(self, number):
        """Sends the signal, waits for the process and returns its exit code."""
        return self.program.kill(number) if self.kind == "node" else self.program.stop(number)

    def helper_pids(self):
        """Returns the descendants that run `lapse` or one of its executables: the proxy's watchdog, the gateway's
        supervisors, the agent's privileged helper."""

        def descendants(pid):
            for children in pathlib.Path(f"/proc/{pid}/task").glob("*/children"):
                for child in map(int, children.read_text().split()):
                    if any(executable.samefile(f"/proc/{child}/exe") for executable in LAPSE.parent.glob("lapse*")):
                        yield child
                        yield from descendants(child)

        pids = []
        with contextlib.suppress(OSError):  # A process exited during the scan.
            pids.extend(descendants(self.process.pid))
        return pids


class Deployment:
    """Starts everything. There is no teardown: the sandbox removes all processes and files."""

    lease_ms = 3000
    agent_names = "web1", "web2"

    def __init__(self):
        self.network = network.Network(3)
        places = list(self.network.places)
        self.cluster = self.create_cluster([(place.address, place.command) for place in places]).__enter__()
        self.dir = self.cluster.dir
        self.nodes = [Member(f"node{node.id}", "node", place, node) for node, place in zip(self.cluster.nodes, places)]
        self.start_postgres()
        self.dir.chmod(0o755)  # The workers of nginx run as another user.
        self.web_users = self.dir / "users"
        self.web_users.touch(0o644)
        self.web_port, self.agent_port = free_ports(2)
        self.agents = [self.create_agent(name, self.network.add_place()) for name in self.agent_names]
        self.proxy = Member(
            "pg-proxy",
            "proxy",
            self.network.add_place(),
            test_proxy.Proxy(self, "pg-proxy", lease_ms=self.lease_ms),
            signal.SIGINT,
        )
        self.provisioner = Member(
            "pg-provisioner", "provisioner", self.network.add_place(), self.configure_provisioner("stock")
        )
        self.gateway = self.create_gateway(self.network.add_place())
        self.points = [*self.agents, self.proxy, self.provisioner, self.gateway]
        self.members = self.nodes + self.points
        for point in self.points:
            point.start()

    def create_cluster(self, places):
        return Cluster(places=places)

    def start_postgres(self):
        # With "mmap", a killed server leaves nothing in /dev/shm.
        self.server = Postgres({"dynamic_shared_memory_type": "mmap"}).start()
        self.superuser = psycopg2.connect(self.server.conninfo())
        self.superuser.autocommit = True
        for statements in (test_proxy.SCHEMA, "CREATE DATABASE stock", PROVISIONED_SCHEMA):
            self.sql(statements)

    def sql(self, statement, *parameters):
        """Runs a statement as the superuser and returns the first column of its result."""
        with self.superuser.cursor() as cursor:
            cursor.execute(statement, parameters or None)
            return [row[0] for row in cursor] if cursor.description else []

    def create_agent(self, name, place):
        """Starts nginx and the echo server, and returns the agent that protects them."""
        with place.entered():
            application = test_connections.Application()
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
        certificate, key, ca = self.cluster.pki.files("proxy1")
        config = self.dir / f"{name}.conf"
        config.write_text(
            f"""
[cluster]
endpoints = {",".join(node.endpoint for node in self.cluster.nodes)}
certificate = {certificate}
key = {key}
ca-file = {ca}
[point]
id = {name}
scope = {name}/*
lease-ms = {self.lease_ms}
state-directory = {self.dir / f"{name}-state"}
[http]
listen = 127.0.0.1:{self.agent_port}
proxy = nginx
[connections]
ports = {self.web_port}
[map all]
subject = user:${{header:X-Forwarded-User}}
resource = {name}/${{path}}
action = read
"""
        )
        return Member(name, "agent", place, Process(name, self.dir, LAPSE, "agent", "--config", config))

    def configure_provisioner(self, database):
        """Writes the provisioner's file for one database, "stock" or "archive". The file takes effect at the next
        start."""
        return Provisioner(
            self.cluster,
            "pg-provisioner",
            f"""
[database {database}]
kind = postgresql
resource = db/prod/{database}
server = {self.server.conninfo("lapse_provisioner", "stock")}
role.read = {database}_read
""",
            self.lease_ms,
        )

    def create_gateway(self, place):
        self.tool_server = peers.Server(self.dir)
        settings = f"[access]\nrequests = no\n[point]\nstate-directory = {self.dir / 'mcp-tools-state'}\n"
        self.mcp = Gateway(
            self.cluster, "tools", self.tool_server.command("old"), more=settings, lease_ms=self.lease_ms
        )
        program = Process("mcp-tools", self.dir, LAPSE, "mcp", "--config", self.mcp.file, *self.mcp.command)
        return Member("mcp-tools", "gateway", place, program, signal.SIGINT)
