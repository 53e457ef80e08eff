"""Nodes, enforcement points and commands while DNS is slow or silent, with the C library's own resolver
(docs/concepts/failover.md)."""

import math
import signal
import unittest

import pytest

from tests.fault.named_server import SERVER, HttpServer
from tests.support import namespaces, slow_dns
from tests.support.harness import LAPSE, Cluster, eventually, free_ports, run
from tests.support.proxies import Process, fetch

pytestmark = [pytest.mark.isolated(by=namespaces.mounts), pytest.mark.no_sanitizer]


# Longer than the connect timeouts of nodes and clients, and than the timeout of the webhook below.
SLOW_S = 3
# Shorter than a lookup at a silent server, so a program that waits for the lookup fails the test.
EXIT_TIMEOUT_S = 90


def name_of(node):
    return f"lapse{node.id}.example.org"


class NamedCluster(Cluster):
    """Members and clients refer to the nodes by name. The nodes listen on numeric addresses."""

    def __init__(self):
        super().__init__(places=[(f"127.0.1.{i}", ()) for i in (1, 2, 3)])
        self.zone = {name_of(node): [node.host] for node in self.nodes}
        self.endpoints = ",".join(f"{name_of(node)}:{node.client_port}" for node in self.nodes)
        self.command_cache = self.dir / "cache/lapse/dns-cache"

    @property
    def members(self):
        return ",".join(f"{node.id}={name_of(node)}:{node.peer_port}" for node in self.nodes)

    def environment(self, user):
        return {
            **super().environment(user),
            "LAPSE_ENDPOINTS": self.endpoints,
            "XDG_CACHE_HOME": str(self.dir / "cache"),
        }

    def list_grants(self):
        return self.lapse("operator", "list", timeout=EXIT_TIMEOUT_S)


def read_cache(path):
    lines = path.read_text().splitlines() if path.exists() else []
    return {name: addresses for name, *addresses in map(str.split, lines)}


class Members(unittest.TestCase):
    def setUp(self):
        cluster = NamedCluster()
        self.dns = self.enterContext(slow_dns.NameServer(cluster.zone))
        self.cluster = self.enterContext(cluster)

    def wait_cached(self, node, other):
        eventually(
            "the node has saved its peer's address",
            lambda: read_cache(node.dir / "dns-cache").get(name_of(other)) == [other.host],
        )

    def create_agent(self):
        """Returns the agent, and a function that returns whether the agent holds a lease."""
        certificate, key, ca = self.cluster.pki.files("proxy1")
        http_port, metrics_port = free_ports(2)
        config = self.cluster.dir / "agent.conf"
        config.write_text(
            f"[cluster]\nendpoints = {self.cluster.endpoints}\ncertificate = {certificate}\nkey = {key}\n"
            f"ca-file = {ca}\n"
            f"[point]\nid = web1\nscope = web/*\nstate-directory = {self.cluster.dir}/agent\n"
            f"termination = none\n[http]\nlisten = 127.0.0.1:{http_port}\nproxy = nginx\n"
            f"[metrics]\nlisten = 127.0.0.1:{metrics_port}\n[map all]\nsubject = user:${{header:X-Forwarded-User}}\n"
            "resource = web/all\naction = read\n"
        )
        agent = Process("agent", self.cluster.dir, LAPSE, "agent", "--config", config)
        self.addCleanup(agent.stop, signal.SIGKILL)
        return agent, lambda: fetch(metrics_port, "/readyz")[0] == 200

    def test_nodes_agents_and_commands_restart_while_dns_is_silent(self):
        cluster = self.cluster
        agent, is_deciding = self.create_agent()
        agent.start()
        eventually(
            "the agent has saved all endpoints", lambda: read_cache(cluster.dir / "agent/dns-cache") == cluster.zone
        )
        eventually(
            "the command has saved all endpoints",
            lambda: cluster.list_grants() and read_cache(cluster.command_cache) == cluster.zone,
        )
        for node in cluster.nodes:
            for other in set(cluster.nodes) - {node}:
                self.wait_cached(node, other)
        eventually("the agent holds a lease", is_deciding)
        self.assertEqual(agent.stop(), 0)
        for node in cluster.nodes:
            node.kill()

        self.dns.delay_s = math.inf
        for node in cluster.nodes:
            node.launch()
        cluster.wait_ready()
        agent.start()
        eventually("the restarted agent holds a lease", is_deciding)
        cluster.list_grants()

        for program in (agent, cluster.nodes[0]):
            program.process.terminate()
            self.assertEqual(program.process.wait(EXIT_TIMEOUT_S), 0)
            program.process = None

    def test_late_responses_are_used_when_the_cache_is_damaged(self):
        cluster, node = self.cluster, self.cluster.followers()[0]
        node.kill()
        cluster.command_cache.parent.mkdir(parents=True)
        for path in (node.dir / "dns-cache", cluster.command_cache):
            path.write_bytes(b"lapse1.example.org 127.0.\0\xff")

        self.dns.delay_s = SLOW_S
        node.launch()
        self.assertIn(f"ignoring the DNS cache: line 1 of {cluster.command_cache}", cluster.list_grants().stderr)
        eventually("the node has rejoined", node.is_ready)
        self.assertIn("ignoring the DNS cache", node.log())
        self.wait_cached(node, cluster.leader())

        def is_replaced():
            # On a slow disk, a command can exit before it has saved the file. The next command would use the members'
            # numeric addresses, and exit before its lookups complete.
            for path in cluster.command_cache.parent.glob("members-*"):
                path.unlink()
            return "DNS cache" not in cluster.list_grants().stderr

        eventually("the command has replaced the file", is_replaced)

    def test_a_node_is_found_at_its_new_address_while_dns_is_slow(self):
        cluster, moved = self.cluster, self.cluster.followers()[0]
        others = [node for node in cluster.nodes if node is not moved]
        for node in others:
            self.wait_cached(node, moved)
        self.dns.delay_s = SLOW_S
        moved.kill()
        moved.host = "127.0.1.9"
        self.dns.zone[name_of(moved)] = [moved.host]
        moved.start()
        for node in others:
            self.wait_cached(node, moved)


class OtherServers(unittest.TestCase):
    def setUp(self):
        self.dns = self.enterContext(slow_dns.NameServer({SERVER: ["::1", "127.0.0.1"]}))

    def test_a_webhook_is_delivered_although_a_lookup_exceeds_its_timeout(self):
        cluster = Cluster(nodes=1)
        certificate, key, config = (cluster.dir / name for name in ("receiver.pem", "receiver.key", "webhooks.conf"))
        run(
            "openssl",
            "req",
            "-x509",
            "-newkey",
            "ed25519",
            "-nodes",
            "-subj",
            "/CN=receiver",
            "-addext",
            f"subjectAltName=DNS:{SERVER}",
            "-out",
            certificate,
            "-keyout",
            key,
        )
        receiver = HttpServer(self, certificate, key)
        config.write_text(
            f"[chat]\nurl = https://{SERVER}:{receiver.server_port}/\nca-file = {certificate}\ntimeout = 2s\n"
            "events = APPROVED\n"
        )
        cluster.settings["webhooks-file"] = config
        self.dns.delay_s = SLOW_S
        with cluster:
            eventually("the webhook is in place", lambda: cluster.leader().metric("lapse_webhooks") == 1)
            grant = cluster.request_active()
            eventually(
                "the event is delivered", lambda: any(event["subject"] == grant.id for event in receiver.requests)
            )
