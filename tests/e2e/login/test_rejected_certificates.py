"""Tests that running programs keep a working certificate when a renewal delivers one that their CA file rejects
(docs/operations/certificates.md#rejected-certificates), and that an older CA file undoes no revocation."""

import json
import shutil
import signal
import socket
import ssl
import unittest

from tests.support.agent import Agent
from tests.support.harness import DOMAIN, LAPSE, LAPSED, Pki, eventually, free_ports, run
from tests.support.login_cluster import LoginCluster
from tests.support.proxies import fetch


class Rejected(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(LoginCluster(nodes=1))
        self.node, self.pki = self.cluster.nodes[0], self.cluster.pki
        self.foreign = Pki(self.cluster.dir / "foreign")

    def install(self, name):
        for suffix in "key", "pem":
            shutil.copy(self.foreign.dir / f"{name}.{suffix}", self.pki.dir)

    def revoke(self, name):
        run(LAPSE, "pki", "revoke", self.pki.dir / f"{name}.pem", "--dir", self.pki.dir)

    def trust(self, name):
        with open(self.pki.dir / "ca.pem", "a") as ca_file:
            ca_file.write((self.foreign.dir / name).read_text())

    def test_a_node_keeps_its_certificates_and_applies_a_new_crl(self):
        cluster, node = self.cluster, self.node
        self.foreign.issue("node1", "lapse/node/1", [node.host])
        self.install("node1")
        eventually("the node raises the alert", lambda: node.metric("lapse_certificate_rejected") == 1)
        eventually("the login port rejects it", lambda: "login port certificates not reloaded" in node.log())
        self.revoke("dev2")
        eventually("the CRL applies", lambda: cluster.lapse("dev2", "list", "--timeout", "2s", code=None).returncode)
        cluster.lapse("dev1", "list")
        context = ssl.create_default_context(cafile=self.pki.dir / "server-ca.crt")
        with socket.create_connection((node.host, cluster.login_ports[0])) as connection:
            context.wrap_socket(connection, server_hostname=node.host).close()
        status = json.loads(cluster.output("operator", "cluster", "status", "--output", "json"))
        summaries = " ".join(finding["summary"] for finding in status["findings"])
        self.assertRegex(summaries, "node1.pem: the certificate's issuer is not in the CA file")
        checked = run(LAPSED, *node.flags(), "--check-config", check=False)
        self.assertNotEqual(checked.returncode, 0)
        self.assertIn("issuer is not in the CA file", checked.stderr)

        self.trust("ca.pem")
        eventually("the alert is cleared", lambda: node.metric("lapse_certificate_rejected") == 0)
        run(LAPSE, "pki", "login-authority", "--dir", self.foreign.dir, "--domain", DOMAIN)
        run(LAPSE, "pki", "login-signer", 1, "--dir", self.foreign.dir)
        self.install("login-signer-1")
        eventually("the node rejects the signer", lambda: "the signer's login CA is not in" in node.log())
        self.assertEqual(node.metric("lapse_certificate_rejected"), 1)

    def test_an_older_ca_file_undoes_no_revocation(self):
        cluster, node, ca_file = self.cluster, self.node, self.pki.dir / "ca.pem"

        def is_accepted(name):
            return cluster.lapse(name, "list", "--timeout", "2s", code=None).returncode == 0

        older = ca_file.read_text()
        self.revoke("dev2")
        eventually("the CRL applies", lambda: not is_accepted("dev2"))
        ca_file.write_text(older)
        self.revoke("auditor")
        eventually("the other CRL applies", lambda: not is_accepted("auditor"))
        self.assertRegex(node.log(), r'the CA file lacks revocations of an earlier CRL.*"certificates":1\b')
        self.assertEqual((is_accepted("dev1"), is_accepted("dev2")), (True, False))

        with open(ca_file, "a") as appended:
            appended.write("  -----BEGIN X509 CRL-----\n")
        eventually("the node rejects the file", lambda: node.metric("lapse_certificate_rejected") == 1)
        self.assertRegex(node.log(), r"ca.pem:\d+: this PEM block is indented")

        kept = node.dir / "kept-crls.pem"
        node.kill(signal.SIGTERM)
        ca_file.write_text(older)
        kept.write_bytes(kept.read_bytes() + b"\0" * 100)
        node.start()
        self.assertIn("cannot read or save the kept CRLs", node.log())
        self.assertEqual([is_accepted(name) for name in ("dev1", "dev2", "auditor")], [True, False, False])

        node.kill(signal.SIGTERM)  # The documented way to undo a revocation.
        kept.unlink()
        node.start()
        self.assertTrue(is_accepted("dev2"))

    def test_an_agent_keeps_its_certificate_and_applies_a_new_crl(self):
        (port,) = free_ports(1)
        state = self.cluster.dir / "agent-state"
        self.cluster.request_active()
        self.pki = self.pki.copy(self.cluster.dir / "agent-pki")
        agent = Agent(
            self.cluster, "agent", [self.node], point=f"state-directory = {state}\n[metrics]\nlisten = 127.0.0.1:{port}"
        )
        config = self.cluster.dir / "agent.conf"
        config.write_text(config.read_text().replace(str(self.cluster.pki.dir), str(self.pki.dir)))
        self.addCleanup(agent.start().stop)
        agent.wait_for("ALLOWS")
        self.foreign.issue("proxy1", "workload/proxy1")
        self.install("proxy1")
        eventually("the agent raises the alert", lambda: "_rejected 1\n" in fetch(port, "/metrics")[2])
        self.node.kill()
        self.node.start()
        self.cluster.wait_ready()
        self.cluster.request_active(resource="db/prod/later")
        agent.wait_for("ALLOWS", resource="db/prod/later")
        older = (self.pki.dir / "ca.pem").read_text()
        self.revoke("node1")  # Only the agent receives this CRL, so the node keeps the connection open.
        agent.wait_for("FAILED")
        eventually("the agent logs the reason", lambda: "was revoked by its CA" in agent.log())
        (self.pki.dir / "ca.pem").write_text(older)
        eventually("the agent logs the older CA file", lambda: "the CA file lacks revocations" in agent.log())
        agent.stop()
        logged = len(agent.log())
        agent.launch()
        eventually("the restarted agent rejects the node", lambda: "was revoked by its CA" in agent.log()[logged:])
