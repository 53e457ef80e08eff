"""Tests slow disks, and a leader whose disk hangs: writes neither complete nor fail, as with a lost path to network
storage or a failing SSD."""

import json
import pathlib
import signal
import tempfile
import time
import unittest

import pytest

from tests.fault.hostile import Cluster, eventually
from tests.support.agent import Agent
from tests.support.harness import BUILD, LARGE_WRITES, LONG_LEASES, grpc, message
from tests.support.login_cluster import Issuer, LoginCluster, Person
from tests.support.probe import WithProbes

pytestmark = [pytest.mark.usefixtures("default_timing"), pytest.mark.no_sanitizer, pytest.mark.slow]

HUNG_DISK = BUILD / "tests/fault/libhung-disk.so"
LOADED_BYTES = 8 << 20  # DEFAULT_LOADED_BYTES in raft/replica/replica.c
REPORTS_READ_S = 1  # LIMIT_REPORTS_READ_MS


class HungDisk(unittest.TestCase):
    def setUp(self):
        switches = tempfile.TemporaryDirectory(prefix="lapse-hung-disk-")
        self.addCleanup(switches.cleanup)
        self.switches = [pathlib.Path(switches.name) / f"node{i + 1}" for i in range(3)]
        self.slow = pathlib.Path(switches.name) / "slow"

    def cluster(self, **more):
        return Cluster(
            places=[
                ("127.0.0.1", ["env", f"LD_PRELOAD={HUNG_DISK}", f"HUNG_DISK={switch}", f"SLOW_DISK={self.slow}"])
                for switch in self.switches
            ],
            **more,
        )

    def test_G1_a_node_with_a_hung_disk_loses_leadership_reports_it_and_exits_on_request(self):
        with self.cluster() as cluster:
            before = cluster.request_active()
            hung = cluster.leader()
            switch = self.switches[hung.id - 1]
            self.assertEqual(hung.metric("lapse_disk_stalled"), 0)
            switch.touch()
            during = cluster.request_active(resource="db/prod/payments")

            eventually("the node reports that its disk hangs", lambda: "the disk is stalled" in hung.http("/readyz")[1])
            self.assertEqual(hung.http("/readyz")[0], 503)
            self.assertGreaterEqual(hung.metric("lapse_disk_stalled_seconds"), 5)
            other = next(node for node in cluster.nodes if node is not hung)
            eventually("another node leads", lambda: cluster.status(other).leader_id not in (0, hung.id))
            for grant in (before, during):
                cluster.grants("operator", "Revoke", other, grant_id=grant.id, reason="still possible")

            self.assertEqual(hung.kill(signal.SIGTERM), 74)
            self.assertEqual(hung.log().count("the disk is stalled: no Raft log write"), 1)
            self.assertIn("forcing the process to exit", hung.log())

            switch.unlink()
            hung.launch()
            eventually("the point has returned to the near node", hung.is_ready)
            cluster.assert_one_history()

    def test_G11_a_hung_leader_is_replaced_with_a_follower_that_has_no_entry_of_its_term(self):
        """That follower is needed for a majority, and can catch up only from a leader whose disk works."""
        with self.cluster(settings=LARGE_WRITES) as cluster:
            behind = cluster.followers()[0]
            behind.kill()
            labels = [{"key": f"k{k}", "value": "v" * 250} for k in range(16)]
            terms = {"subject": "user:dev1", "actions": ["read"], "duration_ms": 600_000, "labels": labels}
            leader = cluster.leader()
            for i in range(LOADED_BYTES // 4000):
                cluster.grants("dev1", "Request", leader, resource=f"db/t{i}", justification="test", **terms)
            cluster.lapse("operator", "cluster", "transfer")
            hung, (other,) = cluster.leader(), cluster.followers()
            grant = cluster.request_active(hung)
            self.switches[hung.id - 1].touch()
            eventually("the leader's disk hangs", lambda: hung.metric("lapse_disk_stalled"))
            behind.launch()
            eventually("the other node leads", lambda: other.metric("lapse_is_leader") and other.is_ready())
            cluster.grants("operator", "Revoke", other, grant_id=grant.id, reason="possible again")
            self.switches[hung.id - 1].unlink()

    def test_G11_a_hang_of_all_disks_for_12_s_denies_no_check(self):
        """The followers' disks hang last, so they have committed entries without the leader's disk."""
        with self.cluster(settings={"raft-election-timeout-ms": 2000}) as cluster:
            grant = cluster.request_active()
            agent = Agent(cluster, "agent", cluster.nodes, point="lease-ms = 5000").start()
            self.addCleanup(agent.stop, signal.SIGKILL)
            agent.wait_for("ALLOWS", resource=grant.resource)
            leader = cluster.leader()
            term = cluster.status(leader).term
            self.switches[leader.id - 1].touch()
            cluster.request_active(resource="db/prod/payments")
            for switch in self.switches:
                switch.touch()
            until = time.monotonic() + 12
            while time.monotonic() < until:
                self.assertEqual(agent.verdict(grant.resource), "ALLOWS")
                time.sleep(0.05)
            self.assertEqual((leader.metric("lapse_disk_stalled"), leader.metric("lapse_is_leader")), (1, 1))
            self.assertEqual(cluster.status(leader).term, term)
            for switch in self.switches:
                switch.unlink()
            cluster.grants("operator", "Revoke", grant_id=grant.id, reason="the disks work again")
            agent.wait_for("NO_GRANT", resource=grant.resource)

    def test_a_new_leader_that_waits_for_its_disk_still_has_cluster_time(self):
        """A new leader has no cluster time of its own until its first entry is committed. Until then, logins, tokens
        and responses use its previous estimate."""
        with self.cluster(settings={"raft-election-timeout-ms": 2000}) as cluster:
            written_ms = cluster.grants("operator", "Get", grant_id=cluster.request_active().id).time_ms
            old, others = cluster.leader(), cluster.followers()
            stubs = [cluster.stub("operator", "Grants", node) for node in others]
            earliest_ms = lambda: min(
                stub.List(message("Grants", "List")(), metadata=[("lapse-stale", "1")]).time_ms for stub in stubs
            )
            later_ms = written_ms + 1000
            eventually("some time has passed since the last write", lambda: earliest_ms() > later_ms + 500)

            def another_has_committed():
                self.assertGreater(earliest_ms(), later_ms)
                return all(node.has_reached("lapse_raft_applied_index", applied + 1) for node in others)

            applied = cluster.status(old).applied_index
            self.slow.touch()
            old.kill()
            eventually("a new leader has committed", another_has_committed)
            self.slow.unlink()

    def test_only_the_first_page_of_a_listing_waits_for_uncommitted_entries(self):
        with self.cluster(settings={"raft-election-timeout-ms": 2000}) as cluster:
            grant = cluster.request_active()
            terms = {"subject": grant.subject, "resource": grant.resource, "actions": ["read"], "duration_ms": 60_000}
            request = message("Grants", "Request")(justification="test", **terms)

            def is_read_without_waiting(service, method, page_token):
                """Reads a page while a write cannot commit. A busy machine can make one attempt fail."""
                leader, switches = cluster.leader(), [self.switches[node.id - 1] for node in cluster.followers()]
                read, writes = getattr(cluster.stub("operator", service, leader), method), "lapse_writes_total"
                n_writes = leader.metric(writes)
                for switch in switches:
                    switch.touch()
                write = cluster.stub("dev1", "Grants", leader).Request.future(request, timeout=10)
                try:
                    eventually("the leader has the write", lambda: write.done() or leader.metric(writes) > n_writes)
                    begun = time.monotonic()
                    read(message(service, method)(page_token=page_token), timeout=10)
                    return time.monotonic() - begun < REPORTS_READ_S and not write.done()
                except grpc.RpcError:
                    return False
                finally:
                    for switch in switches:
                        switch.unlink()
                    write.exception()

            for page in ("Audit", "Query", f"{1:016x}"), ("Enforcement", "ListSessions", f"{1:016x}{grant.id}"):
                eventually(f"{page[1]} does not wait", lambda: is_read_without_waiting(*page))


class SlowDisk(WithProbes):
    def make_cluster(self):
        switches = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="lapse-slow-disk-")))
        self.switches = {i: switches / f"node{i}" for i in (1, 2, 3)}
        places = [
            ("127.0.0.1", ["env", f"LD_PRELOAD={HUNG_DISK}", f"SLOW_DISK={switch}"])
            for switch in self.switches.values()
        ]
        return Cluster(places=places, settings=LONG_LEASES)

    def test_G11_a_slow_follower_does_not_prevent_an_election(self):
        probe = self.probe("edge", lease_ms=18000).wait_deciding()  # Long enough for a busy machine.
        bystander = self.grant([probe])
        denials = probe.slot(bystander).denials
        for how in signal.SIGTERM, signal.SIGKILL:
            grant, old, (fast, slow) = self.grant([probe]), self.cluster.leader(), self.cluster.followers()
            term = fast.metric("lapse_raft_term")
            self.switches[slow.id].touch()
            old.kill(how)
            _, returned_ns = self.revoke_until_ok(grant, lambda: fast)
            probe.wait_checked(bystander, returned_ns)
            self.assertEqual(probe.slot(bystander).denials, denials, "G11: the bystander was denied")
            # One term suffices, but pauses of a busy machine can cause further elections.
            self.assertLess(fast.metric("lapse_raft_term") - term, 10)
            self.switches[slow.id].unlink()
            old.start()


