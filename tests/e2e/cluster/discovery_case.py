"""The base class of the tests of node discovery."""

import signal
import unittest

from tests.support.agent import Agent


class DiscoveryCase(unittest.TestCase):
    def agent(self, *args, **options):
        agent = Agent(*args, **options).launch()
        self.addCleanup(agent.stop, signal.SIGKILL)
        return agent

    def remove(self, cluster, node):
        node.kill()
        cluster.nodes.remove(node)
        cluster.lapse("operator", "cluster", "remove-node", node.id)
