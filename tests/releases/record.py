"""Records the formats of the version in build/ (or $LAPSE_BUILD) as tests/releases/VERSION/, and replaces an existing
recording of that version.

Run `/usr/bin/python3 -m tests.releases.record` once for each release, as root on Debian 12 (x86-64), after
scripts/build. README.md in this directory describes the files."""

import argparse
import importlib
import json
import pathlib
import shutil
import signal
import struct
import tarfile
import tempfile

from tests.releases import client_files, interfaces, plan_files, point_files, wire
from tests.releases.recording import HERE, PEER_ADDRESSES, START_S, RecordedCluster, is_allowed, write_json
from tests.support.harness import BUILD, LAPSED, eventually, free_ports, generated, prepare_process, run

FRAME_HEADER = struct.Struct("<4xI8x")  # Extracts the length of the body (raft/log/log_frame.h).
SUBJECT = "user:requester1"
# The lowest priority comes first, so that no generated policy decides the recorded requests.
POLICY = """
policy: recorded
priority: 0
rules:
  - name: read
    requesters: [user:requester1]
    resources: [recorded/*]
    actions: [read]
    max_duration: 8h
    approval: {steps: [{approvers: [user:oncall]}]}
"""
# Commands whose JSON output must stay compatible. They run on the recorded data directory.
QUERIES = ["list", "locks", "policy list", "issuer list", "account list", "cluster roles list"]
# The further recordings of stored data. Each function writes NAME.tar.xz, and possibly NAME.json, into a directory.
RECORDERS = {"client": client_files.record, "plan": plan_files.record, "points": point_files.record}


def write_steps(path, steps):
    path.write_text("".join(json.dumps(step) + "\n" for step in steps))


def request_access(cluster, resource, approve=True):
    """Returns the ID of a new grant for requester1."""
    output = cluster.output(
        "requester1",
        "request",
        "--resource",
        resource,
        "--action",
        "read",
        "--duration",
        "4h",
        "--reason",
        "recording",
        "--output",
        "json",
    )
    grant = json.loads(output)["grant"]["id"]
    if approve:
        cluster.lapse("oncall", "approve", grant, "--reason", "recording")
    return grant


def add_live_state(cluster):
    """Adds the users, the policy and the grant that the recorded calls use."""
    unverified = "--until", "committed"  # The generated commands leave exposures, which would fail a verification.
    for lock in cluster.query("locks"):
        if lock["kind"] == "LOCK_RESOURCE" and lock["target"] == "*":
            cluster.lapse("ops", "unlock", "resource:*", "--reason", "recording")
    for member, role in (
        (SUBJECT, "requester"),
        ("user:oncall", "approver"),
        ("spiffe://example.org/workload/proxy1", "enforcer"),
    ):
        scope = ["--scope", "recorded/*"] if role == "enforcer" else []
        cluster.lapse("ops", "cluster", "roles", "set", member, role, *scope, *unverified)
    (cluster.dir / "policy.yaml").write_text(POLICY)
    cluster.lapse("ops", "policy", "apply", cluster.dir / "policy.yaml", *unverified)
    request_access(cluster, "recorded/in-snapshot")


def write_archive(path, directory, names):
    def anonymize(member):
        member.uid, member.gid, member.uname, member.gname, member.mtime = 0, 0, "", "", 0
        # The node generates a new signing key. It reads the file `clock` only until the machine reboots, and would then
        # advance the cluster's time by the age of the recording.
        return None if member.name in ("node1/audit.key", "node1/clock") else member

    with tarfile.open(path, "w:xz", format=tarfile.USTAR_FORMAT) as archive:
        for name in names:
            archive.add(directory / name, name, filter=anonymize)


def name_snapshot(backup):
    """Returns the backup's file name as a snapshot. The node's status may have a later index, because even an idle
    leader appends entries."""
    generated()
    with open(backup, "rb") as file:
        (length,) = FRAME_HEADER.unpack(file.read(FRAME_HEADER.size))
        meta = importlib.import_module("lapse.disk.v1.log_pb2").SnapshotMeta.FromString(file.read(length))
    return f"{meta.index:020}-{meta.term:020}.snapshot"


def record_files(release):
    """Writes files.tar.xz, the audit export with its keys, and expected.json, whose content it returns."""
    with RecordedCluster(START_S) as cluster:
        run(BUILD / "tests/releases/make-history", cluster.node.dir, "{}:{}".format(*PEER_ADDRESSES[1]))
        cluster.start_node()
        add_live_state(cluster)
        cluster.lapse("ops", "cluster", "backup", cluster.dir / "lapse.backup")
        request_access(cluster, "recorded/in-log")
        request_access(cluster, "recorded/pending", approve=False)
        cluster.lapse("ops", "lock", "subject", "user:locked", "--reason", "recording", "--yes", code=None)
        agent, port = cluster.start_agent(cluster.node.endpoint)
        assert is_allowed(port, "recorded/in-log")
        eventually("the agent has stored a signed head", (cluster.dir / "agent/audit-head.json").exists)
        assert agent.stop() == 0
        eventually(
            "the agent has deregistered", lambda: all(point["id"] != "web1" for point in cluster.query("points"))
        )
        (release / "keys.json").write_text(cluster.output("ops", "audit", "keys"))
        (release / "audit.jsonl").write_text(cluster.output("ops", "audit", "export"))
        (status,) = cluster.query("cluster", "status")
        expected = {
            "time_s": int(status["time_ms"]) // 1000 + 10,
            "status": {key: status[key] for key in ("cluster", "epoch", "revision", "digest")},
            "queries": {query: cluster.query(*query.split()) for query in QUERIES},
        }
        assert cluster.node.kill(signal.SIGTERM) == 0
        # A node writes a snapshot only after 1 MiB of log. A backup is a snapshot file, so the backup takes its place.
        shutil.copy(cluster.dir / "lapse.backup", cluster.node.dir / name_snapshot(cluster.dir / "lapse.backup"))
        write_archive(release / "files.tar.xz", cluster.dir, ["node1", "agent", "lapse.backup"])
    write_json(release / "expected.json", expected)
    return expected


