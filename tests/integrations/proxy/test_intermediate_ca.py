"""Tests `lapse proxy` and psql in a cluster whose trust anchor is an intermediate CA."""

import unittest

import pytest

from tests.e2e.login.intermediate_ca import IntermediateCluster
from tests.integrations.common.postgres import Postgres
from tests.integrations.proxy.database_proxy import SCHEMA, Proxy
from tests.support.harness import DOMAIN, eventually, postgres_programs, run

pytestmark = pytest.mark.no_sanitizer


class IntermediateCa(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(IntermediateCluster(nodes=2, roles=False))
        cls.cluster.issue_from(cls.cluster.sibling, "from-sibling", "user/operator")
        cls.cluster.issue_from(cls.cluster.root, "from-root", "user/operator")

    @unittest.skipUnless(postgres_programs(), "PostgreSQL is not installed: install postgresql")
    def test_psql_and_the_proxy_authenticate_each_other(self):
        self.server = self.enterContext(Postgres())
        self.server.sql(SCHEMA)
        self.cluster.output(
            "operator", "cluster", "roles", "set", f"spiffe://{DOMAIN}/workload/proxy1", "enforcer", "--yes"
        )
        proxy = Proxy(self).start()
        self.addCleanup(proxy.stop)
        # Create libpq's CA file as docs/operations/certificates.md describes.
        trusted = self.cluster.dir / "libpq-ca.pem"
        run("openssl", "x509", "-in", self.cluster.pki.dir / "ca.pem", "-addtrust", "serverAuth", "-out", trusted)

        def psql(name):
            return run(
                "psql",
                "-X",
                f"{proxy.conninfo('read', person=name)} sslrootcert={trusted}",
                "-c",
                "select 1",
                check=False,
            ).stderr

        eventually("the proxy has identified the operator, who has no grant", lambda: "no access" in psql("operator"))
        # The proxy ignores the certificate and requests a token.
        self.assertRegex(psql("from-sibling"), "no password supplied")
