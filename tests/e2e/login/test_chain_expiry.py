"""Tests that an intermediate CA that is only in the certificate files is reported before it expires."""

import json
import unittest

import pytest

from tests.e2e.login.intermediate_ca import IntermediateCluster
from tests.support.agent import Agent
from tests.support.harness import FAKETIME, LAPSE, LAPSED, Cluster, eventually, free_ports, run, spiffe_id
from tests.support.proxies import fetch

pytestmark = pytest.mark.no_sanitizer

DAY_S = 86400
NAME = 'the CA certificate "CN=ours" in the chain of'
PORT_SETTINGS = {"login-port": ("login-certificate", "login-key"), "scim-port": ("scim-certificate", "scim-key")}


class ChainCluster(IntermediateCluster):
    """The CA file has the root instead of the intermediate. Node 1 has separate certificates for its ports."""

    def __init__(self):
        super().__init__(nodes=2, roles=False)
        self.leaves = {}

    def sign_intermediate(self, days):
        """Returns the intermediate's certificate with another expiry. If `days` is negative, it has expired."""
        root = "-CA", self.root / "ca.pem", "-CAkey", self.root / "ca.key"
        request = run("openssl", "req", "-new", "-key", self.dir / "ours/ca.key", "-subj", "/CN=ours").stdout
        extensions = self.dir / "ours/extensions"
        clock = ("env", f"LD_PRELOAD={FAKETIME}", f"FAKETIME={2 * days}d") if days < 0 else ()
        options = *root, "-days", abs(days), "-extfile", extensions
        return run(*clock, "openssl", "x509", "-req", *options, input=request).stdout

    def install_chain(self, name, days, extra=""):
        certificate = self.pki.files(name)[0]
        leaf = self.leaves.setdefault(name, certificate.read_text())
        certificate.with_suffix(".new").write_text(leaf + self.sign_intermediate(days) + extra)
        certificate.with_suffix(".new").rename(certificate)

    def make(self):
        super().make()
        flags = [f"--listen-scim=127.0.0.1:{free_ports(1)[0]}"]
        for name, settings in PORT_SETTINGS.items():
            self.pki.issue(name, f"workload/{name}", ["127.0.0.1"])
            flags += [f"--{setting}={path}" for setting, path in zip(settings, self.pki.files(name))]
        common_flags = self.nodes[0].flags
        self.nodes[0].flags = lambda: common_flags() + flags
        for name in "node1", "node2", "operator", "proxy1", *PORT_SETTINGS:
            self.install_chain(name, 700)
        (self.pki.dir / "ca.pem").write_text(
            (self.root / "ca.pem").read_text() + (self.pki.dir / "login-ca.pem").read_text()
        )


class ChainExpiry(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(ChainCluster())

    def wait_for_findings(self, *owners):
        def find_owners():
            status = json.loads(self.cluster.output("operator", "cluster", "status", "--output", "json"))
            findings = [each["summary"] for each in status["findings"] if each["name"] == "certificate_expiring"]
            return [summary.split(" expires in 1d")[0] for summary in findings]

        eventually(f"the status reports {owners}", lambda: find_owners() == [f"{NAME} {owner}" for owner in owners])

    def test_the_chains_of_a_node_and_of_its_ports_are_reported_until_they_are_renewed(self):
        cluster, (first, second) = self.cluster, self.cluster.nodes
        for name in "node1", *PORT_SETTINGS:
            with self.subTest(name):
                cluster.install_chain(name, 2)
                self.wait_for_findings("node 1")
                self.assertIn(f"{NAME} node 1", cluster.lapse("operator", "cluster", "check", code=1).stdout)
                eventually("the metric", lambda: first.metric("lapse_certificate_remaining_seconds") <= 2 * DAY_S)
                self.assertGreater(second.metric("lapse_certificate_remaining_seconds"), 30 * DAY_S)
                cluster.install_chain(name, 700)
                self.wait_for_findings()
        self.assertIn('"ca":"CN=ours"', first.log())

    def test_a_renewed_intermediate_replaces_the_links_that_would_expire_with_the_old_one(self):
        cluster, (first, second) = self.cluster, self.cluster.nodes

        def read_days_left():
            status = cluster.status(second)
            return (status.nodes[0].certificate_expires_ms - status.time_ms) / 1000 / DAY_S

        cluster.install_chain("node1", 2)
        first.kill()
        first.launch()
        eventually("the link has the short chain", lambda: 1 < read_days_left() <= 2)
        cluster.install_chain("node1", 700)
        eventually("the link has the renewed chain", lambda: read_days_left() > 30)

    def test_the_chain_of_a_point_is_reported_by_the_point_and_by_all_nodes(self):
        cluster, (metrics_port,) = self.cluster, free_ports(1)
        cluster.lapse("operator", "cluster", "roles", "set", spiffe_id("proxy1"), "enforcer")
        cluster.install_chain("proxy1", 2)
        settings = f"discover-endpoints = no\n[metrics]\nlisten = 127.0.0.1:{metrics_port}"
        self.addCleanup(Agent(cluster, "web", cluster.nodes[:1], settings=settings).start().stop)
        self.wait_for_findings("point web")
        for node in cluster.nodes:
            eventually("each node names the CA", lambda: f"{NAME} point web" in cluster.status(node).verdict)
        page = fetch(metrics_port, "/metrics")[2]
        (line,) = [line for line in page.splitlines() if line.startswith("lapse_guard_certificate_remaining_seconds")]
        self.assertLessEqual(float(line.split()[1]), 2 * DAY_S)
        cluster.install_chain("proxy1", 700)
        self.wait_for_findings()

    @unittest.skipUnless(FAKETIME, "faketime is not installed")
    def test_an_expired_intermediate_is_named_unless_the_chain_does_not_need_it(self):
        cluster, node = self.cluster, self.cluster.nodes[0]
        for name in "node1", *PORT_SETTINGS:
            with self.subTest(name):
                cluster.install_chain(name, -1)
                checked = run(LAPSED, *node.flags(), "--check-config", check=False)
                self.assertIn(f"{NAME} {cluster.pki.files(name)[0]} has expired", checked.stderr)
                cluster.install_chain(name, 700)
        cluster.install_chain("operator", -1)
        self.assertIn(NAME, cluster.output("operator", "whoami", code=2))
        cluster.install_chain("operator", 700, extra=cluster.sign_intermediate(-1))
        cluster.lapse("operator", "whoami")


class ScimOnlyCluster(Cluster):
    """The login port is off, and the SCIM port presents login.certificate, which expires in two days."""

    def make(self):
        super().make()
        names = "--name", "port", "--host", "127.0.0.1"
        run(LAPSE, "pki", "issue", "workload/port", "--dir", self.pki.dir, *names, "--days", 2)
        self.settings["listen-scim"] = f"127.0.0.1:{free_ports(1)[0]}"
        self.settings.update(zip(PORT_SETTINGS["login-port"], self.pki.files("port")))


class ScimWithoutLoginPort(unittest.TestCase):
    def test_the_certificate_that_the_port_inherits_is_reported(self):
        (node,) = self.enterContext(ScimOnlyCluster(nodes=1, roles=False)).nodes
        eventually("the metric", lambda: DAY_S < node.metric("lapse_certificate_remaining_seconds") <= 2 * DAY_S)
