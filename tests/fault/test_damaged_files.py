"""Damages every kind of file in a data directory, in every way, on a running and on a stopped node of three.

Only the victim and one other node store a revocation. The victim then restarts with the third node, so any loss on its
disk changes the cluster's answers. It must give the correct answers, or exit with an error that names the file."""

import contextlib
import dataclasses
import itertools
import os
import re
import shutil
import signal

import pytest

from tests.support.audit_segments import start_with_small_segments
from tests.support.harness import BULK_REQUESTERS, WAIT_TIMEOUT_S, Cluster, eventually, grpc, message, principal
from tests.support.point import Point

MARKER = b"order 4711"  # The justification of Cluster.request_active.
SEGMENT_RECORDS = 500
SETTINGS = {
    **BULK_REQUESTERS,
    "raft-snapshot-bytes": "1MiB",
    "raft-segment-bytes": "4MiB",
    "raft-disk-reserve-bytes": "1MiB",
    "audit-reserve-bytes": "1MiB",
    "raft-election-timeout-ms": 300,
    "raft-heartbeat-ms": 30,
}
# The exit codes of lapsed(8) for corrupt data, a failed disk, a denied permission and a wrong configuration.
REFUSALS = 65, 74, 77, 78


def find_used_size(path):
    """Returns the size without preallocated space."""
    return len(path.read_bytes().rstrip(b"\0"))


def flip_bit(path):
    """Changes a grant if the file has one, and otherwise the middle of the file's content."""
    content = path.read_bytes() or b"\0"
    offset = content.rindex(MARKER) if MARKER in content else find_used_size(path) // 2
    with open(path, "r+b") as file:
        os.pwrite(file.fileno(), bytes([content[offset] ^ 1]), offset)


