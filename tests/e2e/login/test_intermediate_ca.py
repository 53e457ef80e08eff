"""A cluster whose only trust anchors are an intermediate CA and the login CA. tests/unit/net/tls/test_tls_anchors.c
covers the rules in detail."""

import http.server
import shutil
import ssl
import threading
import unittest

import pytest

from tests.integrations.proxy.database_proxy import SCHEMA, Proxy
from tests.support.harness import DOMAIN, LAPSE, Pki, eventually, postgres_programs, run
from tests.support.login_cluster import Issuer, LoginCluster, Person
from tests.integrations.common.postgres import Postgres

pytestmark = pytest.mark.no_sanitizer

CA_EXTENSIONS = (
    f"basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign,cRLSign\nsubjectAltName=URI:spiffe://{DOMAIN}\n"
)


class IntermediateCluster(LoginCluster):
    """The CAs in pki/ and sibling/ are intermediates of the CA in root/."""

    def create_ca(self, name, issuer=None):
        directory = self.dir / name
        directory.mkdir()
        signer = ["-CA", issuer / "ca.pem", "-CAkey", issuer / "ca.key"] if issuer else ["-key", directory / "ca.key"]
        (directory / "extensions").write_text(CA_EXTENSIONS)
        run(
            "openssl",
            "genpkey",
            "-algorithm",
            "EC",
            "-pkeyopt",
            "ec_paramgen_curve:P-256",
            "-out",
            directory / "ca.key",
        )
        request = run("openssl", "req", "-new", "-key", directory / "ca.key", "-subj", f"/CN={name}").stdout
        run(
            "openssl",
            "x509",
            "-req",
            *signer,
            "-days",
            800,
            "-extfile",
            directory / "extensions",
            "-out",
            directory / "ca.pem",
            input=request,
        )
        return directory

    def issued(self):
        self.root = self.create_ca("root")
        self.sibling = self.create_ca("sibling", self.root)
        pki = object.__new__(Pki)
        pki.dir = self.create_ca("ours", self.root)
        for node in self.nodes:
            pki.issue(f"node{node.id}", f"lapse/node/{node.id}", [node.host])
        for name, path in ("operator", "user/operator"), ("proxy1", "workload/proxy1"):
            pki.issue(name, path)
        return pki

    def issue_from(self, ca, name, path):
        """Writes pki/NAME.pem with its whole chain, and pki/NAME.key."""
        run(LAPSE, "pki", "issue", path, "--dir", ca, "--name", name, "--host", "127.0.0.1")
        shutil.copy(ca / f"{name}.key", self.pki.dir)
        (self.pki.dir / f"{name}.pem").write_text(
            "".join(file.read_text() for file in (ca / f"{name}.pem", ca / "ca.pem", self.root / "ca.pem"))
        )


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

    @unittest.skipUnless(postgres_programs(), "PostgreSQL is not installed: install postgresql")
    def test_psql_and_the_proxy_authenticate_each_other(self):
        self.server = self.enterContext(Postgres())
        self.server.sql(SCHEMA)
        self.cluster.output(
            "operator", "cluster", "roles", "set", f"spiffe://{DOMAIN}/workload/proxy1", "enforcer", "--yes"
        )
        proxy = Proxy(self).start()
        self.addCleanup(proxy.stop)
        # Create libpq's CA file as docs/operations/intermediate-ca.md describes.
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
