"""A current node opens the files of every supported release, and accepts the traffic of the previous one. README.md in
this directory describes the recordings."""

import collections
import functools
import json
import lzma
import os
import re
import shutil
import unittest

import pytest
from google.protobuf import descriptor_pool, json_format, message_factory

from tests.releases import interfaces, record, stable, wire
from tests.releases.recording import (
    ADJACENT_RELEASES,
    HERE,
    PEER_ADDRESSES,
    PREVIOUS_VERSION,
    RELEASES,
    SUPPORTED_RELEASES,
    RecordedCluster,
    is_allowed,
    read_steps,
)
from tests.support.harness import LAPSE, LAPSED, WAIT_TIMEOUT_S, eventually, run

pytestmark = pytest.mark.no_sanitizer

GRANT_ID = re.compile(r"[0-9A-HJKMNP-TV-Z]{26}")
# The values of these fields, and timestamps, differ between two runs. Only their presence is compared.
VARIABLE = {"endpoint", "hash", "valid_for_ms"}
TIMESTAMP_MS = re.compile(r"1[0-9]{12}")
# The stream messages whose number and position depend on timing. They are not compared.
PERIODIC = {"progress", "head", "membership"}
APPEND_RESULT, CHUNK = 4, 6  # Values of lapse.peer.v1.Type.
LAST_BACKUP_METRIC = "lapse_last_backup_timestamp_seconds"
SUBSCRIBE = "/lapse.v1.Enforcement/Subscribe"


class Schema:
    """Decodes messages as a program of the recorded release does."""

    def __init__(self, release):
        self.pool = descriptor_pool.DescriptorPool()
        for file in interfaces.read_schema(release).file:
            self.pool.Add(file)
        self.factory = message_factory.MessageFactory(self.pool)

    def decode(self, name, data):
        return self.factory.GetPrototype(self.pool.FindMessageTypeByName(name)).FromString(data)

    def find_method(self, path):
        _, service, method = path.split("/")
        return self.pool.FindServiceByName(service).methods_by_name[method]

    def decode_response(self, path, data):
        name = self.find_method(path).output_type.full_name
        return json_format.MessageToDict(self.decode(name, data), preserving_proto_field_name=True)


def find_differences(recorded, current, ids, path=""):
    """Yields the values of `recorded` that `current` lacks or has changed. Additional fields are compatible.

    Nodes choose grant IDs at random, so the function adds each new pair of a recorded and a current ID to `ids`."""
    if isinstance(recorded, dict) and isinstance(current, dict):
        for key, value in recorded.items():
            if key not in current:
                yield f"{path}.{key} is missing"
            elif key not in VARIABLE and not (
                TIMESTAMP_MS.fullmatch(str(value)) and TIMESTAMP_MS.fullmatch(str(current[key]))
            ):
                yield from find_differences(value, current[key], ids, f"{path}.{key}")
    elif isinstance(recorded, list) and isinstance(current, list) and len(recorded) == len(current):
        for index, pair in enumerate(zip(recorded, current)):
            yield from find_differences(*pair, ids, f"{path}[{index}]")
    elif current != (ids.setdefault(recorded, current) if GRANT_ID.fullmatch(str(recorded)) else recorded):
        yield f"{path} was {recorded!r}, and is now {current!r}"


def count_values(value):
    """Counts the strings, numbers and booleans in a JSON value, regardless of their names and positions."""
    if not isinstance(value, (dict, list)):
        return collections.Counter([TIMESTAMP_MS.sub("TIMESTAMP", str(value))])
    return sum(map(count_values, value.values() if isinstance(value, dict) else value), collections.Counter())


