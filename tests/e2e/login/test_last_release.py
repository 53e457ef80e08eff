#!/usr/bin/python3
"""A cluster of an earlier release is upgraded node by node, while people work. v0.2.0 knows nothing of logins: they come when the feature level is raised.

Run by scripts/test-upgrade, which builds that release."""

import base64
import os
import pathlib
import signal
import time
import unittest

from login_cluster import Issuer, LoginCluster, Person  # first: it finds the others

from harness import LAPSED, eventually, free_ports, run, spiffe_id
from provisioner import Provisioner
from proxies import fetch

OLD = pathlib.Path(os.environ["LAPSE_OLD_LAPSED"])
HAS_LOGINS = os.environ["LAPSE_OLD_RELEASE"] != "v0.2.0"
UNKNOWN_TO_OLD = () if HAS_LOGINS else ("--listen-login=", "--login-")
REFUSED, NOT_YET = 5, 5


def other_spelling(token):
    """With the other ECDSA signature that anybody can make of the one that is there (P-256)."""
    signed, _, signature = token.rpartition(".")
    raw = base64.urlsafe_b64decode(signature + "==")
    s = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551 - int.from_bytes(raw[32:], "big")
    return f"{signed}.{base64.urlsafe_b64encode(raw[:32] + s.to_bytes(32, 'big')).decode().rstrip('=')}"


class OldCluster(LoginCluster):
    """Of three nodes of the last release, made by it."""

    def init(self, node):
        node.program = OLD
        node.flags = lambda flags=node.flags: [flag for flag in flags() if node.program is not OLD or not flag.startswith(UNKNOWN_TO_OLD)]
        run(OLD, "init", "--cluster", self.name, "--members", self.members, "--operator", spiffe_id("operator"), "--node-id", node.id,
            "--data-dir", node.dir)


class LastRelease(unittest.TestCase):
    def setUp(self):
        self.issuer = self.enterContext(Issuer())
        self.cluster = self.enterContext(OldCluster(nodes=3))

    def restart(self, node, program):
        self.assertEqual(node.kill(signal.SIGTERM), 0)
        node.program = program
        node.start()
        for user in ("operator", "dev1", "oncall", "proxy1", "auditor"):
            self.cluster.renew(user, node)
        self.cluster.wait_ready()

    def refuses_issuers(self, node):
        said = self.cluster.lapse("operator", "issuer", "apply", self.file, "--endpoints", node.endpoint, code=REFUSED).stderr
        self.assertIn("feature level 2", said)

    def describe_issuer(self):
        self.file = self.cluster.dir / "corp.yaml"
        self.file.write_text(f"issuer: corp\nurl: {self.issuer.url}\nclient_id: lapse\nperson: {{name: preferred_username, groups: groups}}\n")
        self.issuer.people["dba1"] = {"preferred_username": "dba1", "groups": ["dba"]}
        self.issuer.person = "dba1"

    @unittest.skipUnless(HAS_LOGINS, "that release has no logins")
    def test_who_is_logged_in_stays_so(self):
        cluster = self.cluster
        grant = cluster.request_active()
        self.describe_issuer()
        cluster.said("operator", "issuer", "apply", self.file)
        cluster.said("operator", "cluster", "roles", "set", "user:*", "requester", "--yes")
        person = Person(cluster, "dba1")
        person.log_in()
        for node, program in [(node, LAPSED) for node in cluster.nodes] + [(cluster.nodes[0], OLD), (cluster.nodes[0], LAPSED)]:
            self.restart(node, program)
            self.assertIn("user:dba1", person.lapse("whoami", "--endpoints", node.endpoint))
            self.assertIn("ACTIVE", cluster.said("dev1", "get", grant.id))
        cluster.said("operator", "cluster", "upgrade")
        self.assertRegex(cluster.said("operator", "account", "list"), "user:dba1.* corp")
        self.assertIn("user:dba1", person.lapse("whoami"))
        self.issuer.people["dba1"]["preferred_username"] = "dba1-married"
        self.assertIn("user:dba1", person.log_in())
        cluster.assert_one_history()

    @unittest.skipUnless(HAS_LOGINS, "that release has no logins")
    def test_a_token_that_was_spent_before_stays_so(self):
        """In each of its spellings. The last release knows tokens by all that is written."""
        cluster, port = self.cluster, self.cluster.login_ports[0]
        cluster.apply_issuer(self.issuer, issuer="ci", person=None, workloads=[{"name": "all", "when": [{"claim": "sub", "pattern": ".*"}], "identity": "ci/job"}])
        cluster.said("operator", "cluster", "roles", "set", "spiffe://example.org/ci/*", "requester", "--yes")
        spent, thieves = [], 0

        def spend(who):
            spent.append(self.issuer.job_token("job", exp=int(time.time()) + 3000, jti=who))
            Person(cluster, who).log_in("--token-file", "-", input=spent[-1], port=port)
        spend("old")
        self.restart(cluster.nodes[0], LAPSED)
        spend("beside")
        for node in cluster.nodes[1:]:
            self.restart(node, LAPSED)
        for upgraded in False, True:
            if upgraded:
                cluster.said("operator", "cluster", "upgrade")
                spend("new")
            for token in spent:
                for shown in token, other_spelling(token):
                    thieves += 1
                    self.assertIn("another key", Person(cluster, f"thief{thieves}").log_in("--token-file", "-", input=shown, port=port, code=2))

    def test_no_alert_about_standing_access_until_the_cluster_can_keep_it(self):
        cluster, (port,) = self.cluster, free_ports(1)
        point = Provisioner(cluster, "orders", f"[metrics]\nlisten = 127.0.0.1:{port}\n[database orders]\nkind = postgresql\nresource = db/orders\n"
                            f"server = host={cluster.dir}\nrole.read = orders_read\nstanding-every-ms = 200\n").start()
        self.addCleanup(point.stop)
        eventually("it has tried", lambda: "standing access is incomplete" in point.log() and "deciding" in point.log())

        def alerts():
            return 'lapse_agent_standing_complete{database="orders"} 0' in fetch(port, "/metrics")[2]
        eventually("none with the old release", lambda: not alerts())
        for node in cluster.nodes:
            self.restart(node, LAPSED)
        eventually("none at the old level", lambda: not alerts())
        eventually("the level is raised", lambda: cluster.lapse("operator", "cluster", "upgrade", code=None).returncode == 0)
        eventually("now it counts that there is no such server", alerts)

    @unittest.skipIf(HAS_LOGINS, "that release has them")
    def test_logins_begin_when_the_feature_level_is_raised(self):
        cluster = self.cluster
        grant = cluster.request_active()
        self.describe_issuer()
        for node in cluster.nodes:
            self.restart(node, LAPSED)
            self.refuses_issuers(node)
            self.assertIn("ACTIVE", cluster.said("dev1", "get", grant.id))
        self.restart(cluster.nodes[0], OLD)  # the way back is open
        self.assertIn("node 1", cluster.lapse("operator", "cluster", "upgrade", code=NOT_YET).stdout)
        self.restart(cluster.nodes[0], LAPSED)
        cluster.said("operator", "cluster", "upgrade")
        eventually("all are at the newest level", lambda: [cluster.status(node).level for node in cluster.nodes] == [4] * 3)
        cluster.said("operator", "issuer", "apply", self.file)
        self.assertIn("Groups: group:dba", Person(cluster, "dba1").log_in())
        self.assertIn("user:dba1", cluster.said("operator", "logins"))
        self.assertIn("ACTIVE", cluster.said("dev1", "get", grant.id))
        cluster.assert_one_history()


if __name__ == "__main__":
    unittest.main(verbosity=2)
