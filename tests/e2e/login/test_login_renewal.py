"""Rotates certificates and CAs as docs/operations/certificates.md describes, while users log in. No user is locked out,
and no node is restarted."""

import shutil
import unittest

from tests.support import documents
from tests.support.harness import DOMAIN, FAKETIME, LAPSE, eventually, run
from tests.support.login_cluster import Issuer, LoginCluster, Person

PAGE = "docs/operations/certificates.md"
PLAN = "docs/operations/plan.md"
# Substitutes for the commands that the page runs on other machines. Each machine is a directory in this test.
REMOTE = {
    # Installs the files that a plan's run.sh puts on the machines, with new keys for `renew`.
    # tests/machines/test_runbooks.sh follows the page with the real run.sh.
    "run.sh": """set -e
        put() { cp pki/$1 "$MACHINES/$2/etc/lapse/$3"; }
        for id in 1 2 3; do
          put ca.pem lapse$id authorities.pem
          [ "$1" = renew ] || continue
          mv pki/node$id.* pki/login-signer-$id.* pki/before
          lapse pki issue lapse/node/$id --name node$id --host 127.0.0.1 --host localhost
          lapse pki login-signer $id
          for end in pem key; do put node$id.$end lapse$id node.$end;
            put login-signer-$id.$end lapse$id login-signer.$end; done
        done
        [ "$1" != renew ] || for who in workload/backup user/operator; do
          mv pki/${who#*/}.* pki/before; lapse pki issue $who; done
        for file in ca.pem backup.pem backup.key; do put $file backup $file; done""",
}


class Company(LoginCluster):
    """A cluster whose nodes and `backup` machine keep their files at the documented paths."""

    def __init__(self, **options):
        def of_node(name):
            return lambda node: self.machine(f"lapse{node.id}") / name

        super().__init__(
            settings={
                "tls-certificate": of_node("node.pem"),
                "tls-key": of_node("node.key"),
                "tls-ca-file": of_node("authorities.pem"),
                "login-signer": of_node("login-signer.pem"),
                "login-signer-key": of_node("login-signer.key"),
            },
            **options,
        )

    def machine(self, name):
        return self.dir / "machines" / name / "etc" / "lapse"

    def make(self):
        super().make()
        (self.dir / "bin").mkdir()
        for name, script in REMOTE.items():
            (self.dir / "bin" / name).write_text(f"#!/bin/bash\n{script}\n")
            (self.dir / "bin" / name).chmod(0o755)
        self.pki.issue("backup", "workload/backup")
        self.machine("backup").mkdir(parents=True)
        for node in self.nodes:
            self.machine(f"lapse{node.id}").mkdir(parents=True)
            for there, here in (
                ("node.pem", f"node{node.id}.pem"),
                ("node.key", f"node{node.id}.key"),
                ("authorities.pem", "ca.pem"),
                ("login-signer.pem", f"login-signer-{node.id}.pem"),
                ("login-signer.key", f"login-signer-{node.id}.key"),
            ):
                shutil.copy(self.pki.dir / here, self.machine(f"lapse{node.id}") / there)

    def follow(self, heading, *steps, page=PAGE):
        """Runs the commands in the given code blocks of the section, counted from 1. Runs all blocks if none is
        given."""
        environment = self.environment("operator")
        environment |= {"MACHINES": str(self.dir / "machines"), "PATH": f"{self.dir}/bin:{environment['PATH']}"}
        for i, block in enumerate(documents.blocks(page, heading=heading), 1):
            if not steps or i in steps:
                run(
                    "bash",
                    "-euc",
                    block.replace("./run.sh", "run.sh").replace(" --passphrase", ""),
                    cwd=self.dir,
                    env=environment,
                )

    def certificates(self, name):
        """Returns the certificates in the file pki/NAME, each without line breaks."""
        return certificates((self.pki.dir / name).read_text())


def certificates(text):
    return ["".join(part.split("-----END")[0].split()) for part in text.split("-----BEGIN CERTIFICATE-----")[1:]]


