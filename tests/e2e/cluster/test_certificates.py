"""Tests the expiry and renewal of certificates in a running cluster. Renewal needs no signal, and nodes warn before
expiry."""
import concurrent.futures
import json
import os
import pathlib
import shutil
import socket
import ssl
import tempfile
import unittest
import unittest.mock

import pytest

from tests.support.harness import FAKETIME, LAPSE, Cluster, eventually, run, set_clock

pytestmark = pytest.mark.no_sanitizer


def shown_certificate(cluster, node):
    """Returns the certificate that the node presents to new connections, as PEM."""
    certificate, key, ca = cluster.pki.files("operator")
    context = ssl.create_default_context(cafile=ca)
    context.load_cert_chain(certificate, key)
    context.check_hostname = False
    context.set_alpn_protocols(["h2"])
    with socket.create_connection((node.host, node.client_port), timeout=60) as connection:
        with context.wrap_socket(connection) as tls:
            return ssl.DER_cert_to_PEM_cert(tls.getpeercert(binary_form=True))


def renew(cluster, node, *clock):
    """Replaces the node's certificate and key. `clock` is a command prefix that fakes the time of issue."""
    for path in cluster.pki.files(f"node{node.id}")[:2]:
        path.unlink()
    run(
        *clock,
        LAPSE,
        "pki",
        "issue",
        f"lapse/node/{node.id}",
        "--dir",
        cluster.pki.dir,
        "--name",
        f"node{node.id}",
        "--host",
        node.host,
        "--host",
        "localhost",
    )


def days_left(node, metric):
    return node.metric(metric) / 86400


def days_to_expiry(cluster, asked, node):
    """Returns the days until the certificate of `node` expires, according to `lapse cluster status` at the node
    `asked`."""
    status = json.loads(cluster.output("operator", "cluster", "status", "--output", "json", node=asked))
    ends = next(of.get("certificate_expires_ms", 0) for of in status["nodes"] if int(of["id"]) == node.id)
    return (int(ends) - int(status["time_ms"])) / 86_400_000


class Secrets:
    """A node's files as Kubernetes mounts them: symbolic links into a directory, which is itself a link that is
    replaced on update."""

    def __init__(self, cluster, node):
        self.cluster, self.node, self.versions = cluster, node, 0
        self.dir = cluster.dir / "secrets"
        self.dir.mkdir()
        names = [path.name for path in cluster.pki.files(f"node{node.id}")]
        self.publish(*names)
        for name in names:
            (self.dir / name).symlink_to(f"..data/{name}")
        for setting, name in zip(("tls-certificate", "tls-key", "tls-ca-file"), names):
            cluster.settings[setting] = self.dir / name

    def publish(self, *changed):
        """Publishes a new version, in which only the `changed` files are copied from the PKI directory."""
        self.versions += 1
        fresh = self.dir / f"..{self.versions}"
        if self.versions == 1:
            fresh.mkdir()
        else:
            shutil.copytree(self.dir / "..data", fresh)
        for name in changed:
            shutil.copy(self.cluster.pki.dir / name, fresh / name)
        (self.dir / "..new").symlink_to(fresh.name)
        os.replace(self.dir / "..new", self.dir / "..data")


class CaFiles(unittest.TestCase):
    def setUp(self):
        self.dir = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.pki("init", "--domain", "example.org")

    def pki(self, *args):
        run(LAPSE, "pki", *args, "--dir", self.dir)

    def verify(self, name, *options):
        done = run("openssl", "verify", *options, self.dir / f"{name}.pem", check=False)
        return done.stdout + done.stderr

    def test_concurrent_revocations_are_all_kept(self):
        names = [f"dev{n}" for n in range(12)]
        for name in *names, "bystander":
            self.pki("issue", f"user/{name}")
        with concurrent.futures.ThreadPoolExecutor(len(names)) as pool:
            list(pool.map(lambda name: self.pki("revoke", self.dir / f"{name}.pem"), names))
        options = "-crl_check", "-CAfile", self.dir / "ca.pem"
        for name in names:
            self.assertIn("certificate revoked", self.verify(name, *options))
        self.assertIn(": OK", self.verify("bystander", *options))

    def test_the_file_for_standard_clients_has_only_the_server_cas(self):
        server_ca = self.dir / "server-ca.crt"
        old_ca = server_ca.read_text()
        self.assertEqual(old_ca, (self.dir / "ca.pem").read_text())
        for name in "ca.pem", "ca.key":
            (self.dir / name).unlink()
        self.pki("init", "--domain", "example.org")
        new_ca = server_ca.read_text()
        self.pki("login-authority", "--domain", "example.org")
        (self.dir / "ca.pem").write_text(new_ca + (self.dir / "login-ca.pem").read_text() + old_ca)
        for name in "dev1", "proxy":
            self.pki("issue", f"user/{name}")
        self.pki("revoke", self.dir / "dev1.pem")
        self.assertEqual(server_ca.read_text(), new_ca + old_ca)
        self.assertIn(": OK", self.verify("proxy", "-CAfile", server_ca))