class Recordings:
    """The tests of one release, whose directory is `release`. `archive` names the files on which a node serves, and
    `description` has their time and state."""

    def setUp(self):
        self.expected = json.loads((self.release / self.description).read_text())
        self.cluster = self.enterContext(RecordedCluster(self.expected["time_s"]))
        self.node = self.cluster.node

    def assert_compatible(self, recorded, current, name):
        self.assertEqual(list(find_differences(recorded, current, {}, name)), [])

    def assert_recorded_state(self):
        self.assert_compatible(self.expected["status"], self.cluster.query("cluster", "status")[0], "cluster status")

    def assert_audit_is_kept(self):
        """The audit database has every record, and begins with those of the release's export, if there is one."""

        def read_records(path):
            lines = map(json.loads, path.read_text().splitlines())
            return [(line["record"]["event"], line["record"]["hash"]) for line in lines if "record" in line]

        cluster = self.cluster
        current, keys = cluster.dir / "current.jsonl", cluster.dir / "keys.json"
        current.write_text(cluster.output("ops", "audit", "export"))
        keys.write_text(keys.read_text() + cluster.output("ops", "audit", "keys"))
        cluster.lapse(
            "ops", "audit", "verify", current, "--keys", keys, "--head", cluster.dir / "agent/audit-head.json"
        )
        records = read_records(current)
        self.assertEqual(len(records), int(self.expected["status"]["revision"]))
        for recorded in map(read_records, self.release.glob("audit.jsonl")):
            self.assertEqual(records[: len(recorded)], recorded)
        self.assertEqual(list(self.node.dir.rglob("*.bad-*")), [])

    def test_an_agent_starts_on_its_state_directory(self):
        self.cluster.unpack(self.release, name=self.archive)
        self.cluster.start_node()
        _, port = self.cluster.start_agent(self.node.endpoint)
        self.assertEqual(
            [is_allowed(port, f"recorded/{name}") for name in ("in-snapshot", "in-log", "pending")], [True, True, False]
        )


class RaisedRecordings(Recordings):
    """The further tests of an unsupported release, whose data directory 1.0.0-rc.3 has raised to feature level 5. Its
    snapshot contains old records. Its log and its backup are at the old level."""

    archive, description = "raised", "raised.json"

    def run_rejected(self, *args):
        done = run(LAPSED, *args, check=False, timeout=WAIT_TIMEOUT_S)
        self.assertEqual(done.returncode, os.EX_CONFIG, done.stderr)
        self.assertRegex(
            done.stderr, "requires level 5; .* with Lapse 1.0.0-rc.3, run `lapse cluster upgrade`, .* release"
        )

    def assert_directory_is_rejected(self):
        self.run_rejected("recover", "--data-dir", self.node.dir)
        self.run_rejected("recover", "--yes", "--data-dir", self.node.dir)
        self.run_rejected(*self.node.flags())

    def test_a_node_starts_on_the_data_directory(self):
        self.cluster.unpack(self.release, name=self.archive)
        self.assertIn(self.expected["status"]["digest"], run(LAPSED, "recover", "--data-dir", self.node.dir).stdout)
        self.cluster.start_node()
        self.assert_recorded_state()
        self.assert_audit_is_kept()

    def test_a_new_node_receives_the_snapshot_instead_of_the_old_entries(self):
        cluster = self.cluster
        cluster.node.peer_port = PEER_ADDRESSES[1][1]
        cluster.unpack(self.release, name=self.archive)
        cluster.start_node()
        follower = cluster.start_follower(cluster.query("cluster", "status")[0]["cluster"])
        cluster.lapse("ops", "cluster", "add-node", 2, f"{follower.host}:{follower.peer_port}")

        def read_digest(node):
            return json.loads(cluster.output("ops", "cluster", "status", "--output", "json", node=node))["digest"]

        eventually("both nodes have one digest", lambda: read_digest(follower) == read_digest(cluster.node))

    def test_a_log_that_begins_at_an_old_level_is_not_replayed(self):
        self.cluster.unpack(self.release, name=self.archive)
        (snapshot,) = self.node.dir.glob("*.snapshot")
        saved = snapshot.rename(self.cluster.dir / "saved")
        self.assert_directory_is_rejected()
        saved.rename(snapshot)  # The rejections have left the data intact.
        self.cluster.start_node()
        self.assert_recorded_state()
        self.assert_audit_is_kept()

    def test_a_log_is_not_replayed_from_a_snapshot_of_an_old_level(self):
        self.cluster.unpack(self.release, snapshot=False, name=self.archive)
        backup = self.cluster.dir / "lapse.backup"
        backup.rename(self.node.dir / record.name_snapshot(backup))
        self.assert_directory_is_rejected()

    def test_a_backup_of_an_old_level_is_rejected(self):
        self.cluster.unpack(self.release, name=self.archive)
        backup, target = self.cluster.dir / "lapse.backup", self.cluster.dir / "restored"
        self.run_rejected("inspect", backup)
        self.run_rejected("restore", "--from", backup, "--node-id=1", "--address=127.0.0.1:7401", "--data-dir", target)
        self.assertEqual(list(target.glob("*")), [])


