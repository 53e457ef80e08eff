"""The network paths between agents and nodes that G11 covers, and the faults that the agents must survive on each.

The nodes share one network namespace. The agents, their users and HAProxy run in a second one, the site. A test file
needs `pytest.mark.isolated(by=namespaces.mounts)`."""

import contextlib
import dataclasses
import signal
import socket
import socketserver
import sys
import threading
import time
import types

from tests.support import network
from tests.support.agent import Agent
from tests.support.harness import LONG_LEASES, ROOT, Cluster, eventually, free_ports, principal, run
from tests.support.proxies import Process, fetch
from tests.support.slow_dns import NameServer
from tests.support.steady import steady_requests

INTERRUPTION_S = 1
N_AGENTS = 3
SINGLE_NODE_WARNING = "only one node is reachable"


@dataclasses.dataclass
class Topology:
    hides_nodes: bool = True  # The addresses that the nodes advertise drop all packets from the site.
    translates_addresses: bool = False  # The seeds are public addresses, which nftables translates.
    has_proxy: bool = False  # The seeds lead to HAProxy, which does not terminate TLS.
    routes_by_name: bool = False  # All seeds share one port of HAProxy, which selects the node by the TLS server name.


TOPOLOGIES = {
    "direct": Topology(hides_nodes=False),
    "nat": Topology(translates_addresses=True),
    "proxy": Topology(has_proxy=True),
    "router": Topology(has_proxy=True, routes_by_name=True),
}


class Echo(socketserver.StreamRequestHandler):
    """The protected resource. It responds to an HTTP request, and then echoes each line."""

    def handle(self):
        with contextlib.suppress(ConnectionError):
            while self.rfile.readline().strip():
                pass
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
            for line in self.rfile:
                self.wfile.write(line)


def echoes(session):
    try:
        session.sendall(b"ping\n")
        return session.recv(100) == b"ping\n"
    except ConnectionError:
        return False


class RemoteSite:
    """A running cluster, and the path to it. The calling thread stays in the site until `stack` is closed."""

    def __init__(self, stack, topology):
        self.stack, self.topology = stack, topology
        self.network = stack.enter_context(contextlib.closing(network.Network(2)))
        at_nodes, at_site = self.network.places
        stack.enter_context(at_site.entered())
        settings = dict(LONG_LEASES)
        if topology.hides_nodes:
            settings["listen-advertise-client"] = lambda node: f"192.0.2.{node.id}:7400"
            network.ip("neigh", "add", "10.77.0.253", "lladdr", network.NOBODY, "dev", "eth0")
            network.ip("route", "add", "192.0.2.0/24", "via", "10.77.0.253")
        places = [(at_nodes.address, at_nodes.command)] * 3
        self.cluster = stack.enter_context(Cluster(settings=settings, places=places))
        self.seeds = self.start_haproxy() if topology.has_proxy else list(self.cluster.nodes)
        if topology.translates_addresses:
            self.seeds = self.start_nat(at_nodes)

    def start_nat(self, at_nodes):
        """Forwards one public address to each node, and returns those seeds. The nodes see another source address."""
        public = {node: f"203.0.113.{node.id}" for node in self.cluster.nodes}
        rules = ["add table nat"]
        rules += [f"add chain nat {hook} {{ type nat hook {hook} priority 0; }}" for hook in ("prerouting", "input")]
        rules += ["add rule nat input ct status dnat snat to 10.77.0.200"]
        for node, address in public.items():
            rules += [f"add rule nat prerouting ip daddr {address} tcp dport 7400 dnat to {node.endpoint}"]
        run(*at_nodes.command, "nft", "; ".join(rules))
        network.ip("route", "add", "203.0.113.0/24", "via", at_nodes.address)
        return [types.SimpleNamespace(endpoint=f"{address}:7400") for address in public.values()]

    def start(self, process):
        self.stack.callback(process.stop, signal.SIGKILL)
        return process.start()

    def start_haproxy(self):
        """Starts HAProxy, and returns the seeds that lead through it."""
        nodes, config = self.cluster.nodes, self.cluster.dir / "haproxy.cfg"
        self.admin_port, *ports = free_ports(1 + len(nodes))
        lines = ["global", f"stats socket 127.0.0.1:{self.admin_port} level admin", "nbthread 1", "maxconn 200"]
        lines += ["defaults", "mode tcp", "timeout connect 2s", "timeout client 5m", "timeout server 5m"]
        for node in nodes:
            lines += [f"backend node{node.id}", f"server lapsed {node.endpoint}"]
        if self.topology.routes_by_name:
            names = {node.id: f"lapse{node.id}.example.org" for node in nodes}
            self.stack.enter_context(NameServer({name: ["127.0.0.1"] for name in names.values()}))
            lines += ["frontend router", f"bind 127.0.0.1:{ports[0]}", "tcp-request inspect-delay 1m"]
            lines += ["tcp-request content accept if { req.ssl_hello_type 1 }"]
            lines += [f"use_backend node{n} if {{ req.ssl_sni {name} }}" for n, name in names.items()]
            endpoints = [f"{name}:{ports[0]}" for name in names.values()]
        else:
            endpoints = [f"127.0.0.1:{port}" for port in ports]
            for node, endpoint in zip(nodes, endpoints):
                lines += [f"frontend to{node.id}", f"bind {endpoint}", f"default_backend node{node.id}"]
        config.write_text("\n".join(lines) + "\n")
        self.start(Process("haproxy", self.cluster.dir, "haproxy", "-f", config))
        return [types.SimpleNamespace(endpoint=endpoint) for endpoint in endpoints]

    def command_haproxy(self, *commands):
        """Applies each command to the servers of all nodes."""
        line = ";".join(f"{each} server node{node.id}/lapsed" for each in commands for node in self.cluster.nodes)
        with socket.create_connection(("127.0.0.1", self.admin_port)) as admin:
            admin.sendall(line.encode() + b"\n")
            assert admin.makefile().read().strip() == ""

    def protect(self, agent):
        """Starts a resource behind the example proxy, which uses `agent`. Returns the port of that proxy."""
        resource = self.stack.enter_context(socketserver.ThreadingTCPServer(("127.0.0.1", 0), Echo))
        threading.Thread(target=resource.serve_forever, args=[0.1], daemon=True).start()
        self.stack.callback(resource.shutdown)
        (port,) = free_ports(1)
        command = ["env", f"LAPSE_AGENT=http://127.0.0.1:{agent.port}", sys.executable, "-B"]
        command += [ROOT / "docs/examples/http_proxy.py", f"127.0.0.1:{port}", "%s:%d" % resource.server_address]
        self.start(Process(f"{agent.name}-proxy", self.cluster.dir, *command))
        return port

    def grant(self, user):
        """Returns the ID of a new grant, and the Authorization header with its token."""
        fields = {"resource": "web/reports", "actions": ["read"], "justification": "reports", "duration_ms": 600_000}
        grant = self.cluster.grants(user, "Request", subject=principal(user), **fields).grant
        self.cluster.grants("oncall", "Approve", grant_id=grant.id)
        token = self.cluster.output(user, "token", grant.id, node=self.cluster.nodes[0]).strip()
        return grant.id, {"Authorization": f"Bearer {token}"}

    def open_session(self, port, headers):
        eventually("the proxy admits the user", lambda: fetch(port, "/", headers)[0] == 200)
        session = self.stack.enter_context(socket.create_connection(("127.0.0.1", port), timeout=60))
        session.sendall(f"GET / HTTP/1.1\r\nAuthorization: {headers['Authorization']}\r\n\r\n".encode())
        assert session.recv(100).startswith(b"HTTP/1.1 200")
        return session

    def wait_for_streams(self, nodes, n_agents):
        """Waits until each agent has its stream and its second stream at one of `nodes`."""
        for name in "lapse_point_streams", "lapse_second_streams":
            eventually(f"{name} is {n_agents}", lambda: sum(node.metric(name) for node in nodes) == n_agents)

    def find_busiest_node(self):
        return max(self.cluster.nodes, key=lambda node: node.metric("lapse_point_streams"))