class Renewal(unittest.TestCase):
    def test_renewed_files_are_used_without_a_signal_and_a_mismatched_pair_is_ignored(self):
        with Cluster(nodes=1) as cluster:
            node = cluster.nodes[0]
            node.kill()
            secrets = Secrets(cluster, node)
            node.start()
            cluster.wait_ready()
            old = shown_certificate(cluster, node)
            renew(cluster, node)

            secrets.publish("node1.pem")
            eventually(
                "the node logs that the key does not match", lambda: "does not belong to the certificate" in node.log()
            )
            self.assertEqual(shown_certificate(cluster, node), old)

            secrets.publish("node1.key")
            new = cluster.pki.dir.joinpath("node1.pem").read_text()
            eventually("the new certificate is shown", lambda: shown_certificate(cluster, node).strip() in new)
            self.assertNotEqual(shown_certificate(cluster, node), old)
            self.assertEqual(node.log().count("certificates not reloaded"), 1)

    @unittest.skipUnless(FAKETIME, "faketime is not installed")
    def test_all_nodes_warn_about_an_expiring_certificate_until_it_is_renewed(self):
        with Cluster(nodes=2) as cluster:
            first, second = cluster.nodes
            term = cluster.status(first).term
            renew(cluster, second, "env", f"LD_PRELOAD={FAKETIME}", "FAKETIME=-355d")
            eventually(
                "node 1 warns about the certificate of node 2",
                lambda: "another node's certificate expires soon" in first.log(),
            )
            eventually(
                "node 2 warns about its own certificate", lambda: "this node's certificate expires soon" in second.log()
            )
            eventually(
                "both nodes show the expiry in their metrics",
                lambda: all(
                    0 < days_left(node, "lapse_node_certificates_remaining_seconds") < 11 for node in cluster.nodes
                ),
            )
            self.assertLess(days_to_expiry(cluster, first, second), 11)
            self.assertGreater(days_to_expiry(cluster, first, first), 360)

            renew(cluster, second)
            eventually("node 1 sees the new one", lambda: days_to_expiry(cluster, first, second) > 360)
            eventually("no alarm is left", lambda: days_left(first, "lapse_node_certificates_remaining_seconds") > 360)
            self.assertEqual(cluster.status(first).term, term, "a new certificate is no reason to change the leader")

            second.kill()
            self.assertGreater(
                days_to_expiry(cluster, first, second), 360, "the expiry must also be known for a node that is down"
            )


class Clock(unittest.TestCase):
    @unittest.skipUnless(FAKETIME, "faketime is not installed")
    def test_a_wall_clock_step_of_years_expires_no_certificate(self):
        with Cluster(nodes=1) as cluster:
            node, clock = cluster.nodes[0], cluster.dir / "clock"
            set_clock(clock, "+0")
            node.kill()
            node.place = [
                "env",
                f"LD_PRELOAD={FAKETIME}",
                f"FAKETIME_TIMESTAMP_FILE={clock}",
                "FAKETIME_NO_CACHE=1",
                "FAKETIME_DONT_FAKE_MONOTONIC=1",
            ]
            node.start()
            cluster.wait_ready()
            eventually(
                "certificates are judged by cluster time", lambda: node.metric("lapse_certificate_remaining_seconds")
            )
            for step in "+7168d", "-7168d":
                set_clock(clock, step)
                # Use a new connection, because an open one is rechecked only once a minute.
                cluster.renew("operator", node)
                self.assertEqual(cluster.status(node).state, "leader")

    @unittest.skipUnless(FAKETIME, "faketime is not installed")
    def test_a_node_whose_clock_is_an_hour_slow_takes_part_after_all_certificates_were_renewed(self):
        class OldCertificates(Cluster):
            def make(self):
                with unittest.mock.patch.dict(os.environ, LD_PRELOAD=FAKETIME, FAKETIME="-10d"):
                    super().make()

        with OldCertificates() as cluster:
            slow = cluster.nodes[2]
            slow.kill()
            slow.place = ["env", f"LD_PRELOAD={FAKETIME}", "FAKETIME=-1h", "FAKETIME_DONT_FAKE_MONOTONIC=1"]
            slow.start()
            for node in cluster.nodes:
                renew(cluster, node)
                new = cluster.pki.files(f"node{node.id}")[0].read_text()
                eventually(
                    "the node presents the new certificate", lambda: shown_certificate(cluster, node).strip() in new
                )
            slow.kill()
            slow.launch()
            eventually("the slow node is ready with its stored cluster time", slow.is_ready)
            slow.kill()
            (slow.dir / "clock").unlink()  # Simulates a reboot.
            slow.launch()
            eventually("the node infers from its new certificate that its clock is slow", slow.is_ready)