DAMAGES = {
    "delete": lambda path: path.unlink(),
    "truncate": lambda path: os.truncate(path, find_used_size(path) // 2),
    "flip": flip_bit,
    "unreadable": lambda path: path.chmod(0),
}


@dataclasses.dataclass
class Kind:
    pattern: str  # Matches the paths in the data directory.
    refusals: tuple = ()  # The damages after which the node may refuse to start.
    index: int = -1  # Selects one of the matching files.


KINDS = {
    "identity": Kind("identity", tuple(DAMAGES)),
    "vote-0": Kind("vote-0", ("delete", "unreadable")),
    "vote-1": Kind("vote-1", ("delete", "unreadable")),
    "mark-0": Kind("mark-0", ("delete", "unreadable")),
    "mark-1": Kind("mark-1", ("delete", "unreadable")),
    "mark": Kind("mark", ("delete", "unreadable")),
    "log": Kind(r"\d+\.segment", tuple(DAMAGES)),
    "older-log": Kind(r"\d+\.segment", tuple(DAMAGES), index=0),
    "snapshot": Kind(r"\d+-\d+\.snapshot", tuple(DAMAGES)),
    "reserve": Kind(r"reserve\.tmp"),
    "homes": Kind("homes", ("unreadable",)),
    "homes.spare": Kind(r"homes\.spare", ("unreadable",)),
    "homes.latest": Kind(r"homes\.latest"),
    "clock": Kind("clock"),
    "backup": Kind("backup"),
    "lost-points": Kind("lost-points"),
    "kept-crls": Kind(r"kept-crls\.pem"),
    "refusals": Kind("refusals"),
    "dns-cache": Kind("dns-cache"),
    "dns-cache.lock": Kind(r"dns-cache\.lock"),
    "audit.key": Kind(r"audit\.key", ("truncate", "flip", "unreadable")),
    "audit.pub": Kind(r"audit\.pub"),
    "audit.reserve": Kind(r"audit\.reserve"),
    "origin": Kind("audit/origin"),
    "catalog": Kind(r"audit/catalog\.db"),
    "catalog-wal": Kind(r"audit/catalog\.db-wal"),
    "catalog-shm": Kind(r"audit/catalog\.db-shm"),
    "closed-segment": Kind(r"audit/\d+\.db", index=0),
    "open-segment": Kind(r"audit/\d+\.db"),
    "segment-wal": Kind(r"audit/\d+\.db-wal"),
    "segment-shm": Kind(r"audit/\d+\.db-shm"),
}
# Unfinished replacements of the files above, and files that were moved aside.
TEMPORARY = r".*(\.tmp|-journal|\.db\.new.*|\.bad-\d+.*)|(dns-cache|audit/origin|kept-crls\.pem)\.\w{6}"
SAMPLE = ("closed-segment", "flip", "running"), ("log", "truncate", "stopped")
ROWS = [
    pytest.param(*row, marks=[] if row in SAMPLE else pytest.mark.long)
    for row in itertools.product(KINDS, DAMAGES, ("running", "stopped"))
]


def list_files(node):
    """Returns the files of each kind. Fails for a file that the table lacks."""
    names = sorted(str(path.relative_to(node.dir)) for path in node.dir.rglob("*") if not path.is_dir())
    files = {kind: [name for name in names if re.fullmatch(KINDS[kind].pattern, name)] for kind in KINDS}
    unknown = {name for name in names if not re.fullmatch(TEMPORARY, name)}.difference(*files.values())
    assert not unknown, f"add {unknown} to KINDS"
    return files


class NamedCluster(Cluster):
    """Only getaddrinfo resolves the short form of the loopback address, so the nodes keep a DNS cache."""

    @property
    def members(self):
        return super().members.replace("127.0.0.1", "127.1")


def fill_until_snapshots(cluster):
    request = message("Grants", "Request")
    fields = {"subject": principal("dev2"), "actions": ["read"], "justification": "j" * 1000, "duration_ms": 60_000}
    stub, names = cluster.stub("dev2", "Grants"), (f"fill-{i}" for i in itertools.count())

    def write_batch():
        batch = [request(request_id=name, resource=name, **fields) for name in itertools.islice(names, 50)]
        for call in [stub.Request.future(each, timeout=WAIT_TIMEOUT_S) for each in batch]:
            call.exception()
        return all(list_files(node)["snapshot"] for node in cluster.nodes)

    eventually("every node has a snapshot", write_batch)


@pytest.fixture(scope="module")
def prepared():
    """Yields a stopped cluster whose data directories have every kind of file, and saves a copy of each directory."""
    with contextlib.ExitStack() as stack:
        cluster = stack.push(NamedCluster(settings=SETTINGS))
        start_with_small_segments(cluster, SEGMENT_RECORDS)
        victim = cluster.nodes[0]
        cluster.pki.issue("stolen", "user/stolen")
        cluster.output("operator", "pki", "revoke", cluster.pki.dir / "stolen.pem", "--dir", cluster.pki.dir)
        cluster.request_active(resource="bystander", duration_ms=86_400_000)
        with Point(cluster, "lost", scope=["lost/*"], lease_ms=2000) as point:
            point.pings = point.acknowledges = False
            grant = cluster.request_active(resource="lost/one")
            cluster.grants("oncall", "Revoke", grant_id=grant.id, reason="incident")
            fill_until_snapshots(cluster)
            eventually("the lost point is saved", lambda: list_files(victim)["lost-points"])
        assert not is_allowed(cluster, victim, "denied")
        cluster.output("operator", "cluster", "backup", cluster.dir / "backup", node=victim)
        eventually("the CRL is saved", lambda: list_files(victim)["kept-crls"])
        eventually("the backup is noted", lambda: list_files(victim)["backup"])
        eventually("a segment is closed", lambda: not (victim.dir / "audit/000000000001.db-wal").exists())
        for node in cluster.nodes:
            node.kill(signal.SIGTERM)
            shutil.copytree(node.dir, node.dir.with_suffix(".copy"))
        if os.geteuid() == 0:  # Permissions must apply to the victim.
            victim.place = ["setpriv", "--bounding-set", "-dac_override,-dac_read_search"]
        yield cluster


@pytest.fixture
def cluster(prepared):
    for node in prepared.nodes:
        node.restore_copy(node.dir.with_suffix(".copy"))
        node.log_path.unlink(missing_ok=True)
    yield prepared
    for node in prepared.alive():
        node.kill()
    print(prepared.nodes[0].log())


def is_allowed(cluster, node, resource):
    cluster.renew("proxy1", node)
    return cluster.grants("proxy1", "Check", node, subject=principal("dev1"), resource=resource, action="read").allowed


def revoke_new_grant(cluster, node, resource):
    for user in "dev1", "oncall", "operator":
        cluster.renew(user, node)
    grant = cluster.request_active(node, resource=resource)
    cluster.grants("operator", "Revoke", node, grant_id=grant.id, reason="done")


def try_read_log(cluster, node):
    """Returns all audit records of the node, or None if it reports that it cannot serve them."""
    records, token = [], ""
    try:
        while not records or token:
            page = cluster.call("auditor", "Audit", "Query", node, timeout=10, page_size=1000, page_token=token)
            records, token = records + [each.SerializeToString() for each in page.records], page.next_page_token
    except grpc.RpcError as error:
        assert error.code() in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED), error
        cluster.renew("auditor", node)
        return None
    return records


