"""Tests G10 with real processes. A cluster is restored in a new epoch from a backup or from one surviving node, and no
revoked grant returns."""

import json
import re
import shlex
import shutil
import unittest

import pytest

from tests.support import documents
from tests.support.harness import LAPSED, LARGE_WRITES, Cluster, eventually, grpc, messages, principal, run, spiffe_id

ACCEPT = "--accept-missing-changes"


class Restore(unittest.TestCase):
    def check(self, cluster, node, allowed):
        response = cluster.grants(
            "proxy1", "Check", node, subject=principal("dev1"), resource="db/prod/orders", action="read"
        )
        self.assertEqual(response.allowed, allowed, response.verdict)

    def refused(self, cluster, node, user, method, **fields):
        with self.assertRaises(grpc.RpcError) as caught:
            cluster.grants(user, method, node, timeout=60, **fields)
        self.assertEqual(caught.exception.code(), grpc.StatusCode.FAILED_PRECONDITION, caught.exception.details())
        self.assertIn("lapse cluster open", caught.exception.details())

    def alone(self, cluster, node):
        """Makes `node` the only node, for commands that contact all nodes."""
        cluster.nodes = [node]

    def inspect_and_open(self, cluster, node, grant, state="REVOKED", since=(ACCEPT,)):
        """Asserts that the closed cluster serves only operators. Then opens it, and asserts that it serves all users
        without the ended grant."""
        self.refused(
            cluster, node, "proxy1", "Check", subject=principal("dev1"), resource="db/prod/orders", action="read"
        )
        self.refused(
            cluster,
            node,
            "dev1",
            "Request",
            subject=principal("dev1"),
            resource="db/x",
            actions=["read"],
            justification="x",
            duration_ms=60000,
        )
        self.assertIn(state, cluster.output("operator", "get", grant.id))
        self.assertIn("nothing was changed", cluster.output("operator", "cluster", "open", code=10))
        self.assertIn(
            "serves only operators",
            cluster.lapse("operator", "cluster", "check", "--endpoints", node.endpoint, code=1).stdout,
        )
        self.refused(
            cluster, node, "proxy1", "Check", subject=principal("dev1"), resource="db/prod/orders", action="read"
        )
        cluster.lapse("operator", "cluster", "open", "--old-nodes-stopped", *since)
        self.check(cluster, node, False)
        cluster.request_active(node)
        self.check(cluster, node, True)
        self.attest_restore(cluster)

    def attest_restore(self, cluster):
        """Runs the runbook's commands for the exposure that a restore opens."""
        (exposure,) = cluster.call("operator", "Enforcement", "ListExposures").exposures
        self.assertEqual(
            (exposure.kind, exposure.scope, exposure.widened), (messages("grant").EXPOSURE_RESTORE, "*", True)
        )
        listing, attestation = (
            shlex.split(block.replace("4711", str(exposure.id)))[1:]
            for block in documents.blocks("docs/operations/restore.md", "bash", "## Resolve the exposures")
        )
        self.assertIn("RESTORE", cluster.output("operator", *listing))
        self.assertEqual(cluster.output("operator", "exposures", "--output", "id").split(), [str(exposure.id)])
        cluster.lapse("operator", *attestation)
        self.assertEqual(len(cluster.call("operator", "Enforcement", "ListExposures").exposures), 0)

    def test_G7_no_enforcer_can_watch_a_restored_cluster_until_it_is_open(self):
        with Cluster(nodes=1) as cluster:
            cluster.lapse("operator", "cluster", "roles", "set", principal("dev2"), "enforcer", "operator", "--yes")
            grant, backup, (node,) = cluster.request_active(), cluster.dir / "lapse.backup", cluster.nodes
            cluster.lapse("operator", "cluster", "backup", backup)
            node.kill()
            shutil.rmtree(node.dir)
            target = "--node-id", 1, "--address", f"127.0.0.1:{node.peer_port}", "--data-dir", node.dir
            run(LAPSED, "restore", "--from", backup, *target, "--keep-grants")
            node.start()
            cluster.wait_ready()
            for user, code in ("dev2", grpc.StatusCode.UNAVAILABLE), ("proxy1", grpc.StatusCode.FAILED_PRECONDITION):
                with self.assertRaises(grpc.RpcError) as refused:
                    next(cluster.watch(user, snapshot=True))
                self.assertEqual(refused.exception.code(), code)
                self.assertIn("lapse cluster open", refused.exception.details())
            snapshot = "watch", "--snapshot", "--limit", "0", "--output", "json"
            self.assertIn(grant.id, cluster.output("operator", *snapshot))
            cluster.lapse("operator", "cluster", "open", "--old-nodes-stopped", "--unsigned", ACCEPT)
            self.assertIn(grant.id, cluster.output("dev2", *snapshot))

    def test_G10_restorable_from_a_backup_on_new_machines(self):
        with Cluster() as cluster:
            grant = cluster.request_active()
            kept = cluster.dir / "lapse.backup"
            cluster.lapse("operator", "cluster", "backup", kept)
            cluster.grants("operator", "Revoke", grant_id=grant.id, reason="laptop stolen")
            cluster.lapse("operator", "lock", "subject", principal("dev2"), "--reason", "laptop stolen")
            export = cluster.dir / "export.jsonl"
            export.write_text(cluster.output("auditor", "audit", "export"))
            for node in cluster.nodes:
                node.kill()
            first, second, old = cluster.nodes
            for node in first, second:
                shutil.rmtree(node.dir)
            output = run(
                LAPSED,
                "restore",
                "--from",
                kept,
                "--node-id",
                1,
                "--address",
                f"127.0.0.1:{first.peer_port}",
                "--data-dir",
                first.dir,
                "--keep-grants",
            ).stdout
            self.assertRegex(output, r"cluster +test-\w+, node 1\n")
            self.alone(cluster, first.launch())
            cluster.wait_ready()
            # The grant was revoked after the backup, so only the audit export records the revocation.
            self.inspect_and_open(cluster, first, grant, "ACTIVE", ["--export", export])
            self.assertIn(principal("dev2"), cluster.output("operator", "locks"))
            # A node of the new epoch can join, but a node of the old cluster cannot.
            name = re.search(r"lapsed join --cluster (\S+)", output).group(1)
            self.assertIn(name, cluster.output("operator", "cluster", "status"))
            status = json.loads(cluster.output("operator", "cluster", "status", "--output", "json"))
            self.assertEqual((status["join_id"], status["cluster"]), (name, name.split(".")[0]))
            run(LAPSED, "join", "--cluster", name, "--node-id", 2, "--data-dir", second.dir)
            cluster.settings["node-join"] = f"1=127.0.0.1:{first.peer_port}"
            second.launch()
            old.launch()
            cluster.lapse("operator", "cluster", "add-node", "2", f"127.0.0.1:{second.peer_port}")
            eventually("node 2 votes", lambda: [n.role for n in cluster.status(first).nodes] == ["voter", "voter"])
            eventually("node 2 is ready", second.is_ready)
            eventually("the old node is rejected", lambda: "belongs to cluster" in old.log())
            self.check(cluster, second, True)
            old.kill()

            # Without a leader, a restarted node must not respond from the backup, in which the grant is active.
            def read_stale():
                try:
                    request = messages("grants").GetRequest(grant_id=grant.id)
                    stub = cluster.stub("operator", "Grants", second)
                    return stub.Get(request, metadata=[("lapse-stale", "1")], timeout=10).grant.state
                except grpc.RpcError:
                    cluster.renew("operator", second)
                    return None

            self.assertEqual(read_stale(), messages("grant").REVOKED)
            for node in first, second:
                node.kill()
            second.launch()
            self.assertEqual(eventually("node 2 responds", read_stale), messages("grant").REVOKED)
            lone = cluster.status(second)
            self.assertEqual((lone.leader_id, lone.join_id, lone.epoch), (0, name, int(status["epoch"])))
            second.kill()

    def test_G10_restorable_from_one_survivor(self):
        with Cluster() as cluster:
            grant = cluster.request_active()
            for node in cluster.nodes:
                node.kill()
            survivor = cluster.nodes[1]
            for node in cluster.nodes:
                if node is not survivor:
                    shutil.rmtree(node.dir)
            output = run(LAPSED, "recover", "--data-dir", survivor.dir).stdout
            self.assertIn("Nothing was changed", output)
            run(LAPSED, "recover", "--data-dir", survivor.dir, "--yes", "--operator", spiffe_id("operator"))
            self.alone(cluster, survivor.launch())
            cluster.wait_ready()
            self.inspect_and_open(cluster, survivor, grant)
            # The audit log continues across both epochs.
            events = cluster.output("auditor", "audit", "query", "--output", "json")
            for event in "EVENT_INITIALIZED", "EVENT_EPOCH_STARTED", "EVENT_CLUSTER_OPENED":
                self.assertIn(event, events)
            export, keys = cluster.dir / "export.jsonl", cluster.dir / "keys.json"
            export.write_text(cluster.output("auditor", "audit", "export"))
            keys.write_text(cluster.output("auditor", "audit", "keys"))
            cluster.lapse("auditor", "audit", "verify", export, "--keys", keys)
            # The evidence is not confirmed yet, because leases that the lost nodes issued may still be valid.
            evidence = cluster.lapse("auditor", "evidence", grant.id, code=None)
            self.assertIn("the cluster was recovered from one node", evidence.stdout + evidence.stderr)

    def test_G10_lock_is_reapplied_although_the_survivor_has_an_uncommitted_entry(self):
        with Cluster() as cluster:
            survivor, others, audit = cluster.leader(), cluster.followers(), cluster.dir / "audit-backup"
            cluster.request_active(survivor)
            for node in others:
                node.pause()
            lock = messages("governance").LockRequest(lock=dict(kind="LOCK_SUBJECT", target="user:leaver", reason="x"))
            call = cluster.stub("operator", "Locks", survivor).Lock.future(lock)
            is_stored = lambda: any(b"user:leaver" in file.read_bytes() for file in survivor.dir.glob("*.segment"))
            eventually("the leader has stored the entry", is_stored)
            call.cancel()
            for node in others:
                node.process.kill()  # Node.kill would first let it continue, and receive the entry.
            for node in cluster.nodes:
                node.kill()
            cluster.nodes = [node.launch() for node in others]
            cluster.wait_ready()
            cluster.lapse("operator", "lock", "subject", principal("dev2"), "--reason", "laptop stolen")
            self.assertNotIn("user:leaver", cluster.output("operator", "locks"))
            cluster.lapse("operator", "audit", "backup", audit)
            for node in others:
                node.kill()
            run(LAPSED, "recover", "--data-dir", survivor.dir, "--yes")
            self.alone(cluster, survivor.launch())
            cluster.renew("operator", survivor)
            cluster.wait_ready()
            self.assertIn("user:leaver", cluster.output("operator", "locks"))
            opening = cluster.lapse("operator", "cluster", "open", "--old-nodes-stopped", "--export", audit)
            self.assertNotIn("obtain access again", opening.stderr)
            with self.assertRaisesRegex(grpc.RpcError, "locked"):
                terms = dict(resource="db/x", actions=["read"], justification="x", duration_ms=60000)
                cluster.grants("dev2", "Request", subject=principal("dev2"), **terms)
            cluster.request_active()