def record_api(release, expected):
    """Records the calls of `lapse`, and the stream of an agent that confirms a revocation."""
    with RecordedCluster(expected["time_s"]) as cluster:
        cluster.unpack(release)
        address = "127.0.0.1", free_ports(1)[0]
        endpoint = cluster.settings["listen-advertise-client"] = "{}:{}".format(*address)
        cluster.start_node()
        relay = wire.Relay(cluster.pki, "node1", "h2", address, (cluster.node.host, cluster.node.client_port))
        cluster.stack.callback(relay.close)
        environment = cluster.environment
        cluster.environment = lambda user: {**environment(user), "LAPSE_ENDPOINTS": endpoint}
        for query in QUERIES:
            cluster.lapse("ops", *query.split())
        agent, port = cluster.start_agent(endpoint)
        grant = request_access(cluster, "recorded/on-wire")
        # The agent was registered and activated, and the grant was requested, approved and activated.
        revision = int(expected["status"]["revision"]) + 5
        eventually("the agent allows access", lambda: is_allowed(port, "recorded/on-wire"))
        # The agent reports the use from a timer. If that write overlapped a call, the replayed revisions could differ.
        eventually("the use is recorded", lambda: cluster.node.has_reached("lapse_revision", revision + 1))
        cluster.lapse("ops", "check", SUBJECT, "recorded/on-wire", "read")
        cluster.lapse("oncall", "lock", "subject", SUBJECT, "--reason", "recording", "--yes", code=2)
        # A generated exposure may match, which causes code 7.
        cluster.lapse("ops", "revoke", grant, "--reason", "recording", code=None)
        cluster.lapse("ops", "check", SUBJECT, "recorded/on-wire", "read", code=2)
        cluster.lapse("requester1", "get", grant)
        cluster.lapse(
            "oncall", "deny", request_access(cluster, "recorded/denied", approve=False), "--reason", "recording"
        )
        assert agent.stop() == 0
        write_steps(release / "api.jsonl", wire.record_calls(relay.chunks))


def record_peer(release, expected, snapshot):
    """Returns the frames with which the leader brings a new node up to date, and the state that the new node
    reaches."""
    with RecordedCluster(expected["time_s"]) as cluster:
        cluster.unpack(release, snapshot=False)
        if snapshot:
            cluster.start_restored_node()  # A restored node has no earlier log entries, so it must send its snapshot.
        else:
            cluster.start_node()
        (status,) = cluster.query("cluster", "status")
        # A restore appends the epoch.
        cluster_id = status["cluster"] + (f".{int(status['epoch']):x}" if snapshot else "")
        follower = cluster.start_follower(cluster_id)
        relays = {
            node.id: wire.Relay(
                cluster.pki, f"node{node.id}", wire.PEER_ALPN, PEER_ADDRESSES[node.id], (node.host, node.peer_port)
            )
            for node in cluster.nodes
        }
        for relay in relays.values():
            cluster.stack.callback(relay.close)
        cluster.output("ops", "cluster", "add-node", 2, "{}:{}".format(*PEER_ADDRESSES[2]), node=cluster.node)
        eventually(
            "node 2 is a voter",
            lambda: {node["role"] for node in cluster.query("cluster", "status")[0]["nodes"]} == {"voter"},
        )
        (status,) = cluster.query("cluster", "status")
        eventually(
            "node 2 has applied every entry",
            lambda: follower.has_reached("lapse_raft_applied_index", int(status["applied_index"])),
        )
        return {
            "cluster": cluster_id,
            "status": {key: status[key] for key in ("revision", "digest")},
            "frames": wire.record_frames(relays[2].chunks),
        }


def add_missing_recordings(target):
    for name, record in RECORDERS.items():
        if not (target / f"{name}.tar.xz").exists():
            record(target)
            print(f"recorded {target / name}.tar.xz")


def record_release(target):
    run("ninja", "-C", BUILD, "node/lapsed", "client/lapse", "tests/releases/make-history")
    with tempfile.TemporaryDirectory() as temporary:
        release, schema = pathlib.Path(temporary, "release"), interfaces.compile_schema()
        release.mkdir()
        shutil.copy(HERE / "stable.txt", release)
        interfaces.write_schema(release, schema)
        write_json(release / "event.json", interfaces.list_event_members(schema))
        interfaces.write_abi(release / "liblapse.abi")
        expected = record_files(release)
        record_api(release, expected)
        write_steps(release / "peer.jsonl", [record_peer(release, expected, snapshot) for snapshot in (False, True)])
        for record in RECORDERS.values():
            record(release)
        shutil.rmtree(target, ignore_errors=True)
        shutil.copytree(release, target)
    print(f"recorded {target}")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--missing",
        action="store_true",
        help="only add the kinds of recording that a published release lacks; LAPSE_BUILD is a build of that release",
    )
    options = parser.parse_args()
    prepare_process()
    (BUILD / "tests").mkdir(exist_ok=True)  # The harness keeps its stubs there, also in a build without tests.
    target = HERE / run(LAPSED, "--version").stdout.split()[1]
    if options.missing:
        add_missing_recordings(target)
    else:
        record_release(target)


if __name__ == "__main__":
    main()
