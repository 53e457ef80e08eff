"""Tests enforcement points across a restore. They deny all access until the recovery key has signed the restore, and
then resume automatically."""

import json
import signal
import unittest

from tests.support.harness import LAPSE, LAPSED, Cluster, eventually, free_ports, messages, run
from tests.support.proxies import Process, fetch

AGENT = """
[cluster]
endpoints = {endpoint}
certificate = {certificate}
key = {key}
ca-file = {authorities}
[point]
id = web1
scope = *
state-directory = {state}
"""
CHECKS = "termination = none\n[http]\nlisten = 127.0.0.1:{port}\n"
SESSIONS = "termination = sessions\n[local]\nlisten = unix:{state}.sock\nstate = {state}-sessions\n"


class RestorePoints(unittest.TestCase):
    def agent(self, cluster, settings=CHECKS):
        (self.port,) = free_ports(1)
        certificate, key, ca_file = cluster.pki.files("proxy1")
        config = cluster.dir / "agent.conf"
        config.write_text(
            (AGENT + settings).format(
                endpoint=cluster.nodes[0].endpoint,
                certificate=certificate,
                key=key,
                authorities=ca_file,
                state=cluster.dir / "state",
                port=self.port,
            )
        )
        return Process("agent", cluster.dir, LAPSE, "agent", "--config", config)

    def permits(self, resource):
        evaluation = {
            "subject": {"type": "user", "id": "dev1"},
            "resource": {"type": "database", "id": resource},
            "action": {"name": "read"},
        }
        return json.loads(
            fetch(
                self.port, "/access/v1/evaluation", {"Content-Type": "application/json"}, "POST", json.dumps(evaluation)
            )[2]
        )["decision"]

    def restore(self, cluster):
        """Recovers the cluster from its one node, as after the loss of all other nodes."""
        (node,) = cluster.nodes
        node.kill()
        run(LAPSED, "recover", "--data-dir", node.dir, "--yes")
        node.start()
        cluster.wait_ready()

    def test_G5_points_follow_a_restore_when_the_recovery_key_has_signed_it_and_not_before(self):
        with Cluster(nodes=1, recovery_key=True) as cluster:
            agent = self.agent(cluster).start()
            self.addCleanup(agent.stop)
            eventually("the agent decides", lambda: fetch(self.port, "/readyz")[0] == 200)
            cluster.request_active(resource="db/old")
            eventually("the agent permits", lambda: self.permits("db/old"))
            self.restore(cluster)
            cluster.lapse(
                "operator", "cluster", "open", "--old-nodes-stopped", "--unsigned", "--accept-missing-changes"
            )
            cluster.request_active(resource="db/new")
            eventually(
                "the agent reports the missing signature",
                lambda: "lapse cluster open --recovery-key" in fetch(self.port, "/readyz")[2],
            )
            self.assertFalse(self.permits("db/old") or self.permits("db/new"))
            cluster.lapse(
                "operator", "cluster", "open", "--old-nodes-stopped", "--recovery-key", cluster.pki.dir / "recovery.key"
            )
            eventually("the agent follows", lambda: self.permits("db/new"))
            self.assertFalse(self.permits("db/old"), "the restore must have revoked the old grant")

    def test_a_point_that_is_killed_after_saving_its_first_head_follows_a_restore(self):
        with Cluster(nodes=1, recovery_key=True) as cluster:
            agent = self.agent(cluster).start()
            self.addCleanup(agent.stop)
            eventually("the agent has saved a head", (cluster.dir / "state" / "audit-head.json").exists, pause_s=0.0001)
            agent.stop(signal.SIGKILL)
            self.assertTrue(
                (cluster.dir / "state" / "history.json").exists(), "the recovery key must be saved before the head"
            )
            self.restore(cluster)
            cluster.lapse(
                "operator",
                "cluster",
                "open",
                "--old-nodes-stopped",
                "--recovery-key",
                cluster.pki.dir / "recovery.key",
                "--accept-missing-changes",
            )
            cluster.request_active(resource="db/new")
            agent.start()
            eventually("the agent decides", lambda: fetch(self.port, "/readyz")[0] == 200)
            self.assertTrue(self.permits("db/new"))

    def test_G5_a_point_resolves_its_own_exposure_after_a_restore_but_not_that_of_the_restore(self):
        types = messages("grant")
        with Cluster(nodes=1, recovery_key=True) as cluster:
            agent = self.agent(cluster, SESSIONS).start()
            self.addCleanup(agent.stop)
            eventually("the agent is registered", lambda: cluster.call("operator", "Enforcement", "ListPoints").points)
            agent.stop(signal.SIGKILL)
            self.restore(cluster)
            cluster.lapse(
                "operator",
                "cluster",
                "open",
                "--old-nodes-stopped",
                "--recovery-key",
                cluster.pki.dir / "recovery.key",
                "--accept-missing-changes",
            )

            def exposures():
                return {
                    (e.kind, e.point, e.widened)
                    for e in cluster.call("operator", "Enforcement", "ListExposures").exposures
                }

            # The restored store has no grant, but the agent may have used one that was issued after the backup.
            restore = (types.EXPOSURE_RESTORE, "", True)
            eventually("the agent is absent", lambda: exposures() == {restore, (types.EXPOSURE_ABSENT, "web1", True)})
            agent.start()
            eventually("the agent has scanned", lambda: exposures() == {restore})
