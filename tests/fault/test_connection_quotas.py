"""Tests connection quotas with hundreds of idle connections from users without a role, users with a role, and clients
without a certificate. Operators, enforcement points and the other nodes must still be able to connect."""

import select
import socket
import threading
import time
import unittest

import pytest

from tests.fault.hostile import Cluster, Raw, eventually, principal
from tests.support.point import Point

pytestmark = [
    pytest.mark.users({"guest0": "user/guest0", "guest1": "user/guest1", "guest2": "user/guest2"}),
    pytest.mark.no_sanitizer,
    pytest.mark.slow,
]

PLACES = 240


def is_open(raw):
    return not raw.is_closed()


class ConnectionQuotas(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(settings={"limits-connections-max": PLACES, "limits-connections-per-principal": PLACES})
        cls.cluster.__enter__()

    @classmethod
    def tearDownClass(cls):
        cls.cluster.__exit__(None, None, None)

    def open_idle_connections(self, users, n, node):
        """Opens up to `n` idle connections for each user, as many as the node accepts."""
        raws = []
        for user in users:
            for _ in range(n):
                try:
                    raws.append(Raw(self.cluster, user, node))
                except OSError:
                    pass
        return raws

    def assert_others_can_connect(self, node, name):
        """An operator revokes a grant and an enforcement point starts, both on their first connection."""
        grant = self.cluster.request_active(self.cluster.followers()[0])
        self.cluster.renew("operator", node)
        began = time.monotonic()
        self.cluster.output("operator", "revoke", grant.id, "--reason", "over", node=node)
        with Point(self.cluster, name, node=node) as point:
            eventually("it decides", point.promised)
            self.assertIsNone(point.error)
        return time.monotonic() - began

    def test_G8_users_without_a_role_block_no_client(self):
        node = self.cluster.leader()
        raws = self.open_idle_connections(["guest0", "guest1", "guest2"], 150, node)
        self.assertGreater(len(raws), PLACES)
        took = self.assert_others_can_connect(node, "after-guests")
        began = time.monotonic()
        eventually("all connections are closed", lambda: not any(is_open(raw) for raw in raws))
        print(
            f"{len(raws)} idle connections without a role: other clients connected within {took:.2f} s, "
            f"all were gone {time.monotonic() - began:.0f} s later"
        )
        for raw in raws:
            raw.close()

    def test_G8_users_with_a_role_cannot_take_the_slots_of_operators_and_enforcement_points(self):
        node = self.cluster.leader()
        raws = self.open_idle_connections(["dev1", "dev2", "oncall"], PLACES // 2, node)
        time.sleep(1)
        held = sum(is_open(raw) for raw in raws)
        self.assertLess(held, PLACES * 5 // 8 + 1)
        self.assertGreater(held, PLACES // 2)
        self.assert_others_can_connect(node, "beside-requesters")
        for raw in raws:
            raw.close()

    def test_removing_a_role_closes_idle_connections(self):
        node = self.cluster.leader()
        set_roles = lambda roles: self.cluster.call(
            "operator", "Cluster", "SetRoles", binding={"member": principal("guest1"), "roles": roles}
        )
        set_roles(["requester"])
        raw = Raw(self.cluster, "guest1", node)
        time.sleep(12)
        self.assertTrue(is_open(raw), "an idle connection with a role stays")
        set_roles([])
        eventually("the connection is closed", raw.is_closed)
        raw.close()

    def test_G8_silent_connections_keep_no_node_out(self):
        stop, opened = threading.Event(), [0]

        def flood(port):
            """Keeps 400 connections open without sending anything."""
            held, poll = {}, select.epoll()
            while not stop.is_set():
                while len(held) < 400:
                    peer = socket.socket()
                    peer.setblocking(False)
                    peer.connect_ex(("127.0.0.1", port))
                    held[peer.fileno()] = peer
                    poll.register(peer, select.EPOLLIN | select.EPOLLHUP)
                    opened[0] += 1
                for descriptor, _ in poll.poll(0.02):
                    poll.unregister(descriptor)
                    held.pop(descriptor).close()
            for peer in held.values():
                peer.close()

        threads = [threading.Thread(target=flood, args=(node.peer_port,)) for node in self.cluster.nodes]
        for thread in threads:
            thread.start()
        try:
            node = self.cluster.followers()[0]
            node.kill(15)
            began = time.monotonic()
            node.launch()
            eventually("the point has returned to the near node", node.is_ready)
            took = time.monotonic() - began
        finally:
            stop.set()
            for thread in threads:
                thread.join()
        print(f"{opened[0]} silent connections: a restarted node was ready after {took:.1f} s")
        self.assertLess(took, 10)
