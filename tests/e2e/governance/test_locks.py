"""Tests locks with the real command and a real cluster. A locked target is denied immediately on all nodes, until the
lock is lifted or expires."""

import json
import unittest

import pytest

from tests.support.harness import Cluster, eventually, grpc, messages, principal, refused
from tests.support.point import Point

pytestmark = pytest.mark.no_sanitizer


DEV1 = principal("dev1")
ERROR, DENIED, CONFLICT, NOT_FOUND, USAGE = 1, 2, 10, 3, 64


class Locks(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.cluster.__enter__()

    @classmethod
    def tearDownClass(cls):
        cls.cluster.__exit__(None, None, None)

    def setUp(self):
        self.assertEqual(self.locks(), [], "each test must lift its locks")

    def lapse(self, user, *args, code=0):
        return self.cluster.lapse(user, *args, code=code)

    def locks(self, user="operator"):
        return [json.loads(line)["name"] for line in self.lapse(user, "locks", "--output", "json").stdout.splitlines()]

    def unlock(self, name):
        self.lapse("operator", "unlock", name, "--reason", "looked at")

    def verdicts(self, subject=DEV1, resource="db/prod/orders"):
        """Returns the verdict of each node."""
        ask = messages("grants").CheckRequest(subject=subject, resource=resource, action="read")
        return {
            self.cluster.stub("oncall", "Grants", node).Check(ask, timeout=30).verdict for node in self.cluster.nodes
        }

    def test_a_locked_subject_is_denied_on_every_node_until_it_is_lifted(self):
        grant = self.cluster.request_active()
        self.assertEqual(self.verdicts(), {"ALLOWS"})
        # The lock names the subject as user:dev1, and must also cover the subject's SPIFFE ID.
        self.lapse("operator", "lock", "subject", "user:dev1", "--reason", "laptop stolen")
        self.assertEqual(self.verdicts(), {"LOCKED"})
        self.assertEqual(self.lapse("oncall", "check", DEV1, "db/prod/orders", "read", code=None).returncode, DENIED)
        self.assertEqual(
            self.cluster.grants("oncall", "Get", grant_id=grant.id).grant.state,
            messages("grant").ACTIVE,
            "the grant must stay active",
        )
        self.unlock("subject:user:dev1")
        self.assertEqual(self.verdicts(), {"ALLOWS"})

    def test_a_short_lock_does_not_replace_an_indefinite_one(self):
        def lock(*args):
            return self.lapse("operator", "lock", *args, "--yes").stderr

        self.cluster.request_active()
        self.assertNotIn("stays", lock("subject", DEV1, "--reason", "suspicious", "--duration", "1h"))
        self.assertNotIn("stays", lock("subject", DEV1, "--reason", "laptop stolen"))
        note = lock("subject", DEV1, "--reason", "failed logins", "--duration", "1s")
        self.assertRegex(note, "lock stays in force.*\n  locked by user:operator until it is lifted: laptop stolen\n")
        self.assertNotIn("warning", note)
        # This name is a prefix of the locked one. Its lock expires after the short lock would have expired.
        self.assertNotIn("stays", lock("subject", "user:dev", "--reason", "other user", "--duration", "1s"))
        eventually("the later lock has expired", lambda: "subject:user:dev" not in self.locks())
        self.assertEqual(self.verdicts(), {"LOCKED"})
        self.unlock("subject:user:dev1")
        self.assertEqual(self.verdicts(), {"ALLOWS"})

    def test_locked_principal_can_only_end_its_own_grants(self):
        grant = self.cluster.request_active()
        watch = self.cluster.watch("dev1")
        next(watch)
        waiting = self.lapse(
            "dev1",
            "request",
            "--resource",
            "db/waits",
            "--action",
            "read",
            "--duration",
            "1h",
            "--reason",
            "now",
            "--output",
            "id",
        ).stdout.strip()
        self.lapse("operator", "lock", "subject", DEV1, "--reason", "laptop stolen")
        requested = self.lapse(
            "dev1",
            "request",
            "--resource",
            "db/x",
            "--action",
            "read",
            "--duration",
            "1h",
            "--reason",
            "now",
            code=None,
        )
        self.assertEqual(requested.returncode, DENIED, requested.stderr)
        self.assertIn("locked", requested.stderr)
        self.assertEqual(self.lapse("dev1", "list", code=None).returncode, DENIED)
        with refused(self, grpc.StatusCode.PERMISSION_DENIED, "locked"):
            for _ in watch:
                pass
        # Another user's request for the locked subject is rejected with the lock's reason.
        for_it = self.lapse(
            "dev2",
            "request",
            "--subject",
            DEV1,
            "--resource",
            "db/x",
            "--action",
            "read",
            "--duration",
            "1h",
            "--reason",
            "for them",
            code=None,
        )
        self.assertEqual(for_it.returncode, CONFLICT, for_it.stderr)
        self.assertIn("laptop stolen", for_it.stderr)
        self.assertIn("COMPLETED", self.lapse("dev1", "drop", grant.id, "--reason", "stopped").stdout)
        self.assertIn("CANCELLED", self.lapse("dev1", "drop", waiting).stdout)
        self.unlock(f"subject:{DEV1}")
        self.lapse("dev1", "list")

    def test_locked_resource_is_denied_to_all_users_and_its_siblings_are_not(self):
        self.cluster.request_active(resource="db/*")
        self.lapse("operator", "lock", "resource", "db/prod/*", "--reason", "restoring a backup", "--yes")
        self.assertEqual(self.verdicts(resource="db/prod/orders"), {"LOCKED"})
        self.assertEqual(self.verdicts(resource="db/test/orders"), {"ALLOWS"})
        requested = self.lapse(
            "dev1",
            "request",
            "--resource",
            "db/*",
            "--action",
            "read",
            "--duration",
            "1h",
            "--reason",
            "all",
            code=None,
        )
        self.assertEqual(requested.returncode, CONFLICT, requested.stderr)
        self.assertIn("restoring a backup", requested.stderr)
        self.unlock("resource:db/prod/*")

    def test_a_lock_for_a_limited_time_expires_with_an_event(self):
        watch = self.cluster.watch("auditor")
        next(watch)
        self.cluster.request_active()
        self.lapse("operator", "lock", "subject", DEV1, "--reason", "for a moment", "--duration", "2s")
        eventually("the lock has expired", lambda: self.locks() == [])
        self.assertEqual(self.verdicts(), {"ALLOWS"})
        types, event_types = [], messages("grant").EventType
        for message in watch:
            if message.WhichOneof("kind") == "event" and message.event.lock.name:
                types.append((event_types.Name(message.event.type), message.event.actor))
            if len(types) == 2:
                break
        watch.cancel()
        self.assertEqual([name.removeprefix("EVENT_") for name, _ in types], ["LOCKED", "UNLOCKED"])
        self.assertEqual(
            [actor for _, actor in types], [principal("operator"), ""], "the lock must be lifted by its expiry"
        )

    def test_a_lock_waits_for_the_enforcement_points_as_a_revocation_does(self):
        with Point(self.cluster, "edge-1", node=self.cluster.nodes[0]), Point(
            self.cluster, "edge-2", node=self.cluster.nodes[1]
        ), Point(self.cluster, "elsewhere", scope=["web/*"], node=self.cluster.nodes[2]):
            done = json.loads(
                self.lapse("operator", "lock", "subject", DEV1, "--reason", "stolen", "--output", "json").stdout
            )
            self.assertEqual(
                (done["barrier"]["points"], done["barrier"]["enforced"], done["barrier"]["done"]), (3, 3, True)
            )
            done = json.loads(
                self.lapse(
                    "operator", "lock", "resource", "db/prod/*", "--reason", "restore", "--output", "json", "--yes"
                ).stdout
            )
            self.assertEqual(
                (done["barrier"]["points"], done["barrier"]["enforced"], done["barrier"]["done"]), (2, 2, True)
            )
        self.unlock(f"subject:{DEV1}")
        self.unlock("resource:db/prod/*")

    def test_unresponsive_point_is_reported_and_the_lock_still_applies(self):
        self.cluster.request_active()
        with Point(self.cluster, "mute", lease_ms=2000) as mute:
            mute.acknowledges = False
            lock = messages("objects").Lock(kind=messages("objects").LOCK_SUBJECT, target=DEV1, reason="stolen")
            ask = messages("governance").LockRequest(request_id="once", lock=lock, wait=2, wait_ms=500)
            with refused(self, grpc.StatusCode.DEADLINE_EXCEEDED, "PENDING: committed at revision", "mute"):
                self.cluster.stub("operator", "Locks").Lock(ask, timeout=30)
            self.assertEqual(self.verdicts(), {"LOCKED"})
            # The next lock has the default timeout, so it waits until the lease of the unresponsive point expires.
            self.lapse("operator", "lock", "subject", DEV1, "--reason", "stolen")
            self.assertFalse(mute.promised())
        self.unlock(f"subject:{DEV1}")

    def test_locked_point_is_disconnected_and_cannot_register_until_the_lock_is_lifted(self):
        with Point(self.cluster, "edge-9", lease_ms=1000) as edge:
            self.lapse("operator", "lock", "point", "edge-9", "--reason", "key lost")
            eventually("the point is disconnected", lambda: edge.ended is not None)
        again = Point(self.cluster, "edge-9")
        eventually("the registration is rejected", lambda: again.error is not None)
        self.assertIn("key lost", str(again.error))
        again.silence()
        self.unlock("point:edge-9")
        with Point(self.cluster, "edge-9"):
            pass

    def test_locks_outlive_a_change_of_leader_and_a_restart_of_all(self):
        cluster = self.cluster
        cluster.request_active()
        self.lapse("operator", "lock", "subject", DEV1, "--reason", "laptop stolen")
        for node in cluster.nodes:
            node.kill()
        for node in cluster.nodes:
            node.launch()
        cluster.wait_ready()
        for node in cluster.nodes:
            cluster.renew("oncall", node)
            cluster.renew("operator", node)
        self.assertEqual(self.verdicts(), {"LOCKED"})
        self.unlock(f"subject:{DEV1}")
        cluster.assert_one_history()

    def test_invalid_usage_is_explained(self):
        wrong = [
            (("lock", "subject", principal("operator"), "--reason", "me"), CONFLICT, "you cannot lock yourself"),
            (("lock", "subject", "user:operator", "--reason", "me"), CONFLICT, "you cannot lock yourself"),
            (("lock", "subject", "not one", "--reason", "x"), ERROR, "has a space"),
            (("lock", "resource", "a/../b", "--reason", "x"), ERROR, "resource"),
            (("lock", "subject", DEV1), USAGE, "--reason"),
            (("lock", "subject", DEV1, "--reason", "x", "--duration", "1000d"), ERROR, "366 days"),
            (("lock", "point", "edge-1", "--reason", "x", "--until", "received"), USAGE, "--until"),
            (("unlock", "subject:user:nobody"), NOT_FOUND, "lock not found"),
            (("lock", "everything"), USAGE, "lock"),
        ]
        for args, code, words in wrong:
            done = self.lapse("operator", *args, code=None)
            self.assertEqual(done.returncode, code, f"{args}: {done.stderr}")
            self.assertIn(words, done.stderr)
        for user in ("oncall", "dev2", "auditor"):
            done = self.lapse(user, "lock", "subject", DEV1, "--reason", "x", code=None)
            self.assertEqual(done.returncode, DENIED, done.stderr)
        self.assertEqual(self.locks("auditor"), [])
        self.assertEqual(self.lapse("dev1", "locks", code=None).returncode, DENIED)