class SupportedRecordings(Recordings):
    """The further tests of the data that a supported release has stored."""

    archive, description = "files", "expected.json"

    def assert_recorded_output(self, command):
        """A changeable command may rename and move its members, but must still print the stored data."""
        recorded, current = self.expected["queries"][command], self.cluster.query(*command.split())
        if stable.describe_command(command) is not None:
            self.assert_compatible(recorded, current, command)
        else:
            for old, new in zip(recorded, current, strict=True):
                self.assertFalse(count_values(old) - count_values(new), command)

    def test_a_node_starts_on_the_data_directory(self):
        cluster = self.cluster
        cluster.unpack(self.release)
        run(LAPSED, "verify", "--data-dir", self.node.dir)
        cluster.start_node()
        self.assert_recorded_state()
        self.assertIn("snapshot_index", cluster.query("cluster", "status")[0])
        for query in self.expected["queries"]:
            self.assert_recorded_output(query)
        self.assert_audit_is_kept()
        backup_s = eventually("the node reports its backup", lambda: self.node.metric(LAST_BACKUP_METRIC))
        self.assertTrue(record.START_S <= backup_s <= self.expected["time_s"])

    def test_a_short_lock_does_not_replace_a_longer_one(self):
        self.cluster.unpack(self.release)
        self.cluster.start_node()
        command = "ops", "lock", "subject", "user:unused", "--yes", "--until", "committed", "--reason"
        self.cluster.lapse(*command, "laptop stolen")
        message = self.cluster.lapse(*command, "failed logins", "--duration", "1h").stderr
        self.assertIn("stays in force", message)
        self.assertIn("until it is lifted: laptop stolen", message)
        (lock,) = self.cluster.query("locks", "--prefix", "subject:user:unused")
        self.assertEqual(lock["reason"], "laptop stolen")

    def test_the_log_alone_produces_the_same_state(self):
        self.cluster.unpack(self.release, snapshot=False)
        self.cluster.start_node()
        self.assert_recorded_state()
        self.assertEqual(list(self.node.dir.glob("*.snapshot")), [], "the feature level has not changed")

    def test_the_backup_is_restored(self):
        cluster = self.cluster
        cluster.unpack(self.release)
        cluster.start_restored_node()
        for query in ("policy list", "issuer list", "account list", "cluster roles list"):
            self.assert_recorded_output(query)
        self.assertEqual(
            [(grant["resource"], grant["state"]) for grant in cluster.query("list", "--subject", "user:requester1")],
            [("recorded/in-snapshot", "ACTIVE")],
        )
        upgrade = cluster.lapse("ops", "cluster", "upgrade", "--dry-run", code=None)
        if upgrade.returncode != 0:  # The backup has an earlier feature level.
            self.assertIn("The placeholder before-restore represents", upgrade.stdout)
            has_old_point = len(re.findall(r"^point ", upgrade.stdout, re.M)) > 1
            self.assertEqual("--skip-point" in upgrade.stdout, has_old_point, upgrade.stdout)


