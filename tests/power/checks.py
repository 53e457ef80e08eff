"""The assertions about a crash state. `moment` is the time of the power cut."""

import gzip
import json
import re

from tests.support.harness import LAPSED, eventually, principal, run

WRITE_EVENTS = "EVENT_ACTIVATED", "EVENT_REVOKED", "EVENT_LOCKED"
# The small files beside the log (node/shared/side_file.h).
SIDE_FILES = "backup", "clock", "homes.latest", "lost-points", "refusals", "uses"
# The frame of a vote (raft/log/log_frame.h): its header and sequence number, an optional term and an optional node ID.
VOTE = re.compile(rb"\xf6\xfc\xfd\xfe.{12}\x09.{8}(?:\x12.(?:\x09(.{8}))?(?:\x11(.{8}))?)?", re.S)
# A power cut is no damage, so no node may log these messages.
DAMAGE = re.compile("(damaged|failed verification|different audit|cannot verify or repair).*")


def has_data(directory):
    return (directory / "identity").exists()


def read_vote(node):
    """Returns the term and the vote with which the node would start."""
    found = VOTE.match((node.dir / "vote-0").read_bytes()) or VOTE.match((node.dir / "vote-1").read_bytes())
    return tuple(int.from_bytes(field or b"", "little") for field in found.groups())


def assert_verifies(directory):
    assert "a copy" not in run(LAPSED, "verify", "--data-dir", directory).stdout


def check_disk(cluster, node, moment, durable_vote):
    """Checks the directory of a stopped node, and returns its vote. `durable_vote` was on the disk earlier."""
    if not has_data(node.dir):
        assert node.id not in cluster.history.before(moment, "created"), "the data directory is missing"
        return durable_vote
    assert_verifies(node.dir)
    empty = [name for name in SIDE_FILES if (node.dir / name).exists() and not (node.dir / name).read_bytes()]
    assert not empty, f"{empty} have lost their content"
    (term, vote), (old_term, old_vote) = read_vote(node), durable_vote
    assert term > old_term or (term == old_term and old_vote in (0, vote)), f"{durable_vote} became {term, vote}"
    return term, vote


def check_votes(cluster, moment):
    """A majority must remember the election of the last known leader."""
    votes = [read_vote(node) for node in cluster.nodes if has_data(node.dir)]
    for term, leader in cluster.history.before(moment, "elected")[-1:]:
        n_aware = sum(vote == (term, leader) or vote[0] > term for vote in votes)
        assert n_aware >= 2, f"node {leader} led term {term}, but the votes are {votes}"


def check_restart(cluster, moment):
    """Starts all nodes after a reboot, and checks the cluster. An interrupted `lapsed init` is repeated first."""
    for node in cluster.nodes[:3]:
        if not has_data(node.dir):
            assert node.id not in cluster.history.before(moment, "created"), f"node {node.id} has no data"
            cluster.init(node)
    cluster.reboot()
    cluster.start_nodes([node for node in cluster.nodes if has_data(node.dir)])
    check_running(cluster, moment)


def check_running(cluster, moment):
    """The cluster must accept a write, and each member must have everything that was acknowledged."""
    lock = dict(kind="LOCK_SUBJECT", target=f"user:probe{next(cluster.numbers)}", reason="incident")
    revision = cluster.call("operator", "Locks", "Lock", cluster.leader(), lock=lock, wait="COMMITTED").revision
    members = check_members(cluster, moment, revision)
    written = {kind: set(cluster.history.before(moment, kind)) for kind in WRITE_EVENTS}
    grants = check_state(cluster, members[-1], written)
    if cluster.agent is not None:
        check_agent(cluster, grants)
    for node in members:
        (node.disk.path / "filler").unlink(missing_ok=True)  # On a full disk, an export may wait for free space.
    for node in members:
        check_audit_log(cluster, node, written, moment, revision)


