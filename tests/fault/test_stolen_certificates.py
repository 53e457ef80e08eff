"""Tests attackers that use the peer protocol with a stolen node certificate: that of a machine that was never added, of
a removed node, or of a member."""

import importlib
import random
import socket
import ssl
import struct
import sys
import time
import unittest

import pytest

from tests.fault.hostile import Cluster, eventually, principal
from tests.support.harness import generated, run_protoc

HELLO = """syntax = "proto3";
message Hello {
  uint64 version = 1; string cluster = 2; uint64 node = 3; fixed64 instance = 4; string refusal = 5;
  fixed64 directory_id = 6;
  uint64 log_term = 7; uint64 log_index = 8; uint64 level = 9; string release = 10; uint64 found_term = 11;
  uint64 found_index = 12;
  bytes members = 13; uint64 members_index = 14;
}"""
NEVER_ADDED = 9


@pytest.fixture(scope="module", autouse=True)
def schemas(tmp_path_factory):
    """Loads the schemas of peer messages and log entries, in addition to those of the API."""
    global hello, peer, entry, command
    generated()
    directory = tmp_path_factory.mktemp("peer")
    (directory / "hello.proto").write_text(HELLO)
    run_protoc(directory, directory, "hello.proto")
    sys.path.insert(0, str(directory))
    names = "hello_pb2", "lapse.peer.v1.peer_pb2", "lapse.disk.v1.entry_pb2", "lapse.disk.v1.command_pb2"
    hello, peer, entry, command = map(importlib.import_module, names)


def claims(*members):
    """Returns a Hello that claims the given (id, address) pairs as the cluster's voters, in libraft's encoding."""
    listed = b"".join(struct.pack("<Q", node) + address.encode() + b"\0\1" for node, address in members)
    encoded = b"\1" + struct.pack("<Q", len(members)) + listed
    return hello.Hello(members=encoded + bytes(-len(encoded) % 8), members_index=1 << 60)


class Link:
    """A connection to `node` that impersonates node `thief`. `like` is the Hello of a member whose disk the attacker
    has also read."""

    def __init__(self, cluster, thief, node, like=None):
        certificate, key, authorities = cluster.pki.files(f"node{thief}")
        context = ssl.create_default_context(cafile=authorities)
        context.load_cert_chain(certificate, key)
        context.set_alpn_protocols(["lapse-peer/1"])
        self.tls = context.wrap_socket(
            socket.create_connection(("127.0.0.1", node.peer_port), 10), server_hostname="localhost"
        )
        said = hello.Hello(
            version=2, node=thief, instance=random.getrandbits(63), directory_id=random.getrandbits(63), level=1000
        )
        if like is not None:
            said.MergeFrom(like)
            said.instance = random.getrandbits(63)
        self.write(said)
        self.heard = hello.Hello.FromString(self.tls.recv(4096)[4:])
        assert not self.heard.refusal, self.heard.refusal
        self.life, self.stamp = random.getrandbits(63) | 1, 0

    def write(self, message):
        payload = message.SerializeToString()
        self.tls.sendall(struct.pack(">I", len(payload)) + payload)

    def send(self, kind, **fields):
        self.stamp += 1
        self.write(peer.Frame(type=kind, life=self.life, stamp=self.stamp, **fields))

    def ends(self):
        """Waits until the node closes the connection. Until then, the node may report its log position."""
        try:
            while self.tls.recv(4096):
                pass
        except OSError:
            pass
        self.tls.close()
        return True


def make_operator(name):
    """Returns the entry that a leader would write if an operator had given `name` the operator role."""
    wanted = command.Command(
        principal=principal("operator"), set_roles=command.SetRolesCommand(member=principal(name), roles=4)
    )
    item = entry.Entry.Item(node=1, sequence=7, command=wanted.SerializeToString())
    return entry.Entry(version=1, time_ms=int(time.time() * 1000), items=[item]).SerializeToString()