class SlowEvaluation(unittest.TestCase):
    """A slow disk delays the log entries that evaluate the grants after a policy change."""

    def setUp(self):
        self.cluster = LoginCluster(settings=LONG_LEASES)
        self.path, self.slow = self.cluster.dir / "db.yaml", self.cluster.dir / "slow"
        self.cluster.nodes[0].place = ["env", f"LD_PRELOAD={HUNG_DISK}", f"SLOW_DISK={self.slow}", "SLOW_DISK_MS=1500"]
        self.enterContext(self.cluster)
        issuer = self.enterContext(Issuer())
        self.cluster.apply_issuer(issuer)
        self.cluster.lapse("operator", "lifecycle", "set", "--movers", 1)
        self.write_policy("group:dba", "db/*")
        self.cluster.lapse("operator", "policy", "apply", self.path)
        for name in "dev1", "dev2":
            issuer.people[name], issuer.person = {"preferred_username": name, "groups": ["dba"]}, name
            user = Person(self.cluster, name)
            user.log_in()
            flags = "--resource=db/orders", "--action=read", "--duration=1h", "--reason=test", "--output=id"
            self.cluster.lapse("oncall", "approve", user.lapse("request", *flags).strip())
        self.slow.touch()
        self.addCleanup(self.slow.unlink)

    def write_policy(self, requester, resource):
        """Writes the policy's file, and returns the same policy as a message."""
        rules = [{"name": "all", "requesters": [requester], "resources": [resource]}]
        self.path.write_text(json.dumps({"policy": "db", "on_change": "end", "rules": rules}))
        return dict(name="db", rules=rules, revoke_disallowed=True)

    def check_hold_is_reported(self, result):
        done = self.cluster.lapse("operator", "policy", "apply", self.path, code=9)
        self.assertIn(f"db: {result}", done.stdout)
        self.assertIn("lapse lifecycle show policy:db", done.stderr)

    def test_applying_a_policy_again_reports_a_hold_that_opens_later(self):
        self.cluster.call(
            "operator", "Policies", "Apply", policy=self.write_policy("group:dba", "web/*"), wait="COMMITTED"
        )
        self.check_hold_is_reported("unchanged")

    def test_changing_the_group_of_a_policy_reports_a_hold_that_opens_later(self):
        self.write_policy("group:sre", "db/*")
        self.check_hold_is_reported("changed")
