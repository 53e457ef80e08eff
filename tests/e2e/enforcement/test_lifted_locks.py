"""Tests G5 for a lock that is set and lifted while an enforcement point is disconnected and keeps its sessions."""

import json

from tests.support.harness import Cluster, eventually, principal
from tests.support.probe import WithProbes
from tests.support.subscriber import GatedLink


class LiftedLocks(WithProbes):
    def make_cluster(self):
        # The guard would bypass the link if the node advertised its own address.
        cluster = Cluster(nodes=1)
        self.link = GatedLink(cluster.nodes[0])
        self.addCleanup(self.link.close)
        cluster.settings["listen-advertise-client"] = self.link.endpoint
        return cluster

    def lapse(self, *arguments, code=0):
        return self.cluster.lapse("operator", *arguments, code=code)

    def test_G5_a_lock_that_is_lifted_during_an_outage_terminates_only_its_sessions(self):
        probe = self.probe("edge", nodes=[self.link], ends="sessions", lease_ms=1500).wait_deciding()
        locked_user = self.grant([probe])
        locked_resource, bystander = (self.grant([probe], subject=principal("dev2")) for _ in range(2))
        for grant in locked_user, locked_resource, bystander:
            eventually("the session starts", lambda grant=grant: probe.session(grant))

        self.link.forwards.clear(), self.link.connects.clear()
        barriers = []
        for kind, target in ("subject", locked_user.subject), ("resource", locked_resource.resource):
            done = self.lapse("lock", kind, target, "--yes", "--reason", "incident", "--output", "json", code=7)
            barriers.append(json.loads(done.stdout)["barrier"]["id"])
            self.lapse("unlock", f"{kind}:{target}")
        self.assertEqual(probe.status()["sessions"], 3, "the guard was not disconnected, or has not kept its sessions")

        self.link.drop_connections()  # The event of the first lock waits in the old connection.
        self.link.heal()
        eventually(
            "both locks are enforced",
            lambda: all(self.lapse("barrier", each, code=None).returncode == 0 for each in barriers),
        )
        self.assertEqual(probe.status()["sessions"], 1, "G5: only the bystander's session may be open")
        self.assertCountEqual(
            [(each["grant"], each["reason"]) for each in probe.received("end_session")],
            [(locked_user.id, "LOCKED"), (locked_resource.id, "LOCKED")],
        )
        for grant in locked_user, locked_resource:
            eventually("a new session starts after the lock", lambda grant=grant: probe.session(grant))
