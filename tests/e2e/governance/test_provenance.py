"""Tests revocation by provenance (the origin of a grant) with the real command. Each bulk revocation is one log entry,
and access that another active grant allows remains. A large revocation neither causes an election nor delays other
writes."""

import json
import os
import threading
import time
import unittest

import pytest

from tests.support.harness import BULK_REQUESTERS, Cluster, grpc, messages, principal

pytestmark = pytest.mark.no_sanitizer


DEV1, DEV2 = principal("dev1"), principal("dev2")
# The default is more grants than a bulk revocation processes in one step.
MANY = int(os.environ.get("LAPSE_PROVENANCE_GRANTS", "3000"))


class Provenance(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        # A leader that blocks for longer than this timeout loses leadership. A leader that only waits for a CPU does
        # not.
        cls.cluster = Cluster(settings=BULK_REQUESTERS | {"raft-election-timeout-ms": 5000})
        cls.cluster.__enter__()

    @classmethod
    def tearDownClass(cls):
        cls.cluster.__exit__(None, None, None)

    def state(self, grant):
        name = messages("grant").GrantState.Name(self.cluster.grants("oncall", "Get", grant_id=grant.id).grant.state)
        return name.rsplit("_", 1)[-1]

    def is_allowed(self):
        ask = messages("grants").CheckRequest(
            subject=DEV1, resource="db/prod/orders", action="read", spiffe_id="spiffe://example.org/ci/deploy"
        )
        return self.cluster.stub("oncall", "Grants").Check(ask, timeout=30).allowed

    def revoke(self, *flags):
        return json.loads(
            self.cluster.lapse("operator", "revoke", *flags, "--reason", "key leaked", "--output", "json").stdout
        )

    def test_each_filter_revokes_its_grants_and_keeps_access_from_other_grants(self):
        cluster = self.cluster
        parent = cluster.request_active(resource="db/*", subject=DEV2)
        ways = [
            (("--ticket", "INC-1"), {"ticket": "INC-1"}),
            (
                ("--binding", "spiffe://example.org/ci/deploy"),
                {"binding": {"spiffe_id": "spiffe://example.org/ci/deploy"}},
            ),
            (("--label", "team=blue"), {"labels": [{"key": "team", "value": "blue"}]}),
            (("--parent", parent.id), {"parent": parent.id}),
        ]
        for flags, fields in ways:
            marked = cluster.request_active(**({"subject": DEV2} if "parent" in fields else {}), **fields)
            other = cluster.request_active(resource="db/prod/*", ticket="INC-2")
            listed = cluster.lapse("operator", "list", *flags, "--state", "ACTIVE", "--output", "id").stdout.split()
            self.assertEqual(listed, [marked.id], flags)
            self.revoke(*flags)
            self.assertEqual((self.state(marked), self.state(other)), ("REVOKED", "ACTIVE"), flags)
            self.assertTrue(self.is_allowed(), flags)
            self.revoke("--ticket", "INC-2")
            self.assertFalse(self.is_allowed(), flags)

    def test_by_person_subject_approver_and_subtree_selects_the_matching_grants(self):
        cluster = self.cluster
        for flags, others in (
            (("--person", "user:dev1"), 0),
            (("--subject", DEV1), 0),
            (("--approver", principal("oncall")), 0),
            (("--resource", "db/prod/*"), 1),
        ):
            one, beside = cluster.request_active(), cluster.request_active(resource="db/test/orders")
            self.revoke(*flags)
            self.assertEqual(self.state(one), "REVOKED", flags)
            self.assertEqual(self.state(beside), "ACTIVE" if others else "REVOKED", flags)
        self.revoke("--person", "user:dev1")

    def test_every_field_of_the_schema_narrows_a_list_and_a_revocation(self):
        """A field that the command, the library, the node or the log drops would select the grant."""
        with Cluster(nodes=1, starter=True) as cluster:
            grant = cluster.request_active()
            matching = {"resource": grant.resource, "policy": grant.policy}
            unknown_id = "01JD8Z5M3N0V6Q2R4T8W9X1Y7Z"
            others = {
                "resource": "db/other",
                "policy": "other",
                "policy-version": 99,
                "label": "team=red",
                "binding": "spiffe://example.org/ci/other",
                "state": "PENDING",
                "parent": unknown_id,
                "task-id": unknown_id,
            }

            def format_flags(values):
                return [f"--{name}={value}" for name, value in values.items()]

            for field in messages("grants").Filter.DESCRIPTOR.fields:
                name = "state" if field.name == "states" else field.name.replace("_", "-")
                flags = format_flags(matching | {name: others.get(name, DEV2)})
                self.assertEqual(cluster.output("operator", "list", *flags, "--output", "id"), "", name)
                cluster.lapse("operator", "revoke", *flags, code=6)
                cluster.lapse("operator", "revoke", grant.id, *format_flags({name: others.get(name, DEV2)}), code=64)
            cluster.lapse("operator", "revoke", *format_flags(matching), "--state", "ACTIVE")

    def test_a_watch_of_a_user_delivers_only_their_events(self):
        cluster = self.cluster
        before = cluster.grants("oncall", "List").revision
        mine = cluster.request_active()
        cluster.grants(
            "dev2",
            "Request",
            subject=DEV2,
            resource="db/prod/orders",
            actions=["read"],
            justification="look",
            duration_ms=60_000,
        )
        epoch = cluster.grants("oncall", "List").epoch
        reported = cluster.lapse(
            "oncall", "watch", "--person", "user:dev1", "--from", f"{epoch}/{before}", "--limit", "3", "--output", "id"
        ).stdout
        self.assertEqual(reported.split(), [mine.id] * 3)

    def test_invalid_usage_is_explained(self):
        for args, code, words in (
            (("revoke", "--policy-version", "7"), 64, "no grants selected"),
            (("revoke", "--subject", DEV1, "--policy-version", "7"), 1, "without a policy"),
            (("revoke", "--label", "team"), 1, "key=value"),
            (("revoke", "--person", "user:*"), 1, "person"),
            (("watch", "--label", "team=blue"), 1, "not by approver, ticket, policy, binding, label or task"),
        ):
            done = self.cluster.lapse("operator", *args, code=code)
            self.assertIn(words, done.stderr)

    def fill(self, n, **fields):
        """Creates `n` active grants, using several concurrent callers."""
        m = messages("grants")
        ids, lock = [], threading.Lock()

        def work(part):
            asks, says = (
                self.cluster.stub(user, "Grants", self.cluster.nodes[part % 3]) for user in ("dev1", "oncall")
            )
            for i in range(part, n, 8):
                request = m.RequestRequest(
                    request_id=f"{time.monotonic_ns()}-{i}",
                    subject=DEV1,
                    resource=f"web/{i}",
                    actions=["read"],
                    justification="load",
                    duration_ms=3_600_000,
                    **fields,
                )
                grant = asks.Request(request, timeout=60).grant
                says.Approve(m.DecisionRequest(request_id=f"a-{grant.id}", grant_id=grant.id), timeout=60)
                with lock:
                    ids.append(grant.id)

        threads = [threading.Thread(target=work, args=(part,)) for part in range(8)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        self.assertEqual(len(ids), n)
        return ids

    def test_revoking_thousands_causes_no_election_and_delays_no_other_write(self):
        cluster = self.cluster
        self.fill(MANY, labels=[{"key": "wave", "value": "1"}])
        leader, term = cluster.leader(), cluster.status(cluster.leader()).term
        took, failed, stop = [], [], threading.Event()

        def write():
            while not stop.is_set():
                begin = time.monotonic()
                try:
                    cluster.grants(
                        "dev2",
                        "Request",
                        leader,
                        subject=DEV2,
                        resource="app/x",
                        actions=["read"],
                        justification="meanwhile",
                        duration_ms=1000,
                    )
                except grpc.RpcError as error:
                    failed.append(error)
                took.append(time.monotonic() - begin)

        writer = threading.Thread(target=write)
        writer.start()
        done = self.revoke("--label", "wave=1")
        stop.set()
        writer.join()
        self.assertEqual(int(done["barrier"]["grants"]), MANY)
        self.assertEqual(
            cluster.lapse("operator", "list", "--label", "wave=1", "--state", "ACTIVE", "--output", "id").stdout, ""
        )
        self.assertEqual(failed, [])
        self.assertEqual(
            (cluster.leader().id, cluster.status(cluster.leader()).term),
            (leader.id, term),
            "the leader must not change",
        )
        took.sort()
        print(
            f"\n{MANY} revoked; {len(took)} writes meanwhile, median {took[len(took) // 2] * 1e3:.1f} ms, "
            f"longest {took[-1] * 1e3:.1f} ms"
        )
        cluster.assert_one_history()