class AdjacentRecordings(SupportedRecordings):
    """The further tests of a release that may run beside the current version."""

    @functools.cached_property
    def schema(self):
        return Schema(self.release)

    def test_the_current_client_sends_no_new_field_by_default(self):
        """A node rejects a write with a field that it does not support, so such a default would break an upgrade."""
        copy, methods, checked = shutil.copytree(self.release, self.cluster.dir / "release"), {}, set()
        record.record_api(copy, self.expected)
        for step in read_steps(copy / "api.jsonl"):
            if "headers" in step:
                methods[step["call"]] = self.schema.find_method(dict(step["headers"])[":path"])
            elif "send" in step and "request_id" in (method := methods[step["call"]]).input_type.fields_by_name:
                request = self.schema.decode(method.input_type.full_name, wire.decode(step["send"]))
                size = request.ByteSize()
                request.DiscardUnknownFields()
                self.assertEqual(request.ByteSize(), size, method.full_name)
                checked.add(method.name)
        self.assertLessEqual({"Request", "Approve", "Deny", "Revoke"}, checked)

    def test_the_calls_of_clients_and_an_agent_get_the_recorded_responses(self):
        self.cluster.unpack(self.release)
        self.cluster.start_node()
        calls, ids, unmatched = {}, {}, collections.defaultdict(list)
        for step in read_steps(self.release / "api.jsonl"):
            call = calls.get(step["call"])
            if "headers" in step:
                calls[step["call"]] = wire.Call(
                    self.cluster.pki, step["caller"], (self.node.host, self.node.client_port), step["headers"]
                )
                self.addCleanup(calls[step["call"]].socket.close)
            elif "send" in step:
                message = wire.decode(step["send"])
                for recorded, current in ids.items():
                    message = message.replace(recorded.encode(), current.encode())
                call.send(message)
                self.await_reported_uses(call, message, unmatched[call])
            elif "end" in step:
                call.end()
            elif "expect" in step:
                self.expect_response(
                    call, self.schema.decode_response(call.path, wire.decode(step["expect"])), ids, unmatched[call]
                )
            else:
                while call.receive() is not None:
                    pass
                self.assertEqual(call.trailers["grpc-status"], step["status"], f"{call.path}: {call.trailers}")

    def receive(self, call, unmatched, expected):
        message = call.receive()
        self.assertIsNotNone(message, f"{call.path} completed with {call.trailers} instead of sending {expected}")
        unmatched.append(self.schema.decode_response(call.path, message))

    def await_reported_uses(self, call, message, unmatched):
        """The agent's report overlaps the next call of `lapse revoke`, whose recorded response already includes it."""
        request_type = self.schema.find_method(call.path).input_type.full_name
        if call.path == SUBSCRIBE and self.schema.decode(request_type, message).HasField("use_batch"):
            while not any("write_result" in response for response in unmatched):
                self.receive(call, unmatched, "the result of the report")

    def expect_response(self, call, recorded, ids, unmatched):
        """Compares `recorded` with the call's next response of the same kind. `unmatched` keeps the responses of other
        kinds for later steps."""

        def kind_of(response):
            if "snapshot_grant" in response:  # The order of a snapshot's grants is unspecified.
                grant_id = response["snapshot_grant"]["id"]
                return {ids.get(grant_id, grant_id)}
            return response.keys() - {"epoch", "hash"} if call.path == SUBSCRIBE else set()

        def revision_of(response):
            return int(response.get("progress", {}).get("revision", 0))

        # The recorded agent acknowledges the revision of a progress message, so the node must have sent it.
        while call.path == SUBSCRIBE and revision_of(recorded) > max(map(revision_of, unmatched), default=0):
            self.receive(call, unmatched, recorded)
        if kind_of(recorded) & PERIODIC:
            return
        if "pong" in recorded:  # Its other fields depend on timing.
            recorded["pong"] = {"sequence": recorded["pong"]["sequence"]}
        while (current := next((each for each in unmatched if kind_of(each) == kind_of(recorded)), None)) is None:
            self.receive(call, unmatched, recorded)
        unmatched.remove(current)
        self.assertEqual(list(find_differences(recorded, current, ids, call.path)), [])

    def replay_leader(self, recording):
        """Sends the recorded leader's frames to an empty node, which must reach the leader's state."""

        def decode(data):
            return self.schema.decode("lapse.peer.v1.Frame", data)

        def has_acknowledged(index):
            return any(
                frame.type == APPEND_RESULT and frame.index == index and not frame.rejected
                for frame in map(decode, leader.received)
            )

        hello, *frames = map(wire.decode, recording["frames"])
        leader = wire.RecordedLeader(self.cluster.pki, PEER_ADDRESSES[1], hello)
        self.addCleanup(leader.close)
        # A recording sends no heartbeats while node 2 loads a snapshot, which it discards if it has lost its leader.
        self.cluster.settings["raft-election-timeout-ms"] = 60000
        follower = self.cluster.start_follower(recording["cluster"])
        link = self.enterContext(
            wire.connect(self.cluster.pki, "node1", wire.PEER_ALPN, (follower.host, follower.peer_port))
        )
        leader.send(link, hello)
        # Node 2 discards its responses until its own link is established, and a recording cannot retry.
        eventually(
            "node 2 has connected to the leader",
            lambda: '"peer connected","peer":1,"direction":"out"' in follower.log(),
        )
        for data in frames:
            leader.send(link, data)
            if (frame := decode(data)).type == CHUNK and frame.last:
                eventually("node 2 has installed the snapshot", lambda: has_acknowledged(frame.index))
        last_index = max(frame.index + len(frame.entries) for frame in map(decode, frames) if frame.entries)
        eventually("node 2 has acknowledged the last entry", lambda: has_acknowledged(last_index))

        def get_status():
            status = json.loads(self.cluster.output("ops", "cluster", "status", "--output", "json", node=follower))
            return status if int(status["revision"]) >= int(recording["status"]["revision"]) else None

        self.assert_compatible(
            recording["status"], eventually("node 2 has applied the leader's entries", get_status), "cluster status"
        )
        for frame in map(decode, leader.received):
            self.assertEqual(
                len(frame.UnknownFields()), 0, f"the recorded release would reject an unknown field in {frame}"
            )

    def test_a_node_follows_a_leader_that_sends_its_log(self):
        self.replay_leader(read_steps(self.release / "peer.jsonl")[0])

    def test_a_node_follows_a_leader_that_sends_a_snapshot(self):
        self.replay_leader(read_steps(self.release / "peer.jsonl")[1])


