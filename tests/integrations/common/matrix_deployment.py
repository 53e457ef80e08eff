"""The system under test of test_matrix.py: the deployment of the chaos tests, with host names, logins, SCIM and a
webhook.

Every client runs on its own Machine, a network namespace. The test determines which node a client uses by removing the
routes to the other nodes. """

import http.server
import os
import pathlib
import ssl
import threading
import types

from tests.chaos.deployment import Deployment
from tests.e2e.scim.senders import Issuer, ScimCluster
from tests.support import network
from tests.support.harness import LONG_LEASES, Node, eventually, run
from tests.support.slow_dns import NameServer
from tests.support.webhook_receiver import Receiver

RECEIVER_NAME = "hooks.example.org"


class NamedNode(Node):
    """A node that its peers and clients know by name."""

    @property
    def name(self):
        return f"lapse{self.id}.example.org"

    @property
    def endpoint(self):
        return f"{self.name}:{self.client_port}"

    @property
    def address(self):
        return f"{self.host}:{self.client_port}"


class NamedCluster(ScimCluster):
    def __init__(self, places):
        super().__init__(
            3,
            places=places,
            settings=LONG_LEASES
            | {
                "listen-client": lambda node: node.address,
                "listen-login": lambda node: f"{node.host}:{self.login_ports[node.id - 1]}",
                "webhooks-file": lambda node: self.dir / f"webhooks{node.id}.conf",
            },
        )
        self.nodes = [
            NamedNode(self, node.id, (node.client_port, node.peer_port, node.http_port), node.host, node.place)
            for node in self.nodes
        ]

    @property
    def members(self):
        return ",".join(f"{node.id}={node.name}:{node.peer_port}" for node in self.nodes)

    def make(self):
        super().make()
        for node in self.nodes:
            for file in self.pki.files(f"node{node.id}")[:2]:
                file.unlink()
            self.pki.issue(f"node{node.id}", f"lapse/node/{node.id}", [node.name, node.host, "localhost"])
        self.start_receiver()

    def start_receiver(self):
        """Starts the receiver of the webhook. Each node posts to its own path, which identifies the sender of a
        delivery."""
        self.pki.issue("receiver", "workload/receiver", [RECEIVER_NAME])
        certificate, key, ca = self.pki.files("receiver")
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(certificate, key)
        self.receiver = Receiver(network.BRIDGE)
        server = self.receiver.server
        server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        server.handle_error = lambda *_: None  # A killed node resets its connection.
        for node in self.nodes:
            (self.dir / f"webhooks{node.id}.conf").write_text(
                f"[tickets]\nurl = https://{RECEIVER_NAME}:{server.server_port}/{node.id}\nca-file = {ca}\n"
                "events = REVOKED\ntimeout = 60s\n"
            )

    def channel(self, user, node):
        """The test's own calls use addresses, so that slow DNS does not affect them."""
        return super().channel(user, types.SimpleNamespace(endpoint=node.address))

    def renew(self, user, node):
        """Leaves the old channel open, because other threads may have calls on it."""
        self._channels.pop((user, node.id), None)


class MatrixDeployment(Deployment):
    # An enforcement point leaves a frozen or partitioned node after half of its lease. The other half is the
    # margin for a busy machine.
    lease_ms = 18000
    agent_names = ("web",)

    def __init__(self):
        super().__init__()
        self.issuer, self.login_lock = Issuer().__enter__(), threading.Lock()
        for node in self.nodes:
            self.serve_issuer(node.place)
        self.cluster.apply_issuer(self.issuer)
        self.cluster.lapse("operator", "cluster", "roles", "set", "group:staff", "requester", "--yes")

    def create_cluster(self, places):
        cluster = NamedCluster(places)
        os.environ["XDG_CACHE_HOME"] = str(cluster.dir / "cache")
        zone = {node.name: [node.host] for node in cluster.nodes} | {RECEIVER_NAME: [network.BRIDGE]}
        self.dns = NameServer(zone, network.BRIDGE).__enter__()
        return cluster

    def log_in(self, person, node):
        """Runs `lapse login` with the address of one node."""
        with self.login_lock:
            self.issuer.people[person.name], self.issuer.person = {
                "preferred_username": person.name,
                "groups": ["staff"],
            }, person.name
            person.lapse(
                "login",
                f"{node.name}:{self.cluster.login_ports[node.id - 1]}",
                "--trust",
                self.cluster.pki.dir / "ca.pem",
            )

    def serve_issuer(self, place):
        """Makes the OpenID provider reachable on the loopback interface of a namespace, because Lapse accepts plain
        HTTP only there."""
        with place.entered():
            server = http.server.ThreadingHTTPServer(
                self.issuer.server.server_address, self.issuer.server.RequestHandlerClass
            )
        threading.Thread(target=server.serve_forever, daemon=True).start()


class Machine:
    """The network namespace of one client."""

    def __init__(self, place, nodes):
        self.place, self.nodes, self.unreachable = place, nodes, []

    def pin(self, node):
        """Makes `node` the only reachable node, and resets the connections to the other nodes."""
        self.unreachable = [other.host for other in self.nodes if other is not node]
        self.change_routes("add")
        run(*self.place.command, "ss", "--kill", "--tcp", " or ".join(f"dst {host}" for host in self.unreachable))

    def unpin(self):
        self.change_routes("delete")

    def change_routes(self, verb):
        run(
            *self.place.command,
            "ip",
            "-batch",
            "-",
            input="".join(f"route {verb} unreachable {host}\n" for host in self.unreachable),
        )

    def connected_nodes(self):
        """Returns the nodes to which the kernel lists an established connection."""
        peers = run(
            *self.place.command, "ss", "--no-header", "--numeric", "--tcp", "state", "established"
        ).stdout.split()
        return [node for node in self.nodes if node.address in peers]

    def count_connection_attempts(self):
        """Returns the number of TCP connections that were initiated in this namespace. The kernel does not count an
        attempt without a route."""
        lines = pathlib.Path(f"/proc/{self.place.holder.pid}/net/snmp").read_text().splitlines()
        names, values = (line.split() for line in lines if line.startswith("Tcp:"))
        return int(values[names.index("ActiveOpens")])

    def unpin_after_attempt(self, start):
        """Calls `start`, waits until the program that it starts has tried the pinned node, and restores the routes.
        Returns the result of `start`."""
        attempts = self.count_connection_attempts()
        result = start()
        eventually("the client tries the failed node", lambda: self.count_connection_attempts() > attempts)
        self.unpin()
        return result
