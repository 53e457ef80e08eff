#!/usr/bin/python3
"""Tests nodes on different continents, by delaying the traffic between them by a fraction of a second."""

import asyncio
import threading
import unittest

from harness import Cluster, eventually, free_ports, generated, long_run_only, run
from point import Point

Cluster.timing = {}  # These tests exercise elections.


class Relay:
    """A relay for a node's peer port. It delays data in both directions, and holds it while a region is partitioned."""

    def __init__(self, regions, node, way_s):
        self.regions, self.loop, self.node, self.way_s = regions, regions.loop, node, way_s
        self.listen_port = free_ports(1)[0]
        self.open()

    def run(self, what):
        return asyncio.run_coroutine_threadsafe(what, self.loop).result()

    def open(self):
        self.server = self.run(asyncio.start_server(self.accept, "127.0.0.1", self.listen_port))

    def close(self):
        """Refuses new connections, like a machine on which the process has exited."""
        self.loop.call_soon_threadsafe(self.server.close)

    async def accept(self, reader, writer):
        try:
            there, back = await asyncio.open_connection("127.0.0.1", self.node.peer_port)
        except OSError:
            writer.close()
            return
        # The lookup is slow on a busy machine, so only a partition waits for it. Otherwise handshakes would time out.
        source_node = self.loop.run_in_executor(None, self.regions.owner, writer.get_extra_info("peername")[1])
        await asyncio.gather(self.carry(reader, back, source_node), self.carry(there, writer, source_node))

    async def carry(self, reader, writer, source_node):
        """Forwards data with a delay. The connection is closed only after all earlier data has been forwarded."""
        try:
            while data := await reader.read(1 << 16):
                while (cut_off := self.regions.cut_off) and cut_off in (self.node, await source_node):
                    await asyncio.sleep(0.005)
                self.loop.call_later(self.way_s, lambda data=data: writer.is_closing() or writer.write(data))
        except OSError:
            pass
        self.loop.call_later(self.way_s, writer.close)


class Regions(Cluster):
    """Nodes with a one-way latency of `way_ms` between them. The default election timeout is ten round trips, as the
    manual recommends."""

    def __init__(self, way_ms, election_timeout_ms=None, nodes=3):
        super().__init__(nodes, settings={"raft-election-timeout-ms": election_timeout_ms or max(150, 20 * way_ms)})
        self.loop = asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()
        self.relays = {node: Relay(self, node, way_ms / 1000) for node in self.nodes}
        self.cut_off = None  # The partitioned node, or None.

    @property
    def members(self):
        return ",".join(f"{node.id}={node.host}:{relay.listen_port}" for node, relay in self.relays.items())

    def owner(self, port):
        """Returns the node whose process connected from this source port."""
        line = run("ss", "-Htnp", f"sport = :{port}").stdout
        return next((node for node in self.nodes if node.process and f"pid={node.process.pid}," in line), None)

    def lose(self, node):
        """Kills the node, and makes its relay refuse connections."""
        self.relays[node].close()
        node.kill()

    def __exit__(self, *why):
        self.cut_off = None
        super().__exit__(*why)
        self.loop.call_soon_threadsafe(self.loop.stop)


class FarRegions(unittest.TestCase):
    def test_nodes_are_ready_however_far_the_others_are(self):
        # A follower's read needs two round trips, which exceeds the timeout of one second that applies to nearby nodes.
        with Regions(way_ms=330) as cluster:
            cluster.request_active(node=cluster.followers()[0])
            for node in cluster.nodes:
                eventually(f"node {node.id} is ready", node.is_ready)
            # A lease renewal has expired by the time it arrives, and the node must warn operators about that.
            warnings_text = lambda: " ".join(cluster.status(cluster.followers()[0]).warnings)
            eventually(
                "a node reports why its enforcement points deny",
                lambda: "deny all access: the leader responds too slowly" in warnings_text(),
            )

    @long_run_only
    def test_watches_stay_open_with_five_voters_at_the_maximum_distance(self):
        # Two consecutive reads of a follower take longer than the 2 s by which a watch may lag.
        with Regions(way_ms=240, nodes=5) as cluster:
            streams = [cluster.watch("proxy1", node, progress_ms=1000) for node in cluster.nodes]
            for _ in range(10):
                for stream in streams:
                    next(stream)

    def test_enforcement_points_permit_in_far_regions(self):
        with Regions(way_ms=150) as cluster:
            points = [Point(cluster, f"region-{node.id}", node=node) for node in cluster.nodes]
            for point in points:
                eventually(f"{point.name} may decide", point.promised)
            grant = cluster.request_active()
            self.assertTrue(
                cluster.grants("operator", "Revoke", grant_id=grant.id, reason="over", wait="ENFORCED").barrier.done
            )
            for point in points:
                self.assertTrue(point.promised(), point.name)
                point.silence()

    def test_a_partitioned_region_denies_once_its_leases_expire(self):
        with Regions(way_ms=60) as cluster:
            node = cluster.followers()[0]
            far, near = (Point(cluster, f"region-{at.id}", node=at, lease_ms=3000) for at in (node, cluster.leader()))
            for point in (far, near):
                eventually(f"{point.name} may decide", point.promised)
            cluster.cut_off = node
            grant = cluster.request_active(node=near.node)
            # The revocation returns only after the far point's lease has expired.
            self.assertTrue(
                cluster.grants(
                    "operator", "Revoke", node=near.node, grant_id=grant.id, reason="over", wait="ENFORCED"
                ).barrier.done
            )
            self.assertFalse(far.promised())
            self.assertTrue(near.promised())
            cluster.cut_off = None
            again = Point(cluster, far.name, node=node)
            eventually("the region may decide again", again.promised)
            for point in (far, near, again):
                point.silence()

    def test_a_killed_leader_is_replaced_in_few_elections(self):
        with Regions(way_ms=100) as cluster:
            old = cluster.leader()
            others = [node for node in cluster.nodes if node is not old]
            term = cluster.status(old).term
            cluster.lose(old)
            cluster.request_active(node=others[0])
            self.assertLessEqual(cluster.status(others[0]).term, term + 4)

    def test_writes_succeed_at_each_node_with_the_default_election_timeout(self):
        with Regions(way_ms=150, election_timeout_ms=150) as cluster:
            for node in cluster.nodes:
                cluster.request_active(node=node)
            other = cluster.followers()[0]
            cluster.lapse("operator", "cluster", "transfer", str(other.id))
            self.assertIs(cluster.leader(), other)


if __name__ == "__main__":
    generated()
    unittest.main(verbosity=2)
