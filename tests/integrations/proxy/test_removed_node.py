"""Tests that the proxy and the agent no longer trust the login certificates that a removed node has signed
(docs/concepts/failover.md)."""

import datetime
import signal
import unittest

from tests.e2e.cluster.discovery_case import DiscoveryCase
from tests.integrations.common.postgres import Postgres, Session
from tests.integrations.proxy.database_proxy import SCHEMA, Proxy
from tests.support.harness import DOMAIN, LAPSE, Cluster, eventually, postgres_programs, run, spiffe_id

LOGIN_END_OID = "2.25.276240262015322445480800813079893595891.2"


class RemovedNode(DiscoveryCase):
    def forge(self, pki, node_id):
        """Signs a login of dev1 with the node's signer, and returns the name of its files."""
        name, signer = f"signed-by-{node_id}", pki.dir / f"login-signer-{node_id}"
        end = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(hours=1)
        extensions = [
            f"subjectAltName=URI:{spiffe_id('dev1')}",
            "basicConstraints=critical,CA:FALSE",
            "extendedKeyUsage=clientAuth",
            f"{LOGIN_END_OID}=ASN1:GENERALIZEDTIME:{end:%Y%m%d%H%M%SZ}",
        ]
        run(
            "openssl",
            "req",
            "-x509",
            "-config",
            "/dev/null",
            "-subj",
            "/O=test",
            "-newkey",
            "ed25519",
            "-nodes",
            "-keyout",
            pki.dir / f"{name}.key",
            "-out",
            pki.dir / f"{name}.pem",
            "-CA",
            f"{signer}.pem",
            "-CAkey",
            f"{signer}.key",
            *(word for each in extensions for word in ("-addext", each)),
        )
        with open(pki.dir / f"{name}.pem", "a") as chain:
            chain.write(signer.with_suffix(".pem").read_text())
        return name

    @unittest.skipUnless(postgres_programs(), "there is no PostgreSQL server: install postgresql")
    def test_removing_a_node_invalidates_its_signer_and_terminates_its_sessions(self):
        self.cluster = cluster = self.enterContext(Cluster())
        pki = cluster.pki
        removed, kept = cluster.followers()
        run(LAPSE, "pki", "login-authority", "--dir", pki.dir, "--domain", DOMAIN)
        with open(pki.dir / "ca.pem", "a") as ca_file:
            ca_file.write((pki.dir / "login-ca.pem").read_text())
        for node in removed, kept:
            run(LAPSE, "pki", "login-signer", node.id, "--dir", pki.dir)
        stolen, valid = self.forge(pki, removed.id), self.forge(pki, kept.id)
        self.server = self.enterContext(Postgres())
        self.server.sql(SCHEMA)
        proxy = Proxy(self, lease_ms=12000).start()
        self.addCleanup(proxy.stop, signal.SIGINT)
        agent = self.agent(cluster, "agent", cluster.nodes)
        cluster.request_active(actions=["read"])

        def session(person):
            eventually("the proxy admits it", lambda: proxy.psql("read", "select 1", person=person).returncode == 0)
            opened = Session.__new__(Session)
            opened.open("psql", "-XAtq", proxy.conninfo("read", person=person))
            return self.enterContext(opened)

        def is_connected(opened):
            return self.server.sql(f"select count(*) from pg_stat_activity where pid = {opened.pid}") == "1"

        certificates = {person: pki.files(person)[0].read_text() for person in (stolen, valid)}
        sessions = {person: session(person) for person in (stolen, valid)}
        agent.wait_for("ALLOWS", certificate=certificates[stolen])

        self.remove(cluster, removed)
        eventually("the forged session is terminated", lambda: not is_connected(sessions[stolen]))
        self.assertIn("SIGNER_REMOVED", proxy.psql("read", "select 1", person=stolen).stderr)
        agent.wait_for("SIGNER_REMOVED", certificate=certificates[stolen])
        agent.wait_for("ALLOWS", certificate=certificates[valid])
        self.assertEqual(sessions[valid].ask("select 1"), "1")
        kept.process.send_signal(signal.SIGHUP)
        eventually(
            "the node rejects it, too",
            lambda: f"signed by node {removed.id}, which is not a member"
            in cluster.lapse(stolen, "list", "--endpoints", kept.endpoint, "--timeout", "1s", code=None).stderr,
        )