def check_members(cluster, moment, revision):
    """Waits until the members have applied the same entries, up to at least `revision`, and returns them."""

    def attempt():
        listed = cluster.call("operator", "Cluster", "Status", cluster.leader()).nodes
        members = [cluster.nodes[member.id - 1] for member in listed]
        statuses = [node.is_ready() and cluster.try_status(node) for node in members]
        is_settled = all(statuses) and len({status.applied_index for status in statuses}) == 1
        return is_settled and statuses[0].revision >= revision and (listed, members, statuses)

    listed, members, statuses = eventually("the members have applied the same entries", attempt)
    assert len({status.digest for status in statuses}) == 1, "the digests differ"
    assert not any(status.cluster_time.unverified for status in statuses), "cluster time is unverified"
    voters = {member.id for member in listed if member.role == "voter"}
    assert voters >= set(cluster.history.before(moment, "added")), "an acknowledged voter is missing"
    assert not {node.id for node in members} & set(cluster.history.before(moment, "removed")), "a removal is lost"
    return members


def list_all(cluster, node, service):
    token = ""
    while token is not None:
        page = cluster.call("operator", service, "List", node, page_size=1000, page_token=token)
        yield from getattr(page, service.lower())
        token = page.next_page_token or None


def check_state(cluster, node, written):
    """Compares the grants and locks with the acknowledged writes. Returns the acknowledged grants by their state."""
    grants, existing = {"ACTIVE": {}, "REVOKED": {}}, set()
    for grant in list_all(cluster, node, "Grants"):
        state = grant.DESCRIPTOR.fields_by_name["state"].enum_type.values_by_number[grant.state].name
        if state == "ACTIVE" or (state == "REVOKED" and grant.id in cluster.maybe_revoked):
            grants[state][grant.id] = grant
            existing.add(grant.id)
    lost = {
        "grants": len(written["EVENT_ACTIVATED"] - existing),
        "revocations": len(written["EVENT_REVOKED"] - grants["REVOKED"].keys()),
        "locks": len(written["EVENT_LOCKED"] - {lock.target for lock in list_all(cluster, node, "Locks")}),
    }
    assert not any(lost.values()), f"acknowledged writes are lost: {lost}"
    return grants


def check_agent(cluster, grants):
    """The agent must start from its state directory, and allow exactly the active grants."""
    cluster.agent.launch()
    for state, verdicts in ("ACTIVE", ["ALLOWS"]), ("REVOKED", ["NO_GRANT", "REVOKED"]):
        for grant in list(grants[state].values())[-3:]:
            query = dict(subject=principal("dev1"), resource=grant.resource)
            eventually(f"the agent returns {verdicts}", lambda: cluster.agent.verdict(**query) in verdicts)


def assert_no_damage(node):
    assert not (damage := DAMAGE.search(node.log())), f"node {node.id} has logged: {damage[0]}"


def parse_records(export):
    return [json.loads(line)["record"] for line in export.splitlines() if line.startswith('{"record"')]


def check_audit_log(cluster, node, written, moment, revision):
    """The node's log must verify and reach `revision`. It may lack only the records of a confirmed backup."""

    def export():
        assert_no_damage(node)
        done = cluster.lapse("operator", "audit", "export", "--endpoints", node.endpoint, "--timeout=20s", code=None)
        return done.returncode == 0 and done.stdout  # A node refuses an export while it fetches records.

    text = eventually(f"node {node.id} exports its audit log", export)
    assert_no_damage(node)
    keys = [f"--keys={path}" for disk in cluster.disks for path in disk.data.glob("audit.pub")]
    (cluster.dir / "export.jsonl").write_text(text)
    cluster.lapse("operator", "audit", "verify", cluster.dir / "export.jsonl", *keys)

    records = parse_records(text)
    first, last = int(records[0]["revision"]), int(records[-1]["revision"])
    assert last >= revision, f"the audit log of node {node.id} ends with record {last}"
    confirmed = max(cluster.history.before(moment, "confirmed"), default=0)
    assert first <= confirmed + 1, f"node {node.id} has deleted record {first - 1}, but the backup ends at {confirmed}"
    for file in cluster.dir.glob("audit-backup/*/0*.gz"):
        records += [
            each for each in parse_records(gzip.decompress(file.read_bytes()).decode()) if int(each["revision"]) < first
        ]
    for kind, keys in written.items():
        events = [record["readable"] for record in records if record["readable"]["type"] == kind]
        logged = {event["lock"]["target"] if kind == "EVENT_LOCKED" else event["grant"]["id"] for event in events}
        assert logged >= keys, f"the audit log of node {node.id} lacks {len(keys - logged)} records of {kind}"
