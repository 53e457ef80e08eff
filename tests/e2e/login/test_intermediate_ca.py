"""A cluster whose only trust anchors are an intermediate CA and the login CA. tests/unit/net/tls/test_tls_anchors.c
covers the rules in detail."""

import http.server
import shutil
import ssl
import threading
import unittest

import pytest

from tests.e2e.login.intermediate_ca import IntermediateCluster
from tests.support.harness import LAPSE, run
from tests.support.login_cluster import Issuer, Person

pytestmark = pytest.mark.no_sanitizer


class IntermediateCa(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(IntermediateCluster(nodes=2, roles=False))
        cls.cluster.issue_from(cls.cluster.sibling, "from-sibling", "user/operator")
        cls.cluster.issue_from(cls.cluster.root, "from-root", "user/operator")

    def test_only_the_intermediate_can_issue_an_operator(self):
        self.assertIn("user:operator", self.cluster.output("operator", "cluster", "roles", "list"))
        for name in "from-sibling", "from-root":
            self.assertIn(
                "does not trust the CA of our certificate",
                self.cluster.output(name, "cluster", "roles", "list", code=2),
            )

    def test_a_user_logs_in(self):
        with Issuer() as issuer:
            self.cluster.apply_issuer(issuer)
            issuer.people["dev3"], issuer.person = {"preferred_username": "dev3", "groups": []}, "dev3"
            self.cluster.output("operator", "cluster", "roles", "set", "user:*", "requester", "--yes")
            user = Person(self.cluster, "dev3")
            user.log_in()
            self.assertEqual(user.lapse("whoami", "--output", "id").strip(), "user:dev3")

    def test_login_rejects_a_server_from_a_sibling_although_the_system_trusts_the_root(self):
        if run("unshare", "-rm", "true", check=False).returncode != 0:
            self.skipTest("cannot create a mount namespace")
        system = self.cluster.dir / "system"
        system.mkdir()
        shutil.copy(self.cluster.root / "ca.pem", system / "root.pem")
        run("openssl", "rehash", system)
        shutil.copy(system / "root.pem", system / "ca-certificates.crt")
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(*self.cluster.pki.files("from-sibling")[:2])
        requests = []

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                requests.append(self.path)

        server = self.enterContext(http.server.HTTPServer(("127.0.0.1", 0), Handler))
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)

        def log_in(home, *flags):
            return run(
                "unshare",
                "-rm",
                "sh",
                "-c",
                f'mount --bind {system} /etc/ssl/certs && exec "$@"',
                "sh",
                LAPSE,
                "login",
                f"127.0.0.1:{server.server_port}",
                *flags,
                env=Person(self.cluster, home).environment(),
                check=False,
            ).stderr

        self.assertIn("certificate", log_in("restricted", "--trust", self.cluster.pki.dir / "ca.pem"))
        self.assertEqual(requests, [])
        log_in("default")  # Without --trust, the system's CA certificates apply.
        self.assertNotEqual(requests, [])
