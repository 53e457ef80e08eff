"""A cluster whose machines can reboot with another time, which requires faketime."""

import os
import unittest.mock

from tests.support.harness import FAKETIME, Cluster, set_clock


class RebootingCluster(Cluster):
    """A cluster whose clocks have the offset that is written in the file `self.clock`."""

    def make(self):
        # Backdate the certificates, so that they are also valid for slow clocks.
        with unittest.mock.patch.dict(os.environ, LD_PRELOAD=FAKETIME, FAKETIME="-10d"):
            super().make()
        self.clock = self.dir / "clock"
        set_clock(self.clock, "+0")
        for node in self.nodes:
            node.place = [
                "env",
                f"LD_PRELOAD={FAKETIME}",
                f"FAKETIME_TIMESTAMP_FILE={self.clock}",
                "FAKETIME_NO_CACHE=1",
                "FAKETIME_DONT_FAKE_MONOTONIC=1",
            ]

    def reboot(self, wrong):
        """Restarts all nodes at once with the clock offset `wrong`. Deleting a node's `clock` file simulates a
        reboot."""
        for node in self.nodes:
            node.kill()
            (node.dir / "clock").unlink(missing_ok=True)
        set_clock(self.clock, wrong)
        for node in self.nodes:
            node.launch()
        self._channels.clear()
        self.wait_ready()
