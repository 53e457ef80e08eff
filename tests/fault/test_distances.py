#!/usr/bin/python3
"""Tests that commands and enforcement points use the nearest node that has capacity, and return to it.

The packets themselves are delayed, so TCP measures the distance."""

import fcntl
import json
import os
import pathlib
import struct
import sys
import threading
import time
import types
import unittest
from queue import SimpleQueue

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e"))

import network  # noqa: E402
from harness import LONG_LEASES, Cluster, eventually, generated, long_run_only  # noqa: E402
from probe import WithProbes  # noqa: E402

HERE, FAR = "10.78.0.1", "10.78.0.2"
WAY_S = 0.06
TUNSETIFF, IFF_TUN_NO_PI = 0x400454CA, 0x1001


def make_far():
    """Forwards each packet that is sent to FAR to HERE, after WAY_S and with FAR as its source. Swapping the two
    addresses keeps all checksums valid."""
    tun, packets = os.open("/dev/net/tun", os.O_RDWR), SimpleQueue()
    fcntl.ioctl(tun, TUNSETIFF, struct.pack("16sH22x", b"far", IFF_TUN_NO_PI))
    network.ip("address", "add", f"{HERE}/24", "dev", "far")
    for device in ("lo", "far"):
        network.ip("link", "set", device, "up")

    def take():
        while packet := os.read(tun, 65536):
            if packet[0] >> 4 == 4:
                packets.put((time.monotonic() + WAY_S, packet[:12] + packet[16:20] + packet[12:16] + packet[20:]))

    def give():
        for due, packet in iter(packets.get, None):
            time.sleep(max(0, due - time.monotonic()))
            os.write(tun, packet)

    for work in (take, give):
        threading.Thread(target=work, daemon=True).start()


class Distances(WithProbes):
    def make_cluster(self):
        return Cluster(
            places=[(HERE, ())] * 3,
            settings={**LONG_LEASES, "limits-connections-per-principal": lambda node: 3 if node.id == 3 else 100},
        )

    def seen_from(self, near):
        return [
            types.SimpleNamespace(endpoint=node.endpoint if node is near else f"{FAR}:{node.client_port}")
            for node in self.cluster.nodes
        ]

    def test_clients_use_the_nearest_node_with_capacity(self):
        near = self.cluster.nodes[1]
        endpoints = ",".join(node.endpoint for node in self.seen_from(near))
        answered = [
            json.loads(self.cluster.said("auditor", "cluster", "status", "--output", "json", "--endpoints", endpoints))[
                "node_id"
            ]
            for _ in range(8)
        ]
        # Allow one exception: a process that is descheduled while it connects may find the connection to the distant
        # node already open, and use it.
        self.assertGreaterEqual(answered.count(str(near.id)), 7, answered)

        near, points = self.cluster.nodes[2], []
        for i in range(3):
            points.append(self.probe(f"edge-{i}", nodes=self.seen_from(near), lease_ms=10000).wait_deciding())
            eventually(
                "the point is connected to the near node", lambda: points[-1].status()["endpoint"] == near.endpoint
            )
        self.assertIn(FAR, self.probe("one-too-many", nodes=self.seen_from(near)).wait_deciding().status()["endpoint"])
        self.assertLessEqual(
            self.cluster.nodes[0].metric("lapse_connections_refused_total"),
            1,
            "a latency measurement must not count as a rejected connection",
        )

    @long_run_only  # This case is slow, because the enforcement point rarely checks for a nearer node.
    def test_a_point_comes_back_without_a_denial(self):
        near = self.cluster.followers()[0]
        point = self.probe("edge", nodes=self.seen_from(near), lease_ms=6000).wait_deciding()
        grant = self.grant([point])
        denials = point.slot(grant).denials
        near.kill()
        eventually("the point is connected to a distant node", lambda: FAR in point.status()["endpoint"])
        near.start()
        eventually(
            "the point has returned to the near node", lambda: point.status()["endpoint"] == near.endpoint, pause_s=0.5
        )
        time.sleep(6)  # The last lease from the distant node expires.
        self.assertEqual((point.slot(grant).denials, point.status()["endpoint"]), (denials, near.endpoint))


if __name__ == "__main__":
    network.enter()
    if not os.access("/dev/net/tun", os.R_OK | os.W_OK):
        print("skipped: needs /dev/net/tun")
        sys.exit(network.SKIPPED)
    make_far()
    generated()
    unittest.main(verbosity=2)
