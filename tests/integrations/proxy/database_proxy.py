"""Runs `lapse proxy` in front of a real PostgreSQL server."""

import contextlib
import pathlib
import signal
import socket
import ssl
import struct
import subprocess
import tempfile
import threading
import unittest

from tests.support.harness import INTEGRATIONS_LAPSE, Cluster, eventually, free_ports, postgres_programs
from tests.integrations.common.postgres import Postgres, Session
from tests.support.proxies import Process

WAIT_ENFORCED = {"wait": 2}  # The value 2 means ENFORCED.
RESOURCE = "db/prod/orders"
SCHEMA = """
CREATE ROLE lapse_proxy LOGIN; GRANT pg_signal_backend, pg_read_all_stats TO lapse_proxy;
CREATE ROLE orders_read LOGIN VALID UNTIL '1970-01-01'; CREATE ROLE orders_write LOGIN VALID UNTIL '1970-01-01';
CREATE ROLE other LOGIN;
REVOKE TEMPORARY ON DATABASE postgres FROM PUBLIC;
GRANT TEMPORARY ON DATABASE postgres TO orders_read, orders_write, other;
CREATE TABLE orders (id int PRIMARY KEY, state text);
INSERT INTO orders SELECT n, 'new' FROM generate_series(1, 100) n;
GRANT SELECT ON orders TO orders_read, orders_write; GRANT UPDATE ON orders TO orders_write;
"""
SYNC = (b"S", b"")


def query(sql):
    return b"Q", f"{sql}\0".encode()


def parse(sql, name=""):
    return b"P", f"{name}\0{sql}\0\0\0".encode()


class Proxy(Process):
    def __init__(
        self, test, name="proxy", port=None, lease_ms=None, point="", identity="proxy1", is_advertised=False, **settings
    ):
        self.point, self.identity, self.is_advertised = point, identity, is_advertised
        self.lease = f"lease-ms = {lease_ms}" if lease_ms else ""
        self.port, self.metrics_port = port or free_ports(1)[0], free_ports(1)[0]
        self.cluster, self.server, self.dir = test.cluster, test.server, test.cluster.dir
        self.statements = self.dir / f"{name}.jsonl"
        command = INTEGRATIONS_LAPSE, "proxy", "--config", self.write(name, settings)
        super().__init__(name, self.dir, *command, ready_port=self.metrics_port)

    def write(self, name, settings):
        certificate, key, ca_file = self.cluster.pki.files(self.identity)
        lines = {
            "resource": RESOURCE,
            "server": f"unix:{self.server.socket}",
            "database": "postgres",
            "session-roles": "no",
            "role.read": "orders_read",
            "role.write": "orders_write",
            "statements": self.statements,
            **settings,
        }
        if "ca_file" in lines:
            lines["ca-file"] = lines.pop("ca_file")
        path = self.dir / f"{name}.conf"
        path.write_text(
            f"""[cluster]
endpoints = {",".join(node.endpoint for node in self.cluster.nodes)}
certificate = {certificate}
key = {key}
ca-file = {ca_file}
[point]
id = {name}
{self.lease}
{self.point}
[metrics]
listen = 127.0.0.1:{self.metrics_port}
[proxy]
listen = 127.0.0.1:{self.port}
{f"address = postgresql://localhost:{self.port}" if self.is_advertised else ""}
[database orders]
"""
            + "".join(f"{key} = {value}\n" for key, value in lines.items() if value is not None)
        )
        return path

    # The Session class calls this method.
    def conninfo(self, user, database="orders", person="dev1"):
        certificate, key, ca_file = self.cluster.pki.files(person)
        return (
            f"host=127.0.0.1 port={self.port} user={user} dbname={database} sslmode=verify-ca sslrootcert={ca_file} "
            f"sslcert={certificate} sslkey={key}"
        )

    def psql(self, user, sql, **more):
        return subprocess.run(
            ["psql", "-XAtqv", "ON_ERROR_STOP=1", self.conninfo(user, **more), "-c", sql],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
        )


class Raw:
    """A client that sends arbitrary protocol messages."""

    def __init__(self, proxy, user="read", person="dev1", options="", waits=True):
        """With `waits`, reads the responses to the login."""
        certificate, key, ca_file = proxy.cluster.pki.files(person)
        context = ssl.create_default_context(cafile=ca_file)
        context.check_hostname = False
        context.load_cert_chain(certificate, key)
        plain = socket.create_connection(("127.0.0.1", proxy.port))
        if not waits:  # Otherwise the startup message can be 40 ms late, and a later client overtakes this login.
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        plain.sendall(struct.pack("!II", 8, 80877103))
        assert plain.recv(1) == b"S"
        self.socket = context.wrap_socket(plain)
        parameters = f"user\0{user}\0database\0orders\0options\0{options}\0\0".encode()
        self.socket.sendall(struct.pack("!II", 8 + len(parameters), 3 << 16) + parameters)
        self.file = self.socket.makefile("rb")
        for kind, body in iter(self.read, None) if waits else ():
            if kind == b"K":
                self.key, self.pid = body, int.from_bytes(body[:4], "big")
            assert kind != b"E", body
            if kind == b"Z":
                break

    def read(self):
        """Returns the next message, or None when the connection is closed."""
        try:
            head = self.file.read(5)
            return (head[:1], self.file.read(struct.unpack("!I", head[1:])[0] - 4)) if len(head) == 5 else None
        except (ConnectionError, ssl.SSLError):
            return None

    def send(self, *messages):
        self.socket.sendall(b"".join(kind + struct.pack("!I", len(body) + 4) + body for kind, body in messages))

    def ask(self, *messages):
        """Sends the messages and reads until the server is ready for the next query. No error may occur."""
        self.send(*messages)
        while (response := self.read())[0] != b"Z":
            assert response[0] != b"E", response

    def cancel(self, port):
        with socket.create_connection(("127.0.0.1", port)) as plain:
            plain.sendall(struct.pack("!II", 16, 80877102) + self.key)

    def close(self):
        self.file.close()
        self.socket.close()


