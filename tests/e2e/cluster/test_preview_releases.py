"""Data and messages from releases 0.1 to 0.4 are rejected with an error that names the migration, and the data is not
modified.

release-0.4.tar.xz was written by the 0.4.0 binaries: the data directory of a one-node cluster with one grant (without
its preallocated space and its audit key), a backup of that cluster, and the state directory of an agent.
tests/unit/raft/peers/test_peers.c covers peers."""

import pathlib
import tarfile
import unittest

from tests.support.harness import (
    LAPSE,
    LAPSED,
    LONG_LEASES,
    WAIT_TIMEOUT_S,
    Cluster,
    eventually,
    free_ports,
    grpc,
    messages,
    refused,
    run,
)
from tests.support.proxies import Process, fetch

ARCHIVE = pathlib.Path(__file__).with_name("release-0.4.tar.xz")
CAUSE = "Lapse 0.1 to 0.4"
EX_CONFIG = 78

AGENT_CONFIG = """
[cluster]
endpoints = {endpoint}
certificate = {certificate}
key = {key}
ca-file = {authorities}
[point]
id = web1
scope = *
lease-ms = 30000
state-directory = {state}
[http]
listen = 127.0.0.1:{port}
"""


def read_tree(directory):
    """Returns the modification time of everything in the directory, and the content of each file."""
    return {
        path: (path.stat().st_mtime_ns, path.is_file() and path.read_bytes())
        for path in [directory, *directory.rglob("*")]
    }


class PreviewReleases(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster(nodes=1, settings=LONG_LEASES))
        self.node, self.old = self.cluster.nodes[0], self.cluster.dir / "old"
        with tarfile.open(ARCHIVE) as archive:
            for member in archive:
                path = self.old / member.name
                if member.isdir():
                    path.mkdir(mode=0o700, parents=True)
                else:
                    path.write_bytes(archive.extractfile(member).read())
        self.before = read_tree(self.old)

    def assert_rejected(self, *args):
        with self.subTest(command=args[0]):
            done = run(LAPSED, *args, check=False, timeout=WAIT_TIMEOUT_S)
            self.assertEqual(done.returncode, EX_CONFIG, done.stderr)
            for words in (CAUSE, "`lapse export` with the 0.4 binary", "`lapse apply`", "(see CHANGELOG.md)"):
                self.assertIn(words, done.stderr)
            self.assertNotIn("damaged", done.stderr)
            self.assertEqual(read_tree(self.old), self.before)

    def test_a_data_directory_is_rejected(self):
        self.node.kill()
        self.node.dir = data = self.old / "data"
        self.assert_rejected(*self.node.flags())
        self.assert_rejected("--check-config", *self.node.flags())
        self.assert_rejected("verify", "--data-dir", data)
        self.assert_rejected("confirm-move", "--data-dir", data)
        self.assert_rejected("recover", "--data-dir", data)
        self.assert_rejected("recover", "--yes", "--data-dir", data)

    def test_a_backup_is_rejected(self):
        backup, target = self.old / "lapse.backup", self.cluster.dir / "restored"
        self.assert_rejected("inspect", backup)
        self.assert_rejected(
            "restore", "--from", backup, "--node-id", 1, "--address", "127.0.0.1:7401", "--data-dir", target
        )
        self.assertEqual(list(target.glob("*")), [])

    def test_a_registration_is_rejected(self):
        registration = (
            messages("enforcement")
            .Registration(id="web1", instance=bytes(range(16)), scope=["*"], level=4)
            .SerializeToString()
        )
        as_field_1 = bytes([1 << 3 | 2, len(registration)]) + registration
        subscribe = self.cluster.channel("proxy1", self.node).stream_stream("/lapse.v1.Enforcement/Subscribe")
        with refused(self, grpc.StatusCode.PERMISSION_DENIED, CAUSE, "upgrade it"):
            next(subscribe(iter([as_field_1]), timeout=WAIT_TIMEOUT_S))
        self.assertEqual(list(self.cluster.call("operator", "Enforcement", "ListPoints").points), [])

    def test_a_state_directory_is_rejected_until_the_operator_accepts_a_new_history(self):
        certificate, key, ca_file = self.cluster.pki.files("proxy1")
        (port,), state, config = free_ports(1), self.old / "state", self.cluster.dir / "agent.conf"
        config.write_text(
            AGENT_CONFIG.format(
                endpoint=self.node.endpoint,
                certificate=certificate,
                key=key,
                authorities=ca_file,
                state=state,
                port=port,
            )
        )
        done = run(LAPSE, "agent", "--config", config, check=False, timeout=WAIT_TIMEOUT_S)
        self.assertNotEqual(done.returncode, 0)
        self.assertRegex(done.stderr, f"history.json was written by {CAUSE}.*--accept-new-history")
        self.assertEqual(read_tree(self.old), self.before)

        agent = Process("agent", self.cluster.dir, LAPSE, "agent", "--config", config, "--accept-new-history").start()
        self.addCleanup(agent.stop)
        eventually("the agent is ready", lambda: fetch(port, "/readyz")[0] == 200)
        self.assertEqual(
            [path.read_bytes() for path in state.glob("history.json.before-*")],
            [self.before[state / "history.json"][1]],
        )
