"""Clients leave a silent node through their standby connections (docs/concepts/failover.md)."""

import contextlib
import signal
import socket
import subprocess
import time
import unittest

from tests.support.agent import Agent
from tests.support.harness import LAPSE, Cluster, eventually, grpc, messages, refused, run

# With this lease, an enforcement point waits 40 s at a silent node before it fails over on its own.
LEASE_MS = 60_000
SETTINGS = {"limits-lease-ms-max": LEASE_MS}
HANDSHAKE_TIMEOUT_S = 5
# A point waits for 500 ms, which its timer may round down.
REPLACEMENT_DELAY_S = 0.48
# The exit code of a revocation that these agents have confirmed: they deny access, but cannot terminate sessions.
CHECK_ONLY = 7


def total(nodes, metric):
    return sum(node.metric(metric) for node in nodes)


class Case(unittest.TestCase):
    def start_cluster(self, **settings):
        self.cluster = self.enterContext(Cluster(settings=SETTINGS | settings))
        for node in self.cluster.nodes:
            eventually(
                "the node knows all endpoints",
                lambda: all(
                    member.endpoint for member in self.cluster.call("auditor", "Cluster", "ListMembers", node).members
                ),
            )

    def start_agent(self, name, node, scope="db/*"):
        agent = Agent(self.cluster, name, [node], point=f"lease-ms = {LEASE_MS}", scope=scope).start()
        self.addCleanup(agent.stop, signal.SIGKILL)
        return agent

    def start_command(self, node, user, *args):
        """Starts `lapse` with one seed, so that it uses `node` and learns the other members."""
        environment = self.cluster.environment(user) | {
            "LAPSE_ENDPOINTS": node.endpoint,
            "XDG_CACHE_HOME": str(self.cluster.dir / args[0]),
        }
        command = self.enterContext(
            subprocess.Popen(
                [LAPSE, *args], env=environment, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
            )
        )
        self.addCleanup(command.kill)
        return command

    def others(self, node):
        return [other for other in self.cluster.nodes if other is not node]

    def wait_for_standbys(self, node, count):
        eventually(
            "the standby connections are open", lambda: total(self.others(node), "lapse_standby_connections") == count
        )

    def freeze(self, node):
        node.pause()
        self.addCleanup(node.resume)


class Points(Case):
    def check_move(self, choose_node):
        self.start_cluster(**{"limits-second-streams": "no"})
        node = choose_node(self.cluster)
        others = self.others(node)
        grant = self.cluster.request_active()
        awaited, unaffected = self.start_agent("awaited", node), self.start_agent("unaffected", node, scope="web/*")
        awaited.wait_for("ALLOWS")
        self.wait_for_standbys(node, 2)

        self.freeze(node)
        self.cluster.lapse(
            "operator",
            "revoke",
            grant.id,
            "--reason",
            "test",
            "--timeout",
            "20s",
            "--endpoints",
            others[0].endpoint,
            code=CHECK_ONLY,
        )
        self.assertEqual(awaited.verdict(), "NO_GRANT")
        self.assertGreaterEqual(total(others, "lapse_failover_hints_total"), 1)
        # No revocation has waited for the second point, so it is still connected to the frozen node, and still decides
        # from its cache.
        self.assertEqual(total(others, "lapse_point_streams"), 1)
        self.assertNotEqual(unaffected.verdict("web/a"), "STALE")

    def test_a_revocation_moves_the_points_that_it_waits_for_off_a_frozen_follower(self):
        self.check_move(lambda cluster: cluster.followers()[0])

    def test_a_revocation_moves_the_points_that_it_waits_for_off_a_frozen_leader(self):
        self.check_move(Cluster.leader)

    def test_a_point_with_a_second_stream_leaves_a_frozen_node_although_no_revocation_waits_for_it(self):
        self.start_cluster()
        node = self.cluster.followers()[0]
        others = self.others(node)
        self.start_agent("unaffected", node)
        eventually("the point has a second stream", lambda: total(others, "lapse_second_streams") == 1)
        self.freeze(node)
        eventually("the point has moved", lambda: total(others, "lapse_point_streams") == 1)
        self.assertGreaterEqual(total(others, "lapse_failover_hints_total"), 1)
        eventually(
            "the point has a new second stream at the third node",
            lambda: sorted((each.metric("lapse_point_streams"), each.metric("lapse_second_streams")) for each in others)
            == [(0, 1), (1, 0)],
        )

    def test_a_point_that_has_moved_postpones_the_handshake_of_its_next_standby_connection(self):
        self.start_cluster()
        node = self.cluster.followers()[0]
        others = self.others(node)
        self.start_agent("moving", node)
        self.wait_for_standbys(node, 1)
        killed = time.monotonic()
        node.kill()
        eventually(
            "the point has a stream at one node, and a standby connection to the other",
            lambda: any(
                first.metric("lapse_point_streams") and second.metric("lapse_standby_connections")
                for first, second in (others, others[::-1])
            ),
        )
        self.assertGreaterEqual(time.monotonic() - killed, REPLACEMENT_DELAY_S)

    def test_without_standby_connections_a_revocation_waits_for_the_point(self):
        self.start_cluster(**{"limits-standby-connections": 0})
        node, other = self.cluster.followers()
        grant = self.cluster.request_active()
        agent = self.start_agent("awaited", node)
        agent.wait_for("ALLOWS")
        self.freeze(node)
        done = self.cluster.lapse(
            "operator",
            "revoke",
            grant.id,
            "--reason",
            "test",
            "--timeout",
            "2s",
            "--endpoints",
            other.endpoint,
            code=None,
        )
        self.assertIn("PENDING", done.stderr)
        self.assertEqual(agent.verdict(), "ALLOWS")
        eventually("the other follower reports the frozen node", lambda: other.metric("lapse_unresponsive_nodes") == 1)
        self.assertEqual(total(self.others(node), "lapse_standby_connections"), 0)