@pytest.mark.parametrize("export", sorted(HERE.glob("*/audit.jsonl")), ids=lambda path: path.parent.name)
def test_an_audit_export_is_verified(export):
    run(LAPSE, "audit", "verify", export, "--keys", export.parent / "keys.json")


@pytest.mark.parametrize("release", SUPPORTED_RELEASES, ids=lambda path: path.name)
def test_only_a_release_that_may_run_beside_this_version_has_recorded_traffic(release):
    assert HERE / PREVIOUS_VERSION in ADJACENT_RELEASES
    for name in "api.jsonl", "peer.jsonl":
        assert (release / name).exists() == (release in ADJACENT_RELEASES), "see docs/internals/release.md"


@pytest.mark.parametrize("path", sorted(HERE.glob("*/*.tar.xz")), ids=lambda path: f"{path.parent.name}-{path.name}")
def test_a_recording_contains_no_private_key(path):
    assert not re.search(rb"-----BEGIN [A-Z ]*PRIVATE KEY-----\n", lzma.decompress(path.read_bytes()))


for directory in RELEASES:
    name = "Release_" + directory.name.replace(".", "_")
    tests = SupportedRecordings if directory in SUPPORTED_RELEASES else RaisedRecordings
    tests = AdjacentRecordings if directory in ADJACENT_RELEASES else tests
    globals()[name] = type(name, (tests, unittest.TestCase), {"release": directory})