class AuditBackup(unittest.TestCase):
    """The user dev2 is locked after the backup of the state, so only the audit backup contains the lock."""

    WARNING = "can obtain access again"

    def setUp(self):
        self.cluster = self.enterContext(Cluster(nodes=1, recovery_key=True, settings=LARGE_WRITES))
        self.backup, self.audit = self.cluster.dir / "lapse.backup", self.cluster.dir / "audit-backup"
        self.signed = "--recovery-key", self.cluster.pki.dir / "recovery.key"
        self.lapse("cluster", "backup", self.backup)
        self.lapse("lock", "subject", principal("dev2"), "--reason", "laptop stolen")
        self.back_up_audit_log()

    def lapse(self, *arguments, code=0):
        result = self.cluster.lapse("operator", *arguments, code=code)
        return result.stdout + result.stderr

    def back_up_audit_log(self, *flags):
        self.lapse("audit", "backup", self.audit, *flags)

    def back_up_state(self):
        self.backup.unlink()
        self.lapse("cluster", "backup", self.backup)

    def restore(self):
        (node,) = self.cluster.nodes
        node.kill()
        shutil.rmtree(node.dir)
        flags = "--node-id", 1, "--address", f"127.0.0.1:{node.peer_port}", "--data-dir", node.dir
        steps = run(LAPSED, "restore", "--from", self.backup, *flags).stdout
        node.start()
        self.cluster.wait_ready()
        return steps

    def recover(self):
        (node,) = self.cluster.nodes
        node.kill()
        run(LAPSED, "recover", "--data-dir", node.dir, "--yes")
        node.start()
        self.cluster.wait_ready()

    def open(self, *flags, code=0):
        return self.lapse("cluster", "open", "--old-nodes-stopped", *flags, code=code)

    def assert_locked_users(self, *locked):
        request = "request", "--resource", "db/x", "--action", "read", "--duration", "1m", "--reason", "test"
        for user in "dev1", "dev2":
            result = self.cluster.lapse(user, *request, code=None)
            self.assertEqual((result.returncode != 0, "locked" in result.stderr), (user in locked,) * 2, result.stderr)

    def test_printed_step_reapplies_the_lock_despite_an_abandoned_restore(self):
        for _ in range(2):
            steps = self.restore()
            self.back_up_audit_log()  # The timer adds an epoch that lacks the lock.
        command = re.search(r"lapse (cluster open .*)", steps)[1].split()
        output = self.lapse(*({"DIR": self.audit, "FILE": self.signed[1]}.get(word, word) for word in command))
        self.assert_locked_users("dev2")
        self.assertNotIn(self.WARNING, output)

    def test_G10_forgotten_export_keeps_the_cluster_closed_and_can_be_applied_later(self):
        self.restore()
        self.assert_rejected(
            f"--export DIR, or repeat the lost changes (with --until committed), and then add {ACCEPT}"
        )
        self.assertIn(self.WARNING, self.open(ACCEPT, *self.signed))
        self.assertIn("nothing was changed", self.lapse("cluster", "open", "--export", self.audit, code=10))
        for flags in self.signed, ():
            self.assert_locked_users()
            self.open("--export", self.audit, *flags)
            self.assert_locked_users("dev2")
            self.lapse("unlock", f"subject:{principal('dev2')}")
        self.assertIn("already open", self.open(code=10))

    def test_outdated_backup_and_a_damaged_one_are_rejected(self):
        self.cluster.request_active()
        self.back_up_state()
        self.restore()
        file = self.audit / "epoch-1/latest.jsonl.gz"
        content = file.read_bytes()
        file.write_bytes(content[: len(content) // 2])
        self.assertIn(file.name, self.open("--export", self.audit, *self.signed, code=11))
        self.assertIn("lapse cluster open", self.cluster.output("dev1", "list", code=10))
        file.write_bytes(content)
        self.assert_rejected("may be missing", "--export", self.audit)
        self.assertIn(self.WARNING, self.open("--export", self.audit, ACCEPT, *self.signed))
        self.assert_locked_users("dev2")

    def test_survivor_that_is_ahead_of_its_archive_needs_no_flag(self):
        self.cluster.request_active()
        for _ in range(2):
            self.recover()
        self.assert_rejected("may be missing")
        self.assertIn(self.WARNING, self.open("--export", self.audit, *self.signed))
        self.assert_locked_users("dev2")

    def test_loss_of_the_newest_records_keeps_the_cluster_closed(self):
        last = self.cluster.status(self.cluster.nodes[0]).revision
        (self.audit / f"epoch-1-from-{last + 10}").mkdir()  # The backup creates this directory after such a loss.
        self.restore()
        self.assert_rejected(f"lacks records {last + 1} to {last + 9}", "--export", self.audit)
        self.open("--export", self.audit, ACCEPT, *self.signed)
        self.assert_locked_users("dev2")

    def read_expiries(self):
        lines = self.cluster.lapse("operator", "eligibility", "list", "--output", "json").stdout.splitlines()
        return {each["name"]: int(each["expires_ms"]) for each in map(json.loads, lines)}

    def test_G10_restrictions_are_reapplied_or_listed(self):
        certify = lambda name, expiry: self.lapse("eligibility", "certify", name, "--expires", expiry, "--reason", "x")
        start = lambda name: self.lapse("campaign", "start", name, "--due", "+14d", "--reason", "test")
        for name in "shorter", "longer", "over", "corrected", "decided":
            terms = "--member", principal("dev1"), "--resource", f"{name}/*", "--expires", "+90d", "--reason", "test"
            self.lapse("eligibility", "put", name, *terms)
        self.back_up_state()
        before = self.read_expiries()
        for name, expiry in dict(shorter="+1h", longer="+200d", corrected="+1h", decided="+1h").items():
            certify(name, expiry)
        certify("corrected", "+100d")
        after = self.read_expiries()
        certify("over", "+1s")
        self.back_up_audit_log()
        harmless = shutil.copytree(self.audit, self.cluster.dir / "harmless")
        for name in "closed", "running":
            start(name)
        self.lapse("campaign", "close", "closed", "--reason", "test")
        self.lapse("lifecycle", "set", "--movers", 2)
        self.back_up_audit_log()
        self.restore()
        certify("decided", "+30d")
        decided = self.read_expiries()["decided"]

        output = self.open("--export", self.audit, *self.signed, code=10)
        self.assertEqual(
            set(re.findall(r"manually with --until committed: (.*)", output)),
            {"CAMPAIGN_STARTED running", "LIFECYCLE_SET user:operator", "ELIGIBILITY_CERTIFIED decided"},
        )
        self.assertIn("not required for the opening: ELIGIBILITY_CERTIFIED longer", output)
        self.assertNotIn("running", self.lapse("campaign", "list"))
        eventually("the shortest eligibility has expired", lambda: "over" not in self.read_expiries())
        del before["over"]
        self.assertEqual(self.read_expiries(), before | {"shorter": after["shorter"], "decided": decided})

        certify("decided", "+10m")
        start("running")
        self.assertNotIn("CAMPAIGN", self.open("--export", self.audit, *self.signed, code=10))
        self.open("--export", harmless, *self.signed)

    def assert_rejected(self, message, *flags):
        self.assertIn(message, self.open(*flags, *self.signed, code=None))
        self.assertIn("lapse cluster open", self.cluster.output("dev1", "list", code=10))

    def test_records_of_another_history_are_rejected(self):
        newer, directory, tail = (self.cluster.dir / name for name in ("newer.backup", "other-backup", "other.jsonl"))
        self.lapse("cluster", "backup", newer)
        revision = self.cluster.status(self.cluster.nodes[0]).revision
        self.restore()  # This history diverges before the revision of the newer backup.
        self.lapse("lock", "subject", principal("dev1"), "--reason", "test", "--until", "committed")
        self.lapse("audit", "backup", directory)
        tail.write_text(self.cluster.lapse("operator", "audit", "export", "--from-revision", revision + 1).stdout)
        self.backup = newer
        self.restore()
        for export in directory, tail:
            self.assert_rejected("another history", "--export", export)
        self.open("--export", self.audit, *self.signed)
        self.assert_locked_users("dev2")

    def test_archive_of_an_abandoned_restore_does_not_hide_the_loss(self):
        shutil.rmtree(self.audit)
        self.restore()
        self.lock_and_back_up("dev1")
        self.restore()
        self.assertIn("may be missing", self.open("--export", self.audit, *self.signed, code=10))
        output = self.open("--export", self.audit, ACCEPT, *self.signed)
        self.assertIn(self.WARNING, output)
        self.assertNotIn("--export DIR", output)
        self.assert_locked_users("dev1")

    def lock_and_back_up(self, user):
        self.lapse("lock", "subject", principal(user), "--reason", "test", "--until", "committed")
        self.back_up_audit_log()

    def assert_lock_of_abandoned_restore_is_reported(self, is_newer_first):
        backups = [self.backup, self.cluster.dir / "newer.backup"]
        self.lapse("cluster", "backup", backups[1])
        self.back_up_audit_log()
        self.backup = backups[is_newer_first]
        self.restore()
        self.lock_and_back_up("dev1")
        self.backup = backups[not is_newer_first]
        self.restore()
        self.assert_rejected("locked: subject:user:dev1", "--export", self.audit)
        self.open("--export", self.audit, ACCEPT, *self.signed)
        self.assert_locked_users("dev2")

    def test_lock_after_a_restore_of_an_older_backup_keeps_the_cluster_closed(self):
        self.assert_lock_of_abandoned_restore_is_reported(is_newer_first=False)

    def test_lock_after_a_restore_of_a_newer_backup_keeps_the_cluster_closed(self):
        self.assert_lock_of_abandoned_restore_is_reported(is_newer_first=True)

    def test_lock_that_was_lifted_before_the_backup_does_not_affect_a_second_restore(self):
        for _ in range(20):  # The first epoch has higher revisions than the second backup.
            self.lapse("lock", "subject", principal("dev2"), "--reason", "test")
        self.back_up_audit_log()
        self.restore()
        self.open("--export", self.audit, *self.signed)
        self.lapse("unlock", f"subject:{principal('dev2')}")
        self.back_up_state()
        self.lock_and_back_up("dev1")
        self.restore()
        self.assertIn("another history", self.open("--export", self.audit, *self.signed))
        self.assert_locked_users("dev1")

    def add_records(self, n):
        """Adds at least `n` records, which leave no change to reapply."""
        for _ in range(n // 2):
            self.cluster.request_active()

    def lock_resource(self, name):
        self.lapse("lock", "resource", f"old/{name}", "--reason", "test", "--until", "committed", "--yes")

    def test_G10_backups_of_clusters_that_were_never_opened_keep_the_lock(self):
        for i in range(2):
            self.restore()
            self.lock_resource(f"before-{i}")
            self.back_up_state()
            self.lock_resource(f"after-{i}")
            self.back_up_audit_log("--records", 2)
        self.restore()
        first, *_, last = sorted(self.audit.glob("epoch-*"), key=lambda path: int(path.name.removeprefix("epoch-")))
        moved = first.rename(self.cluster.dir / "moved")
        for incomplete in self.audit, last:
            self.assertIn(self.WARNING, self.lapse("cluster", "open", "--export", incomplete, code=10))
        moved.rename(first)
        self.assertNotIn("warning", self.open("--export", self.audit, *self.signed))
        self.assert_locked_users("dev2")
        self.assertLessEqual({"after-0", "after-1"}, set(re.findall(r"after-\d", self.lapse("locks"))))

    def test_lock_is_reported_if_the_archive_of_a_closed_cluster_ends_before_its_backup(self):
        self.restore()
        self.back_up_audit_log()
        self.lock_resource("orders")
        self.back_up_state()
        self.restore()
        self.assert_rejected("locked: subject:user:dev2", "--export", self.audit)
        self.lapse("lock", "subject", principal("dev2"), "--reason", "repeated", "--until", "committed")
        self.assert_rejected("may be missing", "--export", self.audit)
        self.open("--export", self.audit, ACCEPT, *self.signed)
        self.assert_locked_users("dev2")

    def test_loss_before_the_restored_revision_is_reported_if_a_closed_cluster_has_no_archive(self):
        self.restore()
        for i in range(4):  # The archive of the first epoch now looks like an outdated part of this history.
            self.lock_resource(i)
        self.back_up_state()
        self.restore()
        for flags in (), ("--export", self.audit):
            self.assertIn("since the earlier backup", self.lapse("cluster", "open", *flags, code=10))
            self.assert_rejected("may be missing", *flags)

    def test_directory_with_a_longer_former_epoch_has_nothing_to_reapply(self):
        self.add_records(30)
        self.back_up_audit_log()
        self.restore()
        self.open("--export", self.audit, *self.signed)
        self.back_up_audit_log()
        self.add_records(2)
        self.back_up_state()
        self.restore()
        output = self.open("--export", self.audit, *self.signed, code=10)
        self.assertRegex(output, f"(?s)another history.*{self.WARNING}.*may be missing")
        self.open("--export", self.audit, ACCEPT, *self.signed)
        self.assert_locked_users("dev2")

    def test_damaged_file_matters_only_if_it_may_contain_a_missing_change(self):
        self.add_records(50)
        self.back_up_audit_log("--records", 4)
        unneeded = sorted(self.audit.glob("epoch-1/0*.gz"))[:-1]
        self.restore()
        self.open("--export", self.audit, *self.signed)
        self.add_records(8)
        self.back_up_audit_log("--records", 4)
        (archive,) = set(self.audit.glob("epoch-*")) - {self.audit / "epoch-1"}
        unneeded += archive.glob("0*.gz")
        self.add_records(2)
        self.back_up_state()
        self.add_records(8)
        self.lapse("lock", "subject", principal("dev1"), "--reason", "test", "--until", "committed")
        self.back_up_audit_log("--records", 4)
        self.restore()
        for file in unneeded:
            file.write_bytes(file.read_bytes()[:20])
        for file in sorted(archive.glob("0*.gz"))[-2:]:
            content = file.read_bytes()
            file.write_bytes(content[:20])
            self.assert_rejected(file.name, "--export", self.audit)
            file.write_bytes(content)
        self.assertNotIn("warning", self.open("--export", self.audit, *self.signed))
        self.assert_locked_users("dev1", "dev2")

    def test_recovery_does_not_need_the_files_before_the_recovered_state(self):
        (node,) = self.cluster.nodes
        self.lapse("unlock", f"subject:{principal('dev2')}")
        self.add_records(20)
        self.back_up_audit_log("--records", 4)
        unneeded = sorted(self.audit.glob("epoch-1/0*.gz"))[:-1]
        self.assertTrue(unneeded)
        node.kill()
        shutil.copytree(node.dir, self.cluster.dir / "survivor")
        node.start()
        self.cluster.wait_ready()
        self.lock_and_back_up("dev1")
        node.kill()
        node.restore_copy(self.cluster.dir / "survivor")
        run(LAPSED, "recover", "--data-dir", node.dir, "--yes")
        node.start()
        self.cluster.wait_ready()
        for file in unneeded:
            file.write_bytes(file.read_bytes()[:20])
        self.assertNotIn("warning", self.open("--export", self.audit, *self.signed))
        self.assert_locked_users("dev1")

    def test_lock_at_a_lower_revision_of_another_history_is_found_by_its_time(self):
        newer = self.cluster.dir / "newer.backup"
        self.add_records(30)
        self.lapse("cluster", "backup", newer)
        self.back_up_audit_log()
        self.restore()
        self.lapse("lock", "subject", principal("dev1"), "--reason", "test", "--until", "committed")
        for i in range(4):
            self.lock_resource(i)
        self.back_up_audit_log("--records", 2)
        self.backup = newer
        self.restore()
        self.assert_rejected("locked: subject:user:dev1", "--export", self.audit)

    def assert_second_recovery_keeps_the_lock(self):
        self.restore()
        for i in range(4):
            self.lock_resource(i)
        self.recover()
        self.open("--export", self.audit, *self.signed)
        self.assert_locked_users("dev2")

    def test_G10_recovery_of_a_closed_cluster_keeps_the_lock_of_a_shorter_archive(self):
        self.assert_second_recovery_keeps_the_lock()

    def test_G10_recovery_of_a_closed_cluster_keeps_the_lock_of_a_longer_archive(self):
        self.add_records(30)
        self.back_up_audit_log()
        self.assert_second_recovery_keeps_the_lock()

    def test_recovery_does_not_reapply_a_lock_that_was_lifted_after_the_last_opening(self):
        self.restore()
        self.recover()
        self.open("--export", self.audit, *self.signed)
        self.lapse("unlock", f"subject:{principal('dev2')}")
        self.lock_and_back_up("dev1")
        self.recover()
        self.assertNotIn("warning", self.open("--export", self.audit, *self.signed))
        self.assert_locked_users("dev1")

    @pytest.mark.long
    def test_lock_is_reported_if_a_closed_cluster_has_more_records_than_are_compared(self):
        self.lapse("unlock", f"subject:{principal('dev2')}")
        terms = dict(resource="db/x", actions=["read"], justification="x", duration_ms=600_000)
        for user in ["dev1", "dev2"] * 170:  # The restore records the end of each of these 17,000 requests.
            request = messages("grants").RequestRequest(subject=principal(user), **terms)
            for call in [self.cluster.stub(user, "Grants").Request.future(request) for _ in range(50)]:
                call.result()
        self.back_up_state()
        self.lock_and_back_up("dev2")
        self.restore()
        eventually("the grants have ended", lambda: self.cluster.call("operator", "Cluster", "Status").live_grants == 0)
        self.recover()
        self.assert_rejected("locked: subject:user:dev2", "--export", self.audit)

    def test_longer_archive_is_searched_completely_if_a_closed_cluster_has_no_archive(self):
        self.lapse("offboard", "user:leaver", "--reason", "test", "--yes")
        self.add_records(30)
        self.back_up_audit_log()
        self.restore()
        self.lapse("offboard", "user:leaver", "--reason", "repeated", "--yes", "--until", "committed")
        self.back_up_state()
        self.restore()
        output = self.open("--export", self.audit, *self.signed, code=10)
        self.assertIn("locked: subject:user:dev2", output)
        self.assertNotRegex(output, "omit --export|user:leaver")
        self.lapse("lock", "subject", principal("dev2"), "--reason", "repeated", "--until", "committed")
        self.assert_rejected("no archive leads to the restored state", "--export", self.audit)
        self.open("--export", self.audit, ACCEPT, *self.signed)
        self.assert_locked_users("dev2")

    def test_backup_that_is_newer_than_the_archive_does_not_need_its_old_files(self):
        self.add_records(20)
        self.back_up_audit_log("--records", 4)
        self.lapse("unlock", f"subject:{principal('dev2')}")
        self.back_up_state()
        self.restore()
        min(self.audit.glob("epoch-1/0*.gz")).write_bytes(b"damaged")
        self.assertIn(self.WARNING, self.open("--export", self.audit, ACCEPT, *self.signed))
        self.assert_locked_users()

    def test_archive_of_another_cluster_is_rejected_despite_the_flag(self):
        with Cluster(nodes=1) as other:
            other.lapse("operator", "audit", "backup", self.cluster.dir / "other")
        self.restore()
        self.assert_rejected("another cluster", "--export", self.cluster.dir / "other", ACCEPT)

    def test_export_without_signatures_is_rejected_if_keys_are_given(self):
        export, keys = self.cluster.dir / "unsigned.jsonl", ("--keys", self.audit / "epoch-1/keys")
        *lines, trailer = map(json.loads, self.cluster.lapse("operator", "audit", "export").stdout.splitlines())
        lines = [line for line in lines if "head" not in line] + [{"trailer": {**trailer["trailer"], "heads": "0"}}]
        export.write_text("".join(json.dumps(line) + "\n" for line in lines))
        self.restore()
        self.assert_rejected("may be forged", "--export", export, *keys)
        self.open("--export", self.audit, *keys, *self.signed)
        self.assert_locked_users("dev2")