class Clients(Case):
    def test_a_watch_and_a_waiting_call_continue_at_another_node(self):
        self.start_cluster()
        node, other = self.cluster.followers()
        grant = self.cluster.request_active()
        agent = self.start_agent("slow", other)
        agent.wait_for("ALLOWS")
        eventually(
            "the agent has a standby connection", lambda: total(self.others(other), "lapse_standby_connections") == 1
        )
        before = total(self.others(node), "lapse_standby_connections")
        agent.send(signal.SIGSTOP)
        watch = self.start_command(node, "auditor", "watch")
        revoke = self.start_command(node, "operator", "revoke", grant.id, "--reason", "test", "--timeout", "50s")
        # On a busy machine, the commands may switch because of an overdue ping before their hints are sent.
        channel = self.enterContext(grpc.secure_channel(other.endpoint, self.cluster.pki.credentials("auditor")))
        request = messages("cluster").StandbyRequest(primary_node=node.id)
        hints = channel.unary_stream("/lapse.v1.Cluster/Standby", type(request).SerializeToString)(request)
        self.addCleanup(hints.cancel)
        self.wait_for_standbys(node, before + 3)

        self.freeze(node)
        self.assertEqual(next(hints), b"")
        agent.send(signal.SIGCONT)
        output = revoke.communicate()[0]
        self.assertEqual(revoke.returncode, CHECK_ONLY, output)
        later = self.cluster.request_active(node=other)
        self.assertTrue(any(later.id in line for line in watch.stdout))

    def test_a_command_does_not_wait_for_the_handshake_of_a_frozen_node(self):
        cluster = self.enterContext(Cluster(nodes=1))
        silent = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        silent.setblocking(False)
        endpoints = f"127.0.0.1:{silent.getsockname()[1]},{cluster.nodes[0].endpoint}"
        while True:  # The command chooses its first endpoint at random.
            started = time.monotonic()
            run(LAPSE, "list", "--endpoints", endpoints, env=cluster.environment("auditor"))
            self.assertLess(time.monotonic() - started, HANDSHAKE_TIMEOUT_S)
            with contextlib.suppress(BlockingIOError), silent.accept()[0] as connection:
                if connection.recv(1):
                    break


class Limits(unittest.TestCase):
    def open_standby(self, cluster, user="proxy1", channel=None, **fields):
        node = cluster.nodes[0]
        channel = channel or self.enterContext(
            grpc.secure_channel(node.endpoint, cluster.pki.credentials(user), [("grpc.use_local_subchannel_pool", 1)])
        )
        request = messages("cluster").StandbyRequest(**{"primary_node": 2} | fields)
        call = channel.unary_stream("/lapse.v1.Cluster/Standby", type(request).SerializeToString)(request)
        self.addCleanup(call.cancel)
        return channel, call

    def wait_for_count(self, cluster, count):
        eventually(
            f"{count} standby connections are open",
            lambda: cluster.nodes[0].metric("lapse_standby_connections") == count,
        )

    def test_invalid_requests_and_those_beyond_the_limit_are_rejected(self):
        cluster = self.enterContext(Cluster(nodes=1, settings={"limits-standby-connections": 2}))
        for fields, word in ({"primary_node": 0}, "primary_node"), ({"instance": b"short"}, "instance"):
            with refused(self, grpc.StatusCode.INVALID_ARGUMENT, word):
                next(self.open_standby(cluster, **fields)[1])
        channel, first = self.open_standby(cluster)
        self.wait_for_count(cluster, 1)
        with refused(self, grpc.StatusCode.ALREADY_EXISTS, "already on standby"):
            next(self.open_standby(cluster, channel=channel)[1])
        self.open_standby(cluster)
        self.wait_for_count(cluster, 2)
        with refused(self, grpc.StatusCode.RESOURCE_EXHAUSTED, "limits.standby-connections"):
            next(self.open_standby(cluster)[1])
        first.cancel()
        self.wait_for_count(cluster, 1)

    def test_a_requester_cannot_use_up_the_standby_connections_of_enforcement_points(self):
        cluster = self.enterContext(Cluster(nodes=1, settings={"limits-standby-connections": 2}))
        _, call = self.open_standby(cluster, "dev1", instance=bytes(16))
        self.wait_for_count(cluster, 1)
        self.open_standby(cluster)
        eventually("the requester's call completes", call.done)
        with refused(self, grpc.StatusCode.RESOURCE_EXHAUSTED, "reserved"):
            next(call)
        self.open_standby(cluster)
        self.wait_for_count(cluster, 2)

    def test_a_standby_connection_yields_to_other_connections_of_its_principal(self):
        cluster = self.enterContext(Cluster(nodes=1, settings={"limits-connections-per-principal": 3}))
        _, call = self.open_standby(cluster)
        self.wait_for_count(cluster, 1)
        cluster.call("proxy1", "Cluster", "ListMembers")
        with refused(self, grpc.StatusCode.RESOURCE_EXHAUSTED, "more than half"):
            next(call)
