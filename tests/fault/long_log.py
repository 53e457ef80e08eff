"""Creates Raft logs whose replay exceeds the audit queue, and reads the revocations of a verified export."""

import json

from tests.support.harness import BUILD, run

MIB = 1 << 20
QUEUE_BYTES = 64 * MIB  # LIMIT_AUDIT_QUEUE_BYTES
UNPACED = "replaying the Raft log without waiting"
NO_RATE_LIMITS = {"limits-writes-per-second": 10_000_000, "limits-requests-per-second": 10_000_000}


def approve_load_automatically(cluster):
    rules = [
        dict(name="load", requesters=["user:*"], subjects=["*"], resources=["load/*"], automatic=True),
        dict(name="others", requesters=["user:*"], subjects=["*"], resources=["db/*"]),
    ]
    cluster.call("operator", "Policies", "Apply", policy=dict(name="test", rules=rules))


def add_grants(cluster, count, justification):
    client = cluster.leader().endpoint, *cluster.pki.files("dev2")
    run(BUILD / "tests/e2e/request-grants", *client, "load/table", count, 86_400_000, justification)


def read_revoked_ids(cluster, from_revision):
    """Exports the records from a revision on, verifies them, and returns the IDs of the revoked grants."""
    export, keys = cluster.dir / "export.jsonl", cluster.dir / "keys"
    keys.mkdir()
    for node in cluster.nodes:
        (keys / f"node{node.id}.pub").write_bytes((node.dir / "audit.pub").read_bytes())
    export.write_text(cluster.output("auditor", "audit", "export", "--from-revision", from_revision))
    cluster.lapse("auditor", "audit", "verify", export, "--keys", keys)
    events = [json.loads(line).get("record", {}).get("readable", {}) for line in export.read_text().splitlines()]
    return {event["grant"]["id"] for event in events if event.get("type") == "EVENT_REVOKED"}