def read_log(cluster, node):
    return eventually(f"node {node.id} serves its audit log", lambda: try_read_log(cluster, node))


def assert_log_starts_with(cluster, node, expected):
    found = read_log(cluster, node)[: len(expected)]
    assert [i + 1 for i, (a, b) in enumerate(itertools.zip_longest(found, expected)) if a != b] == []


def has_exited(node):
    return node.process.poll() is not None


def test_the_table_must_have_every_file(cluster):
    victim = cluster.nodes[0]
    list_files(victim)
    (victim.dir / "audit/novel").touch()
    with pytest.raises(AssertionError, match="audit/novel"):
        list_files(victim)


@pytest.mark.parametrize("kind, damage, state", ROWS)
def test_G9_a_damaged_file_causes_no_wrong_answer_and_no_silent_loss(cluster, kind, damage, state):
    victim, partner, absent = cluster.nodes
    for node in victim.launch(), partner.launch():
        eventually(f"node {node.id} is ready", node.is_ready)
    revoke_new_grant(cluster, partner, "revoked")
    records, public_key = read_log(cluster, partner), (victim.dir / "audit.pub").read_bytes()
    # Wait for the victim's verification. It reads only the last record, so that its caches cannot hide the damage.
    cluster.renew("auditor", victim)
    cluster.call("auditor", "Audit", "Query", victim, page_token=f"{len(records):016x}")
    files = list_files(victim)
    assert [kind for kind in KINDS if not files[kind]] == []
    path = victim.dir / files[kind][KINDS[kind].index]

    if state == "stopped":
        victim.kill()
    DAMAGES[damage](path)
    if state == "running" and damage == "truncate" and kind.endswith("-shm"):
        # SQLite maps this file into memory, so the kernel may terminate the node.
        assert (try_read_log(cluster, victim) or records)[: len(records)] == records
        assert victim.kill() in (-signal.SIGKILL, -signal.SIGBUS)
    elif state == "running":
        assert_log_starts_with(cluster, victim, records)
        revoke_new_grant(cluster, partner, "revoked")
        records = read_log(cluster, partner)
        assert_log_starts_with(cluster, victim, records)
        victim.kill()
    partner.kill()

    victim.launch(), absent.launch()
    eventually("the victim is ready or exits", lambda: has_exited(victim) or victim.http("/readyz")[0] == 200)
    serving = victim
    if has_exited(victim):
        assert victim.wait_exit() in REFUSALS and damage in KINDS[kind].refusals
        assert path.name in victim.log().splitlines()[-1]
        serving = partner.launch()
    assert not is_allowed(cluster, serving, "revoked") and is_allowed(cluster, serving, "bystander")
    assert_log_starts_with(cluster, serving, records)
    revoke_new_grant(cluster, serving, "later")
    assert_log_starts_with(cluster, serving, read_log(cluster, absent))
    cluster.renew("operator", absent)
    cluster.assert_one_history()
    assert (victim.dir / "audit.pub").read_bytes() == public_key or "distribute the new audit.pub" in victim.log()
    list_files(victim)