def kill_node(site):
    node = site.find_busiest_node()
    node.kill()
    return node


def freeze_node(site):
    node = site.find_busiest_node()
    node.pause()
    return node


def interrupt_path(site):
    """Drops all packets between the site and the nodes. A proxy also closes its existing and new connections."""
    started = time.monotonic()
    site.network.cut(site.network.places[:1], site.network.places[1:])
    if site.topology.has_proxy:
        site.command_haproxy("disable", "shutdown sessions")
    time.sleep(INTERRUPTION_S)
    site.network.heal()
    if site.topology.has_proxy:
        site.command_haproxy("enable")
    print(f"the interruption lasted up to {time.monotonic() - started:.2f} s")  # A busy machine prolongs it.


# Each function returns the node that has failed, if any.
FAULTS = {"killed": kill_node, "frozen": freeze_node, "interrupted": interrupt_path}


def check_failover(topology, fault, lease_ms):
    """Checks that the fault never interrupts a bystander, and that all agents enforce a revocation afterwards."""
    with contextlib.ExitStack() as stack:
        site = RemoteSite(stack, TOPOLOGIES[topology])
        options = {"scope": "web/*", "stores_state": True, "point": f"lease-ms = {lease_ms}\ntermination = sessions"}
        agents = [site.start(Agent(site.cluster, f"web{i}", site.seeds, **options)) for i in range(N_AGENTS)]
        stack.callback(lambda: print(*(agent.log()[-2000:] for agent in agents), sep="\n"))
        ports = [site.protect(agent) for agent in agents]
        (_, bystander), (revoked_id, revoked) = site.grant("dev1"), site.grant("dev2")
        sessions = [site.open_session(port, user) for user in (bystander, revoked) for port in ports]
        site.wait_for_streams(site.cluster.nodes, N_AGENTS)

        def expect_status(headers, status):
            statuses = [fetch(port, "/", headers)[0] for port in ports]
            assert statuses == [status] * N_AGENTS, statuses

        with steady_requests(lambda: expect_status(bystander, 200), pause_s=lease_ms / 1000 / 30):
            failed = FAULTS[fault](site)
            time.sleep(lease_ms / 1000 + 1)  # Every lease from before the fault expires.
            assert all(map(echoes, sessions)), "G11: a valid session was terminated"
            healthy = [node for node in site.cluster.nodes if node is not failed]
            site.wait_for_streams(healthy, N_AGENTS)
            site.cluster.output("operator", "revoke", revoked_id, "--reason", "done", node=healthy[0])
            assert list(map(echoes, sessions)) == [True] * N_AGENTS + [False] * N_AGENTS
            expect_status(revoked, 403)
        assert not any(SINGLE_NODE_WARNING in agent.log() for agent in agents)
