"""Three nodes and two agents in separate network namespaces, and their faults."""

import random
import signal
import time

from tests.support.harness import BULK_REQUESTERS, LAPSE, LAPSED, Cluster, Node, eventually, run
from tests.support.network import Network
from tests.support.proxies import Process

# Nodes that have missed changes often need a snapshot.
SETTINGS = {"raft-snapshot-bytes": "1MiB", "raft-segment-bytes": "4MiB", **BULK_REQUESTERS}
FAULTS = []


def fault(method):
    """Registers a fault. It receives a node, and may leave the network cut."""
    FAULTS.append(method)
    return method


def sleep_up_to(seconds):
    time.sleep(random.uniform(0.1, seconds))


class Deployment:
    def __init__(self, stack):
        """Starts all processes. The ExitStack stops them."""
        self.network = Network(6)
        stack.callback(self.network.close)
        node_hosts, self.agent_hosts = self.network.places[:4], self.network.places[4:]
        places = [(host.address, host.command) for host in node_hosts[:3]]
        self.cluster = stack.enter_context(Cluster(places=places, settings=SETTINGS))
        # One host is always free for the replacement of a node.
        self.hosts = {host.address: host for host in node_hosts}
        self.ports = {node.host: (node.client_port, node.peer_port, node.http_port) for node in self.cluster.nodes}
        self.ports[node_hosts[3].address] = 7400, 7401, 7402
        self.endpoints = ",".join(f"{host}:{ports[0]}" for host, ports in self.ports.items())
        self.agents = [self.create_agent(f"agent{i}", host) for i, host in enumerate(self.agent_hosts)]
        self.sockets = ",".join(f"{self.cluster.dir / agent.name}.sock" for agent in self.agents)
        for agent in self.agents:
            stack.callback(agent.launch().stop, signal.SIGKILL)
            self.cluster.wait_replaced(agent.name)

    def create_agent(self, name, host):
        certificate, key, ca = self.cluster.pki.files("proxy1")
        config = self.cluster.dir / f"{name}.conf"
        config.write_text(
            f"""[cluster]
endpoints = {self.endpoints}
certificate = {certificate}
key = {key}
ca-file = {ca}
[point]
id = {name}
scope = db/*
state-directory = {self.cluster.dir / name}
termination = sessions
[http]
listen = unix:{self.cluster.dir / name}.sock
"""
        )
        return Process(name, self.cluster.dir, *host.command, LAPSE, "agent", "--config", config)

    def inject(self, method):
        """Injects a fault, which hits the leader in two of three cases, and waits for the recovery."""
        sleep_up_to(2)
        node = random.choice([self.cluster.leader(), random.choice(self.cluster.nodes)])
        print(f"{time.strftime('%T', time.gmtime())} {method.__name__} {node.host}")
        method(self, node)
        self.network.heal()
        self.cluster.wait_ready()
        for agent in self.agents:
            assert agent.process.poll() is None, f"{agent.name} has exited"

    def peer_hosts(self, node):
        return [self.hosts[other.host] for other in self.cluster.nodes if other is not node]

    def change_cluster(self, *args):
        return self.cluster.lapse("operator", "cluster", *args, "--timeout", "10s", code=None).returncode

    @fault
    def kill(self, node):
        node.kill()
        sleep_up_to(1)
        node.launch()

    @fault
    def kill_all(self, _):
        for node in self.cluster.nodes:
            node.kill()
        for node in self.cluster.nodes:
            sleep_up_to(0.3)
            node.launch()

    @fault
    def freeze(self, node):
        node.pause()
        sleep_up_to(4)
        node.resume()

    @fault
    def isolate(self, node, **directions):
        self.network.cut([self.hosts[node.host]], self.peer_hosts(node), **directions)
        sleep_up_to(3)

    @fault
    def cut_outgoing(self, node):
        self.isolate(node, back=False)

    @fault
    def cut_incoming(self, node):
        self.isolate(node, there=False)

    @fault
    def cut_link(self, node):
        self.network.cut([self.hosts[node.host]], [random.choice(self.peer_hosts(node))])
        sleep_up_to(3)

    @fault
    def resume_isolated(self, node):
        """A deposed leader resumes with waiting reads, and cannot learn of its successor."""
        node.pause()
        self.isolate(node)
        node.resume()
        sleep_up_to(1)

    @fault
    def isolate_and_kill(self, node):
        """The next quorum must include a node that has missed changes."""
        self.isolate(random.choice([other for other in self.cluster.nodes if other is not node]))
        node.kill()
        self.network.heal()
        sleep_up_to(3)
        node.launch()

    @fault
    def transfer(self, _):
        eventually("the leadership is transferred", lambda: self.change_cluster("transfer") == 0)

    @fault
    def replace(self, old):
        """Adds a node and removes another one, which clients can still reach for a while."""
        cluster = self.cluster
        (host,) = set(self.hosts) - {node.host for node in cluster.nodes}
        place = *self.hosts[host].command, "env", f"LAPSED_NODE_JOIN={cluster.members}"
        new = Node(cluster, cluster.nodes[-1].id + 1, self.ports[host], host, place)
        cluster.pki.issue(f"node{new.id}", f"lapse/node/{new.id}", [host])
        name = cluster.call("operator", "Cluster", "Status").cluster
        run(LAPSED, "join", "--cluster", name, "--node-id", new.id, "--data-dir", new.dir)
        cluster.nodes.append(new.launch())
        eventually("the node is added", lambda: self.change_cluster("add-node", new.id, f"{host}:{new.peer_port}") == 0)

        def list_roles():
            return [member.role for member in cluster.call("operator", "Cluster", "Status", new).nodes]

        eventually("there are four voters", lambda: list_roles() == ["voter"] * 4)
        if random.random() < 0.5:
            self.isolate(old)
        cluster.nodes.remove(old)
        try:
            removal = "remove-node", old.id, "--discard-audit-records"
            eventually("the node is removed", lambda: self.change_cluster(*removal) in (0, 3))
            self.network.heal()
            sleep_up_to(2)
        finally:
            old.kill()

    @fault
    def cut_agent(self, _):
        there, back = random.choice([(True, True), (True, False), (False, True)])
        self.network.cut([random.choice(self.agent_hosts)], self.hosts.values(), there, back)
        sleep_up_to(5)

    @fault
    def isolate_with_agent(self, node):
        self.network.cut([self.hosts[node.host], random.choice(self.agent_hosts)], self.peer_hosts(node))
        sleep_up_to(5)

    @fault
    def freeze_agent(self, _):
        agent = random.choice(self.agents)
        agent.send(signal.SIGSTOP)
        sleep_up_to(5)
        agent.send(signal.SIGCONT)

    @fault
    def kill_agent(self, _):
        agent = random.choice(self.agents)
        agent.stop(signal.SIGKILL)
        sleep_up_to(1)
        agent.launch()