class Renewal(unittest.TestCase):
    def setUp(self):
        self.issuer = self.enterContext(Issuer())
        self.people = 0

    def newcomer(self, cluster, node):
        """Logs a new user in, and presents the certificate to all nodes. Returns the user's login directory."""
        self.people += 1
        name = f"dev{self.people}"
        self.issuer.people[name], self.issuer.person = {"preferred_username": name, "groups": []}, name
        person = Person(cluster, name)
        person.log_in(port=cluster.login_ports[node.id - 1])
        for each in cluster.nodes:
            self.assertIn(f"user:{name}", person.lapse("whoami", "--endpoints", each.endpoint))
        return next(person.home.rglob("certificate.pem")).parent

    def wait_given(self, cluster, *expected):
        """Waits until a login at any node returns these CA certificates and a certificate from that node's current
        signer."""
        for node in cluster.nodes:

            def attempt():
                login = self.newcomer(cluster, node)
                return certificates((login / "authorities.pem").read_text()) == list(expected) and certificates(
                    (login / "certificate.pem").read_text()
                )[1:] == cluster.certificates(f"login-signer-{node.id}.pem")

            eventually(f"node {node.id} serves the certificates in its files", attempt)

    def test_cas_are_replaced_without_interrupting_logins(self):
        with Company(nodes=3) as cluster:
            cluster.apply_issuer(self.issuer)
            cluster.output("operator", "cluster", "roles", "set", "user:*", "requester", "--yes")
            cluster.output("operator", "cluster", "roles", "set", f"spiffe://{DOMAIN}/workload/backup", "operator")
            old, logins = cluster.certificates("ca.pem")

            cluster.follow("## Replace the CA", 1)
            cluster.follow("## Distribute the CA file", page=PLAN)
            new = cluster.certificates("ca.pem")[0]
            self.wait_given(cluster, new, old, logins)
            cluster.follow("## Renew certificates", page=PLAN)
            self.wait_given(cluster, new, old, logins)
            cluster.follow("## Replace the CA", 2)
            cluster.follow("## Distribute the CA file", page=PLAN)
            self.wait_given(cluster, new, logins)

            cluster.follow("## Replace the login CA")
            fresh = cluster.certificates("login-ca.pem")[0]
            cluster.follow("## Distribute the CA file", page=PLAN)
            self.wait_given(cluster, new, logins, fresh)
            cluster.follow("## Renew certificates", page=PLAN)
            self.wait_given(cluster, new, logins, fresh)
            cluster.follow("## Replace the CA", 2)
            cluster.follow("## Distribute the CA file", page=PLAN)
            self.wait_given(cluster, new, fresh)

            for path in cluster.pki.files("oncall")[:2]:
                path.unlink()
            cluster.pki.issue("oncall", "user/oncall")
            cluster.output("oncall", "whoami")
            cluster.follow("## An operator's certificate is stolen", 4, page="docs/operations/incidents.md")
            eventually(
                "the nodes reject the revoked certificate",
                lambda: "refused the handshake"
                in cluster.lapse("oncall", "whoami", "--timeout", "2s", code=None).stderr,
            )
            self.wait_given(cluster, new, fresh)

            files = {
                f"LAPSE_{name}": str(cluster.machine("backup") / file)
                for name, file in {"CERTIFICATE": "backup.pem", "KEY": "backup.key", "AUTHORITIES": "ca.pem"}.items()
            }
            run(LAPSE, "cluster", "backup", cluster.dir / "lapse.backup", env=cluster.environment("operator") | files)
            self.assertEqual([node.starts for node in cluster.nodes], [1, 1, 1])

    @unittest.skipUnless(FAKETIME, "faketime is not installed")
    def test_expiring_signer_is_reported_until_it_is_renewed(self):
        with LoginCluster() as cluster:
            node, days_left = (
                cluster.nodes[0],
                lambda: cluster.nodes[0].metric("lapse_node_certificates_remaining_seconds") / 86400,
            )

            def renew(*clock):
                for suffix in "pem", "key":
                    cluster.signer(node, suffix).unlink()
                run(*clock, LAPSE, "pki", "login-signer", node.id, "--dir", cluster.pki.dir)

            eventually("no certificate expires soon", lambda: days_left() > 360)
            renew("env", f"LD_PRELOAD={FAKETIME}", "FAKETIME=-355d")
            eventually("the metric shows the approaching expiry", lambda: 0 < days_left() < 11)
            eventually(
                "the log names the file",
                lambda: any(
                    "this node's certificate expires soon" in line and str(cluster.signer(node, "pem")) in line
                    for line in node.log().splitlines()
                ),
            )
            renew()
            eventually("the metric shows the renewed certificate", lambda: days_left() > 360)
