"""A cluster whose nodes are in distant regions."""

import asyncio
import threading

from tests.support.harness import Cluster, free_ports, run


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

    timing = {}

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
