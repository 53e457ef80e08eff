"""Tests guarantee G9 on the nodes. Every change has an audit record, all nodes have identical audit databases, and a
modified database is detected and repaired."""

import contextlib
import hashlib
import shutil
import sqlite3
import struct
import subprocess
import unittest

import pytest

from tests.support.harness import (
    LAPSED,
    LARGE_WRITES,
    WAIT_TIMEOUT_S,
    Cluster,
    Node,
    eventually,
    free_ports,
    grpc,
    messages,
    principal,
    refused,
    run,
)

pytestmark = pytest.mark.slow

LOG_KEEPS = (
    8192  # The number of log entries that a node keeps behind its latest snapshot, so that lagging nodes can catch up.
)
QUERY = (
    "SELECT revision, epoch, time_ms, type, actor, grant_id, subject, resource, event, "
    "hash FROM records ORDER BY revision"
)


def rows(node):
    """Returns the rows of all audit segments of the node."""
    found = []
    for path in sorted((node.dir / "audit").glob("[0-9]*.db")):
        with sqlite3.connect(f"file:{path}?mode=ro", uri=True) as db:
            found += db.execute(QUERY).fetchall()
    return found


def chain(records):
    """Computes the hash after all records from their bytes alone (docs/design/audit.md#the-hash-chain)."""
    head = bytes(32)
    for record in records:
        head = hashlib.sha256(b"lapse.audit.1" + head + struct.pack(">Q", record.epoch) + record.event).digest()
        assert head == record.hash, f"record {record.revision}"
    return head