class StolenCertificates(unittest.TestCase):
    def assert_cluster_unchanged(self, cluster, grant):
        for node in cluster.nodes:
            self.assertIsNone(node.process.poll(), f"node {node.id} has exited")
        self.assertTrue(cluster.request_active().id)
        self.assertIn("ACTIVE", cluster.lapse("dev1", "get", grant).stdout, "its deadline is an hour away")
        self.assertNotEqual(
            cluster.lapse("dev1", "cluster", "roles", "set", "user:dev2", "operator", "--yes", code=None).returncode, 0
        )
        cluster.assert_one_history()

    def speak(self, cluster, thief):
        """Impersonates a new member that leads the current or the next term. Sends an operator's command, malformed
        bytes, and a time ten days ahead."""
        ahead_us = int((time.time() + 864_000) * 1e6)
        for node in cluster.nodes:
            for later in (0, 1):
                for data in (make_operator("dev1"), b"no entry of ours"):
                    link = Link(cluster, thief, node, like=claims((thief, "127.0.0.1:1")))
                    term = cluster.status(node).term + later
                    link.send(
                        peer.APPEND,
                        term=term,
                        leading=True,
                        index=link.heard.log_index,
                        index_term=link.heard.log_term,
                        commit=link.heard.log_index + 1,
                        time_us=ahead_us,
                        upper_us=ahead_us,
                        time_era=term,
                        entries=[peer.Frame.Entry(term=term, type=1, data=data)],
                    )
                    self.assertTrue(link.ends())

    def test_frames_from_a_non_member_with_a_node_certificate_are_ignored(self):
        # Imitate the settings of a node that joined while the removed node was still a member.
        with Cluster(settings={"node-join": f"{NEVER_ADDED}=127.0.0.1:1"}) as cluster:
            cluster.pki.issue(f"node{NEVER_ADDED}", f"lapse/node/{NEVER_ADDED}", ["127.0.0.1", "localhost"])
            grant = cluster.request_active(duration_ms=3_600_000).id
            self.speak(cluster, NEVER_ADDED)
            self.assert_cluster_unchanged(cluster, grant)
            removed = cluster.followers()[0]
            cluster.lapse("operator", "cluster", "remove-node", removed.id)
            removed.wait_exit()
            cluster.nodes.remove(removed)
            self.speak(cluster, removed.id)
            self.assert_cluster_unchanged(cluster, grant)

    def test_an_invalid_frame_from_a_compromised_member_closes_its_link_and_stops_no_node(self):
        with Cluster() as cluster:
            cluster.pki.issue(f"node{NEVER_ADDED}", f"lapse/node/{NEVER_ADDED}", ["127.0.0.1", "localhost"])
            grant = cluster.request_active(duration_ms=3_600_000).id
            stolen, leader = cluster.followers()[0], cluster.leader()
            spy = Link(cluster, NEVER_ADDED, stolen)
            known = spy.heard
            spy.tls.close()
            stolen.kill()
            cluster.nodes.remove(stolen)
            eventually(
                "the link is closed",
                lambda: [n for n in cluster.status(leader).nodes if n.id == stolen.id][0].link == "unreachable",
            )
            # Claim a later log position, or the node would detect a rollback.
            known.log_index, known.found_index, known.found_term = (
                known.log_index + 1000,
                known.log_index + 1000,
                known.log_term,
            )
            known.MergeFrom(claims(*[(node.id, f"127.0.0.1:{node.id}") for node in cluster.nodes]))
            term = cluster.status(leader).term
            wrong = [
                dict(term=term, leading=True, index=1, index_term=1),
                dict(term=term + 1, leading=True, index=1, index_term=term + 1),
                dict(term=1 << 60, leading=True, index=1, index_term=1),
            ]
            for node in cluster.nodes:
                for fields in wrong:
                    link = Link(cluster, stolen.id, node, like=known)
                    link.send(peer.APPEND, **fields)
                    self.assertTrue(link.ends())
            self.assert_cluster_unchanged(cluster, grant)