class Client(Raw):
    """A raw client that summarizes the responses."""

    def responses(self, n_ready=1):
        """Reads up to the given number of ReadyForQuery messages. Returns the types of the messages, with the SQLSTATE
        of each error and the status of each ReadyForQuery."""
        types = []
        while n_ready > 0:
            kind, body = self.read()
            if kind == b"E":
                self.error = body.decode()
            types.append(
                kind.decode() + {b"E": body.partition(b"\0C")[2][:5], b"Z": body}.get(kind, b"").decode(),
            )
            n_ready -= kind == b"Z"
        return types

    def exchange(self, *messages):
        self.send(*messages)
        return self.responses()

    def last_error(self, *messages):
        """Sends the messages, and returns the last error before the proxy closes the connection."""
        self.send(*messages)
        self.socket.settimeout(30)
        return [body for kind, body in iter(self.read, None) if kind == b"E"][-1].decode()


class Relay:
    """Forwards a socket to `server`. It calls `hooks[marker]` once, before it forwards a request that contains the
    marker, and closes the connection instead if the hook returns True."""

    def __init__(self, test, server):
        self.server, self.hooks = server, {}
        self.path = f"{test.enterContext(tempfile.TemporaryDirectory())}/.s.PGSQL.5432"
        self.listener = test.enterContext(socket.create_server(self.path, family=socket.AF_UNIX))
        test.addCleanup(self.listener.shutdown, socket.SHUT_RDWR)
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def receive_request(self, client):
        data = client.recv(65536)
        markers = [marker for marker in list(self.hooks) if marker in data]
        return b"" if markers and self.hooks.pop(markers[0])() else data

    def serve(self, client):
        with contextlib.suppress(OSError), client, socket.socket(socket.AF_UNIX) as server:
            first = self.receive_request(client)
            server.connect(str(self.server.socket))
            server.sendall(first)
            responses = threading.Thread(target=self.copy, args=(lambda: server.recv(65536), client), daemon=True)
            responses.start()
            self.copy(lambda: self.receive_request(client), server)
            responses.join()

    @staticmethod
    def copy(receive, target):
        with contextlib.suppress(OSError):
            while data := receive():
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)


@unittest.skipUnless(postgres_programs(), "PostgreSQL is not installed: install postgresql")
class ProxyCase(unittest.TestCase):
    """Provides a cluster, a PostgreSQL server and a proxy in front of the server."""

    make_server = Postgres

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster())
        cls.server = cls.enterClassContext(cls.make_server())
        cls.server.sql(SCHEMA)
        cls.proxy = Proxy(cls, point=f"state-directory = {cls.cluster.dir}/proxy.state").start()
        cls.addClassCleanup(cls.stop_proxy)
        eventually("the proxy is checking access", lambda: "no access" in cls.proxy.psql("read", "select 1").stderr)

    @classmethod
    def stop_proxy(cls):
        """Stops the proxy, which must still be running and must exit cleanly."""
        code = cls.proxy.stop(signal.SIGINT)
        assert code == 0, f"the proxy exited {code}:\n{cls.proxy.log()[-6000:]}"

    def grant(self, *actions, **fields):
        granted = self.cluster.request_active(resource=RESOURCE, actions=actions or ("read",), **fields)
        self.addCleanup(self.cluster.lapse, "oncall", "revoke", granted.id, "--reason", "the test is over", code=None)
        return granted.id

    def revoke(self, grant):
        return self.cluster.grants("oncall", "Revoke", grant_id=grant, reason="seen enough", **WAIT_ENFORCED)

    def revoked(self, grant):
        """Revokes the grant. Returns whether the revocation was reported as enforced, and the command's output."""
        done = self.cluster.lapse("oncall", "revoke", grant, "--reason", "laptop stolen", code=None)
        return done.returncode == 0, done.stdout + done.stderr

    def is_enforced(self, grant):
        # 1 is OUTCOME_ENFORCED.
        return self.cluster.call("operator", "Enforcement", "GetBarrier", grant_id=grant).barrier.outcome == 1

    def wait_enforced(self, grant):
        eventually("no exposure matches the revocation", lambda: self.is_enforced(grant), pause_s=0.2)

    def session(self, user="read", **more):
        """Opens a persistent psql session. Retries, because the proxy may receive a new grant with a short delay."""
        eventually("the proxy admits the session", lambda: self.proxy.psql(user, "select 1", **more).returncode == 0)
        return self.enterContext(Session(self.proxy, user, "orders"))

    def client(self, user="read", person="dev1"):
        """Like `session`, but returns a Client."""
        eventually("the proxy admits the session", lambda: self.proxy.psql(user, "", person=person).returncode == 0)
        return self.enterContext(contextlib.closing(Client(self.proxy, user, person)))

    def watchdog(self):
        return int(pathlib.Path(f"/proc/{self.proxy.process.pid}/task/{self.proxy.process.pid}/children").read_text())

    def assert_told(self, session, why):
        """Asserts that psql prints `why` when it is given its next statement."""
        session.send("select 'still here'")
        self.assertIn(why, session.process.communicate()[0])

    def backends(self):
        return self.server.backends("orders_read") + self.server.backends("orders_write")

    def ended(self, session):
        eventually("the backend process has exited", lambda: session.pid not in self.backends())