class Audit(unittest.TestCase):
    def tail(self, cluster, node, **fields):
        """Returns everything that a bounded Tail call sends, as (records, heads)."""
        stub = cluster.stub("auditor", "Audit", node)
        reported = list(stub.Tail(messages("audit").TailRequest(**fields), timeout=120))
        return [m.record for m in reported if m.HasField("record")], [m.head for m in reported if m.HasField("head")]

    def assert_equal_databases(self, cluster):
        cluster.assert_one_history()
        for node in cluster.alive():
            cluster.wait_for_audit(node)
        first = rows(cluster.alive()[0])
        self.assertEqual([row[0] for row in first], list(range(1, len(first) + 1)), "revisions must have no gaps")
        for node in cluster.alive()[1:]:
            self.assertTrue(rows(node) == first, f"node {node.id} has different records")
        return first

    def test_after_kills_all_nodes_have_the_same_records_and_none_is_missing(self):
        with Cluster() as cluster:
            acknowledged = []
            for round in range(3):
                for i in range(20):
                    node = cluster.nodes[i % 3]
                    acknowledged.append(cluster.request_active(node, resource=f"kill/{round}/{i}").revision)
                # Kills all three nodes at once with SIGKILL.
                for node in cluster.nodes:
                    node.kill()
                for node in cluster.nodes:
                    node.launch()
                cluster.wait_ready()
            records = self.assert_equal_databases(cluster)
            self.assertLessEqual(set(acknowledged), {row[0] for row in records})
            status = cluster.status(cluster.nodes[0])
            reported, heads = self.tail(cluster, cluster.nodes[1], from_revision=1, to_revision=status.revision)
            self.assertEqual(len(reported), status.revision)
            head = chain(reported)
            self.assertEqual(heads[-1].revision, status.revision)
            self.assertEqual(heads[-1].hash, head)
            self.check_signature(heads[-1], cluster.nodes[1])
            # A part of the log can also be verified on its own.
            reported, heads = self.tail(cluster, cluster.nodes[1], from_revision=1, to_revision=20)
            self.assertEqual((heads[-1].revision, heads[-1].hash), (20, chain(reported)))
            self.check_signature(heads[-1], cluster.nodes[1])

    def check_signature(self, head, node):
        """Verifies the signature with OpenSSL and the node's audit.pub, as an auditor would."""
        numbers = struct.pack(">QQQQ", head.epoch, head.revision, head.time_ms, head.node_id)
        cluster = head.cluster.encode()
        signed = b"lapse.head.1" + bytes([len(cluster)]) + cluster + numbers + head.hash
        statement, signature = node.dir.parent / "statement", node.dir.parent / "signature"
        statement.write_bytes(signed)
        signature.write_bytes(head.signature)
        verify = [
            "openssl",
            "pkeyutl",
            "-verify",
            "-pubin",
            "-inkey",
            node.dir / "audit.pub",
            "-rawin",
            "-in",
            statement,
            "-sigfile",
            signature,
        ]
        run(*verify)
        statement.write_bytes(signed[:-1] + bytes([signed[-1] ^ 1]))
        self.assertNotEqual(run(*verify, check=False).returncode, 0)

    def fill(self, cluster, node, n, in_flight, first=0):
        """Makes `n` requests, which are large enough to trigger a snapshot. With few requests in flight, nearly every
        request gets its own log entry."""
        user, calls = ("dev1", "dev2")[first // 9000 % 2], []  # Each user may have 10,000 pending requests.
        stub = cluster.stub(user, "Grants", node)

        def finish(request, call):
            try:
                call.result()
            # The leader may change on a busy machine. The client then retries with the same request ID.
            except grpc.RpcError as error:
                self.assertIn(error.code(), (grpc.StatusCode.UNKNOWN, grpc.StatusCode.UNAVAILABLE), error.details())
                cluster.call(user, "Grants", "Request", node, **request)

        for i in range(first, first + n):
            request = dict(
                request_id=f"fill-{i}",
                subject=principal(user),
                resource=f"fill/{i}",
                actions=["read"],
                justification="j" * 900,
                duration_ms=60_000,
            )
            calls.append(
                (request, stub.Request.future(messages("grants").RequestRequest(**request), timeout=WAIT_TIMEOUT_S))
            )
            if len(calls) == in_flight:
                finish(*calls.pop(0))
        for call in calls:
            finish(*call)

    def test_nodes_that_get_a_snapshot_get_the_records_before_it_from_the_others(self):
        with Cluster(settings=LARGE_WRITES | {"raft-snapshot-bytes": "1MiB"}) as cluster:
            leader, behind = cluster.leader(), cluster.followers()[0]
            missing, n = cluster.status(behind).applied_index + 1, 0
            behind.kill()
            while cluster.status(leader).snapshot_index < missing + LOG_KEEPS:
                self.fill(cluster, leader, 200, in_flight=3, first=n)
                n += 200
            behind.start()
            fresh = Node(cluster, 4, free_ports(3))
            cluster.pki.issue("node4", "lapse/node/4", ["127.0.0.1", "localhost"])
            run(LAPSED, "join", "--cluster", cluster.status(leader).cluster, "--node-id", 4, "--data-dir", fresh.dir)
            members, plain = cluster.members, fresh.flags
            fresh.flags = lambda: [*plain(), f"--node-join={members}"]
            cluster.nodes.append(fresh)
            fresh.launch()
            cluster.call(
                "operator", "Cluster", "AddNode", cluster.leader(), node_id=4, address=f"127.0.0.1:{fresh.peer_port}"
            )
            eventually("node 4 is ready", fresh.is_ready)
            self.assert_equal_databases(cluster)
            for node in behind, fresh:
                self.assertGreater(
                    node.metric("lapse_audit_gaps_total"),
                    0,
                    "the node must have caught up by a snapshot, not by the log",
                )
            # The node now stores the records itself, and can serve them to other nodes, even as their only source.
            self.lose(behind)
            self.assert_equal_databases(cluster)

    def lose(self, node):
        node.kill(15)
        shutil.rmtree(node.dir / "audit")
        node.start()

    def test_changed_byte_is_detected_at_startup_and_repaired_from_a_peer(self):
        with Cluster() as cluster:
            for i in range(10):
                cluster.request_active(resource=f"flip/{i}")
            node = cluster.followers()[0]
            cluster.wait_for_audit(node)
            node.kill()
            # A careful attacker would use SQL, which leaves the database file valid.
            with sqlite3.connect(node.dir / "audit/000000000001.db") as db:
                event = bytearray(db.execute("SELECT event FROM records WHERE revision = 8").fetchone()[0])
                event[-1] ^= 1
                db.execute("UPDATE records SET event = ? WHERE revision = 8", (bytes(event),))
            node.start()
            eventually("the corruption is detected", lambda: node.metric("lapse_audit_corrupt_total") == 1)
            eventually(
                "the status names the node",
                lambda: ("audit_corrupt", f"node {node.id}")
                in {(each.name, each.culprit) for each in cluster.call("operator", "Cluster", "Status").findings},
            )
            self.assert_equal_databases(cluster)
            self.assertIn("record 8", node.log())
            self.assertEqual(len(list(node.dir.glob("audit/000000000001.db.bad-*[0-9]"))), 1)

    def test_nodes_that_sign_different_records_are_not_healthy(self):
        with Cluster() as cluster:
            node = cluster.followers()[0]
            cluster.wait_for_audit(node)
            segment = f"file:{node.dir}/audit/000000000001.db?mode=rw"

            def is_reported():
                # The scrub may replace the file before another node has signed a head.
                with contextlib.suppress(sqlite3.Error), contextlib.closing(sqlite3.connect(segment, uri=True)) as db:
                    db.execute(
                        "CREATE TRIGGER IF NOT EXISTS forge AFTER INSERT ON records"
                        " BEGIN UPDATE records SET hash = randomblob(32) WHERE revision = new.revision; END"
                    )
                cluster.request_active()
                findings = cluster.call("operator", "Cluster", "Status", cluster.leader()).findings
                return any(finding.name == "audit_disputed" for finding in findings)

            eventually("the leader reports the dispute", is_reported, pause_s=1)

    def test_lost_database_is_rebuilt(self):
        with Cluster(settings=LARGE_WRITES | {"raft-snapshot-bytes": "1MiB"}) as cluster:
            self.fill(cluster, cluster.leader(), 1500, in_flight=32)
            node = cluster.followers()[0]
            eventually("the node has taken a snapshot", lambda: node.metric("lapse_snapshots_taken_total") > 0)
            self.lose(node)
            self.assert_equal_databases(cluster)
            self.assertGreater(
                node.metric("lapse_audit_gaps_total"), 0, "records older than the snapshot are not in the node's log"
            )

    def test_query_supports_every_filter_field(self):
        with Cluster() as cluster:
            grant = cluster.request_active(resource="db/prod/orders")
            cluster.request_active(resource="db/test/orders")
            ended = cluster.grants("oncall", "Revoke", grant_id=grant.id, reason="over")

            def query(node=cluster.nodes[2], **fields):
                return cluster.call("auditor", "Audit", "Query", node, **fields)

            def found(**filter):
                return [record.revision for record in query(filter=filter).records]

            own = found(grant_id=grant.id)
            self.assertEqual(own[0], grant.requested_revision)
            self.assertEqual(own[-1], ended.grant.ended_revision)
            self.assertLessEqual(set(own), set(found(subject=principal("dev1"))))
            self.assertEqual(found(resource="db/prod/*"), own)
            self.assertEqual(found(resource="db/prod/orders"), own)
            self.assertEqual(found(resource="db/nothing/*"), [])
            self.assertIn(ended.grant.ended_revision, found(actor=principal("oncall"), types=[6]))
            self.assertEqual(found(types=[13]), [1])
            self.assertEqual(found(from_ms=ended.time_ms, types=[6]), [ended.grant.ended_revision])
            self.assertEqual(found(to_ms=ended.time_ms, types=[6]), [])
            between = {"resource": "db/prod/orders", "from_ms": grant.activated_ms + 1, "to_ms": ended.time_ms}
            self.assertEqual(found(**between), [], "no event occurred in that period")
            self.assertEqual(
                [record.revision for record in query(filter=between, in_force=True).records], [grant.activated_revision]
            )
            self.pages(query, ended.revision)
            self.assertEqual(
                list(cluster.call("dev2", "Audit", "Query", cluster.nodes[0]).records),
                [],
                "the records of other users must be hidden",
            )
            with refused(self, grpc.StatusCode.PERMISSION_DENIED, "no role"):
                cluster.call("outsider", "Audit", "Query", cluster.nodes[0], timeout=10)
            with refused(self, grpc.StatusCode.INVALID_ARGUMENT, "types"):
                query(filter={"types": [99]})
            with refused(self, grpc.StatusCode.INVALID_ARGUMENT, "to_ms"):
                query(filter={"from_ms": 5, "to_ms": 5})

    def pages(self, query, newest):
        for descending in (False, True):
            seen, token = [], ""
            while True:
                page = query(page_size=3, page_token=token, descending=descending)
                seen += [record.revision for record in page.records]
                token = page.next_page_token
                if not token:
                    break
            self.assertEqual(seen, list(range(newest, 0, -1)) if descending else list(range(1, newest + 1)))

    def test_tail_follows_the_log_and_sends_heads(self):
        with Cluster() as cluster:
            node = cluster.nodes[1]
            stream = cluster.stub("auditor", "Audit", node).Tail(
                messages("audit").TailRequest(from_revision=1), timeout=120
            )
            first = next(stream)
            self.assertEqual(first.record.revision, 1)
            grant = cluster.request_active(cluster.nodes[0])
            revision, head = 1, None
            while head is None or head.revision < grant.revision:
                reported = next(stream)
                if reported.HasField("record"):
                    revision += 1
                    self.assertEqual(reported.record.revision, revision)
                else:
                    head = reported.head
                    self.assertLessEqual(head.revision, revision, "a head must follow its records")
            stream.cancel()

    def test_evidence_has_the_whole_timeline_of_a_grant(self):
        with Cluster() as cluster:
            parent = cluster.request_active(resource="db/prod/*")
            other = cluster.request_active(resource="db/test/orders")
            child = cluster.grants(
                "dev1",
                "Request",
                subject=principal("dev1"),
                resource="db/prod/orders",
                actions=["read"],
                justification="below",
                duration_ms=60_000,
                parent=parent.id,
            )
            swept = cluster.request_active(resource="db/stage/orders")
            revoked = cluster.grants("oncall", "Revoke", grant_id=parent.id, reason="over")
            sweep = cluster.call(
                "operator", "Grants", "BulkRevoke", filter={"resource": "db/stage/*"}, reason="stage is closed"
            )

            def evidence(grant_id):
                stub = cluster.stub("auditor", "Audit", cluster.nodes[2])
                reported = list(stub.Evidence(messages("audit").EvidenceRequest(grant_id=grant_id), timeout=60))
                self.assertTrue(reported[-1].HasField("head"))
                events = []
                for message in reported[:-1]:
                    event = messages("grant").Event()
                    event.ParseFromString(message.record.event)
                    events.append(event)
                self.assertEqual(sorted(e.revision for e in events), [e.revision for e in events])
                self.assertGreaterEqual(reported[-1].head.revision, events[-1].revision)
                return events

            timeline = evidence(parent.id)
            self.assertEqual({e.grant.id for e in timeline}, {parent.id})
            self.assertEqual(timeline[-1].revision, revoked.grant.ended_revision)
            # The child ended because its parent ended, so the parent's end is part of the child's timeline.
            ends = [e for e in evidence(child.grant.id) if e.grant.id == parent.id]
            self.assertEqual([e.revision for e in ends], [revoked.grant.ended_revision])
            kinds = [e.type for e in evidence(swept.id)]
            self.assertIn(20, kinds)
            self.assertIn(21, kinds)
            self.assertNotIn(20, [e.type for e in evidence(other.id)])
            self.assertGreater(sweep.revision, 0)
            with refused(self, grpc.StatusCode.NOT_FOUND, "no record"):
                evidence("01JD8Z5M3N0V6Q2R4T8W9X1Y7Z")
            with refused(self, grpc.StatusCode.NOT_FOUND, "do not have permission"):
                list(
                    cluster.stub("dev2", "Audit").Evidence(
                        messages("audit").EvidenceRequest(grant_id=parent.id), timeout=60
                    )
                )


class FullDisk(unittest.TestCase):
    """The node's data directory is on a small, separate file system."""

    def setUp(self):
        self.cluster = Cluster(
            nodes=1,
            settings={"raft-disk-reserve-bytes": "0", "audit-reserve-bytes": "4MiB", "raft-segment-bytes": "4MiB"},
        )
        self.addCleanup(self.cluster.__exit__, None, None, None)
        self.disk = self.cluster.dir / "disk"
        self.disk.mkdir()
        mounted = subprocess.run(["mount", "-t", "tmpfs", "-o", "size=40m", "tmpfs", self.disk], capture_output=True)
        if mounted.returncode != 0:
            self.skipTest("mounting requires root")
        self.addCleanup(subprocess.run, ["umount", "-l", self.disk])
        self.node = self.cluster.nodes[0]
        self.node.dir = self.disk / "node1"

    def fill(self, filler, leave):
        """Fills the disk in small steps, because the node also creates files until the disk is full."""
        with filler.open("wb", buffering=0) as file:
            while shutil.disk_usage(self.disk).free > leave:
                file.write(bytes(64 << 10))

    def test_a_full_disk_refuses_new_access_and_never_a_revocation(self):
        cluster, node = self.cluster, self.node
        cluster.make()
        cluster.start()
        grant = cluster.request_active()
        self.assertEqual(node.metric("lapse_audit_full"), 0)
        filler = self.disk / "filler"
        self.fill(filler, leave=3 << 20)
        eventually("the node detects the full disk", lambda: node.metric("lapse_audit_full") == 1)
        with refused(self, grpc.StatusCode.RESOURCE_EXHAUSTED, "disk"):
            cluster.call(
                "dev1",
                "Grants",
                "Request",
                timeout=10,
                subject=principal("dev1"),
                resource="db/prod/orders",
                actions=["read"],
                justification="one more",
                duration_ms=60_000,
            )
        with refused(self, grpc.StatusCode.RESOURCE_EXHAUSTED, "disk"):
            cluster.call(
                "operator",
                "Cluster",
                "SetRoles",
                timeout=10,
                binding={"member": principal("outsider"), "roles": ["requester"]},
            )
        # Reducing access is always possible.
        cluster.call("operator", "Cluster", "SetRoles", binding={"member": principal("dev2"), "roles": []})
        revoked = cluster.grants(
            "oncall", "Revoke", grant_id=grant.id, reason="the disk is full, access ends all the same"
        )
        self.assertEqual(cluster.wait_for_audit(node), revoked.revision)
        filler.unlink()
        eventually("the disk has free space again", lambda: node.metric("lapse_audit_full") == 0)
        self.assertTrue(cluster.request_active().id)
