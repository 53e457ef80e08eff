"""Tests the commands that need the leader during an election, and membership changes while nodes are faulty."""

import concurrent.futures
import unittest

import pytest

from tests.support.harness import BUILD, LAPSED, Cluster, Node, eventually, free_ports, run

pytestmark = pytest.mark.no_sanitizer


class MemberChanges(unittest.TestCase):
    def setUp(self):
        self.cluster = Cluster()
        self.slow_disks = self.cluster.dir / "slow"
        for node in self.cluster.nodes:
            library = BUILD / "tests/fault/libhung-disk.so"
            node.place = [
                "env",
                f"LD_PRELOAD={library}",
                f"HUNG_DISK={self.hung_disk(node)}",
                f"SLOW_DISK={self.slow_disks}",
            ]
        self.enterContext(self.cluster)
        self.leader, self.followers = self.cluster.leader(), self.cluster.followers()

    def hung_disk(self, node):
        return self.cluster.dir / f"hung{node.id}"

    def command(self, *args, **options):
        return self.cluster.output("operator", "cluster", *args, **options)

    def roles(self, node):
        return {member.id: member.role for member in self.cluster.call("operator", "Cluster", "Status", node).nodes}

    def start_new_node(self, join):
        """Starts node 4, and returns it with the arguments of the command that adds it."""
        node = Node(self.cluster, 4, free_ports(3))
        self.cluster.pki.issue("node4", "lapse/node/4", ["127.0.0.1"])
        run(
            LAPSED,
            "join",
            "--cluster",
            self.cluster.status(self.leader).cluster,
            "--node-id",
            4,
            "--data-dir",
            node.dir,
        )
        node.place = ["env", f"LAPSED_NODE_JOIN={join}"]
        self.addCleanup(node.launch().kill)
        return node, ["add-node", 4, f"127.0.0.1:{node.peer_port}"]

    def test_every_command_that_needs_the_leader_succeeds_through_an_election(self):
        _, add = self.start_new_node(self.cluster.members)
        self.cluster.call("operator", "Cluster", "AddNode", self.leader, node_id=9, address="127.0.0.1:1")
        self.cluster.assert_one_history()
        survivor = self.followers[0]
        commands = [
            add,
            ["remove-node", 9, "--discard-audit-records"],
            ["set-address", self.leader.id, f"localhost:{self.leader.peer_port}"],
            ["transfer"],
            ["prefer", "--clear"],
            ["upgrade"],
        ]
        index = self.cluster.status(self.leader).applied_index + 1
        self.slow_disks.touch()  # This prolongs the time between the election and the new leader's first commit.
        self.leader.kill()
        with concurrent.futures.ThreadPoolExecutor(len(commands) + 1) as pool:
            results = [pool.submit(self.command, *command) for command in commands]
            set_time = pool.submit(self.command, "set-time", "now", code=None)
            eventually("a new leader has committed", lambda: survivor.has_reached("lapse_raft_applied_index", index))
            self.slow_disks.unlink()
        self.assertEqual([str(result.exception()) for result in results if result.exception()], [])
        self.assertIn("Node 4 was added", results[0].result())
        self.assertIn("has the new address", results[2].result())
        self.assertRegex(set_time.result(), "^$|cluster time is already correct")
        eventually("the changes are applied", lambda: self.roles(survivor) == dict.fromkeys((1, 2, 3, 4), "voter"))
        self.assertIn("not a member", self.command("remove-node", 9, code=3))

    def test_G11_a_healthy_node_is_not_removed_while_another_disk_hangs(self):
        hung, healthy = self.followers
        grant = self.cluster.request_active()
        self.cluster.assert_one_history()
        self.hung_disk(hung).touch()  # The cluster is idle, so no node can have detected this fault.
        for change in ["remove-node", healthy.id], ["set-address", healthy.id, "127.0.0.1:1"]:
            self.assertIn(f"node {hung.id} has not stored a new log entry", self.command(*change, code=10))
        self.cluster.grants("operator", "Revoke", healthy, grant_id=grant.id, reason="the quorum is intact")
        self.command("remove-node", hung.id)
        self.assertEqual(set(self.roles(self.leader)), {self.leader.id, healthy.id})

    def test_an_addition_fails_until_it_is_committed_and_the_node_accepts_the_leader(self):
        node, add = self.start_new_node("8=127.0.0.1:1")
        # The followers' disks hang in an earlier entry, so the addition does not even reach their page caches.
        for follower in self.followers:
            self.hung_disk(follower).touch()

        def are_disks_stalled():
            self.command("prefer", self.leader.id, "--timeout", "500ms", code=4, node=self.leader)
            return all(follower.metric("lapse_disk_stalled_seconds") > 0 for follower in self.followers)

        def has_leader_connected():
            self.command(*add, "--timeout", "1s", code=4, node=self.leader)
            return any(member.id == 4 and member.version for member in self.cluster.status(self.leader).nodes)

        eventually("the followers' disks are stalled", are_disks_stalled)
        eventually("the leader has connected to the new node", has_leader_connected)
        for member in self.cluster.nodes:
            member.kill()
        for follower in self.followers:
            self.hung_disk(follower).unlink()
            follower.launch()
        eventually("the followers have a quorum", self.followers[0].is_ready)
        self.leader.start()
        self.command("transfer", self.leader.id)
        self.assertNotIn(4, self.roles(self.leader), "the addition must be lost")

        self.cluster.call("operator", "Cluster", "AddNode", self.leader, node_id=4, address=add[2])
        self.assertRegex(self.command(*add, "--timeout", "3s", code=9, node=self.leader), "node.join.* restart")
        node.kill()
        node.place = ["env", f"LAPSED_NODE_JOIN={self.cluster.members}"]
        node.launch()
        self.command(*add, node=self.leader)
        self.assertEqual(self.roles(self.leader)[4], "voter")
        for repeated in add, ["set-address", *add[1:]]:
            self.assertIn("Node 4 is already a member at this address, so nothing changed", self.command(*repeated))
        self.assertIn("lapse cluster set-address", self.command("add-node", 4, "127.0.0.1:1", code=10))

        self.command("remove-node", 4)
        self.leader.kill()
        self.leader.start()
        self.assertIn("a removed node had this id", self.command(*add, code=10))
