"""Tests G11 with a million live grants, on three nodes with default settings. It needs several GB of memory."""

import signal
import subprocess
import time
import types

import pytest

from tests.integrations.proxy.database_proxy import RESOURCE, SCHEMA, Proxy
from tests.support.harness import BUILD, BULK_REQUESTERS, Cluster, eventually
from tests.integrations.common.postgres import Postgres, Session
from tests.support.probe import WithProbes, watch

GRANTS = 1_000_000
# By default, a cluster accepts 1,000 writes per second from one principal.
REQUESTERS = {f"requester{n}": f"user/requester{n}" for n in range(20)}
REQUEST_GRANTS = BUILD / "tests" / "e2e" / "request-grants"
DAY_MS = 24 * 3600 * 1000
DEFAULT_LEASE = 0
TRAILING_ENTRIES = 8192  # DEFAULT_TRAILING_ENTRIES in raft/replica/replica.c

pytestmark = [
    pytest.mark.long,
    pytest.mark.no_sanitizer,
    pytest.mark.slow,
    pytest.mark.alone,
    pytest.mark.usefixtures("default_timing"),
    pytest.mark.users(REQUESTERS, roles=dict.fromkeys(REQUESTERS, ["requester"])),
]


class MillionGrants(WithProbes):
    """One bystander is checked continuously by a guard whose scope has all grants. Another has a session at a proxy."""

    def make_cluster(self):
        return Cluster(settings=BULK_REQUESTERS)

    def setUp(self):
        super().setUp()
        self.began = time.monotonic()
        rules = [
            dict(name="load", requesters=["user:*"], subjects=["*"], resources=["db/load/*", "ci/*"], automatic=True),
            dict(name="others", requesters=["user:*"], subjects=["*"], resources=["db/prod/*"]),
        ]
        self.cluster.call("operator", "Policies", "Apply", policy=dict(name="test", rules=rules))
        self.server = self.enterContext(Postgres())
        self.server.sql(SCHEMA)
        proxy = Proxy(self).start()
        self.addCleanup(proxy.stop, signal.SIGINT)
        self.cluster.request_active(resource=RESOURCE, duration_ms=DAY_MS // 24)
        eventually("the proxy admits the session", lambda: proxy.psql("read", "select 1").returncode == 0)
        self.psql = self.enterContext(Session(proxy, "read", "orders"))
        self.bystander = self.grant(duration_ms=DAY_MS // 24)
        self.denials, self.disturbances = {}, []
        self.addCleanup(lambda: self.assertFalse(self.disturbances, "G11: a bystander was disturbed"))

    def start_point(self, name):
        point = self.probe(name, lease_ms=DEFAULT_LEASE, pause_us=2000, end_sessions_when_stale=True).wait_deciding()
        watch([point], self.bystander)
        self.assertTrue(point.session(self.bystander))
        self.denials[point] = point.slot(self.bystander).denials

    def request(self, prefix, count, duration_ms, justification):
        leader = self.cluster.leader()
        processes = [
            subprocess.Popen(
                [REQUEST_GRANTS, leader.endpoint, *self.cluster.pki.files(user), f"{prefix}/{user}"]
                + [str(len(range(n, count, len(REQUESTERS)))), str(duration_ms), justification]
            )
            for n, user in enumerate(REQUESTERS)
        ]
        self.assertEqual({process.wait() for process in processes}, {0})

    def check_bystanders(self, step):
        """Records disturbances instead of failing, so that one run reports on all steps."""
        print(f"{time.monotonic() - self.began:.0f} s: {step}")
        for point, earlier in self.denials.items():
            point.wait_checked(self.bystander, time.monotonic_ns())
            self.denials[point] = point.slot(self.bystander).denials
            if self.denials[point] > earlier:
                self.disturbances.append(f"{point.name} denied before {step}: {point.changes(self.bystander)[-2:]}")
            if point.status()["sessions"] != 1:
                self.disturbances.append(f"{point.name} terminated a session before {step}")
                point.session(self.bystander)
        self.assertEqual(self.psql.ask("select count(*) from orders"), "100")

    def wait_for_the_million(self):
        for node in self.cluster.alive():
            eventually(f"node {node.id} has all grants", lambda: node.metric("lapse_grants_live") == GRANTS)
        for point in self.probes:
            eventually(f"{point.name} has all grants", lambda: point.status()["grants"] == GRANTS)

    def append_entries(self):
        """Appends more entries than a snapshot leaves in the Raft log. Concurrent requests would share entries."""
        leader = self.cluster.leader()
        terms = dict(subject="user:build", resource="ci/build", actions=["read"], justification="build")
        for _ in range(TRAILING_ENTRIES):
            self.cluster.grants("dev1", "Request", leader, duration_ms=1000, **terms)

    def cause_snapshots(self):
        """Fills the Raft log with large, short grants until each node has taken a snapshot that it began after this
        call. The first snapshot that completes may have begun earlier."""
        before = {node: node.metric("lapse_snapshots_taken_total") for node in self.cluster.alive()}
        while any(node.metric("lapse_snapshots_taken_total") < taken + 2 for node, taken in before.items()):
            self.request("ci", 20_000, 1000, "x" * 1000)

    def test_G11_no_bystander_is_disturbed_while_a_million_grants_are_live(self):
        self.start_point("first")
        revoked = self.grant(duration_ms=DAY_MS // 24)
        self.request("db/load", GRANTS - 3, DAY_MS, "look at order 4711")
        self.wait_for_the_million()
        self.check_bystanders("the grants were live")

        lost = self.cluster.leader()
        lost.kill()
        self.append_entries()
        self.cause_snapshots()
        self.check_bystanders("the leader was lost and the other nodes had taken snapshots")

        self.start_point("second")
        self.wait_for_the_million()
        self.check_bystanders("a new point had synchronized")

        lost.start()
        self.cluster.wait_ready()
        eventually("the node has installed a snapshot", lambda: lost.metric("lapse_snapshots_installed_total"))
        self.cluster.assert_one_history()
        self.wait_for_the_million()
        self.check_bystanders("the lost node had installed a snapshot")

        restarted = self.cluster.leader()
        restarted.kill()
        self.cluster.leader()
        restarted.start()
        self.cluster.wait_ready()
        self.cluster.assert_one_history()
        self.wait_for_the_million()
        self.check_bystanders("the next leader had restarted")

        member = types.SimpleNamespace(subject="user:member7", resource="db/load/requester19-7")
        other = types.SimpleNamespace(subject="user:member8", resource=member.resource)
        for point in self.probes:
            self.assertEqual([point.check(each)["permit"] for each in (member, other)], [True, False])
        watch(self.probes, revoked)
        _, returned_ns = self.revoke_until_ok(revoked, self.cluster.leader)
        self.verdicts.revoked(revoked, returned_ns, self.probes)
        self.check_bystanders("another grant was revoked")
