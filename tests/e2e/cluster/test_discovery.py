"""Tests that clients discover the cluster's members, and that they no longer trust a removed node
(docs/concepts/failover.md)."""

import json
import signal

from tests.e2e.cluster.discovery_case import DiscoveryCase
from tests.support.harness import LAPSE, LAPSED, Cluster, Node, eventually, free_ports, principal, run
from tests.support.proxies import fetch


class Seeds(DiscoveryCase):
    def test_clients_with_one_seed_continue_when_that_node_is_down(self):
        cluster = self.enterContext(Cluster())
        seed, other = cluster.followers()
        learner = self.agent(cluster, "learner", [seed], stores_state=True)
        fixed = self.agent(cluster, "fixed", [seed], settings="discover-endpoints = no")
        environment = cluster.environment("auditor") | {"LAPSE_ENDPOINTS": seed.endpoint}
        eventually(
            "the seed knows all endpoints",
            lambda: all(member.endpoint for member in cluster.call("outsider", "Cluster", "ListMembers", seed).members),
        )
        run(LAPSE, "list", env=environment)
        for agent in learner, fixed:
            agent.wait_for("NO_GRANT")

        seed.kill()
        grant = cluster.request_active(node=other).id
        learner.wait_for("ALLOWS")
        fixed.wait_for("STALE")
        self.assertIn(grant, run(LAPSE, "list", env=environment).stdout)
        # Both commands use only the seed node: --endpoints disables discovery, and an empty cache has no other members.
        for arguments, more in (["--endpoints", seed.endpoint], {}), (
            [],
            {"XDG_CACHE_HOME": str(cluster.dir / "empty")},
        ):
            self.assertEqual(
                run(LAPSE, "list", "--timeout", "500ms", *arguments, env=environment | more, check=False).returncode, 4
            )

        learner.stop()
        learner.start().wait_for("ALLOWS")

    def test_commands_for_all_nodes_use_the_members_instead_of_outdated_seeds(self):
        cluster = self.enterContext(Cluster())
        removed, unlisted = cluster.followers()
        environment = {"LAPSE_ENDPOINTS": f"{removed.endpoint},{cluster.leader().endpoint}"}
        self.remove(cluster, removed)
        cluster.lapse(
            "dev1", "check", principal("dev1"), "db/only/here", "read", "--endpoints", unlisted.endpoint, code=2
        )
        self.assertIn(f"by node {unlisted.id}", run(LAPSE, "why", env=cluster.environment("dev1") | environment).stdout)
        check = run(
            LAPSE,
            "cluster",
            "check",
            "--output",
            "json",
            "--timeout",
            "5s",
            env=cluster.environment("operator") | environment,
            check=False,
        )
        results = {
            each["target"]: each["result"]
            for each in map(json.loads, check.stdout.splitlines())
            if each["check"] == "node"
        }
        self.assertEqual((results[removed.endpoint], results[unlisted.endpoint]), ("warning", "ok"))

    def test_an_advertised_address_that_leads_to_another_cluster_is_not_used(self):
        other = self.enterContext(Cluster(nodes=1, name="staging"))
        cluster = self.enterContext(Cluster(nodes=1, settings={"listen-advertise-client": other.nodes[0].endpoint}))
        # Both clusters have one CA and a node 1, so TLS cannot distinguish them.
        self.assertEqual(cluster.pki.files("node1")[2].read_text(), other.pki.files("node1")[2].read_text())
        own, foreign = cluster.request_active().id, other.request_active().id
        for _ in range(3):
            listed = cluster.output("auditor", "list")
            self.assertIn(own, listed)
            self.assertNotIn(foreign, listed)
        cluster.nodes[0].kill()
        failed = cluster.lapse("auditor", "list", "--timeout", "2s", code=4)
        self.assertNotIn(foreign, failed.stdout)

    def test_a_point_that_reaches_another_cluster_names_it_and_recovers_by_itself(self):
        own, other = (self.enterContext(Cluster(nodes=1, name=name)) for name in ("prod", "staging"))
        own.request_active()
        agent = self.agent(own, "agent", own.nodes, stores_state=True)
        agent.wait_for("ALLOWS")
        eventually("the agent stores its history", (agent.state / "history.json").exists)
        agent.stop()
        agent = self.agent(own, "agent", other.nodes, stores_state=True)
        eventually("the agent names both clusters", lambda: "another cluster (staging" in agent.log())
        self.assertEqual(agent.verdict(), "STARTING")
        self.assertNotRegex(agent.log(), "rolled back|accept-new-history")
        self.assertIn("No enforcement points", other.output("operator", "points"))
        agent.stop()
        own.nodes[0].kill()
        agent = self.agent(own, "agent", other.nodes + own.nodes, stores_state=True)
        own.nodes[0].launch()
        agent.wait_for("ALLOWS")

    def test_a_client_with_other_seeds_does_not_return_to_the_stored_cluster(self):
        before, after = (self.enterContext(Cluster(nodes=1, name=name)) for name in ("staging", "prod"))
        before.request_active()
        agent = self.agent(before, "agent", before.nodes, stores_state=True)
        agent.wait_for("ALLOWS")
        agent.stop()
        for name in "history.json", "audit-head.json":  # These files would make the agent reject the second cluster.
            (agent.state / name).unlink(missing_ok=True)
        self.agent(before, "agent", after.nodes, stores_state=True).wait_for("NO_GRANT")


class RemovedNode(DiscoveryCase):
    def impersonate(self, cluster, removed):
        """Starts a cluster of one node with the key and the address of the removed node. It grants dev1 what the real
        cluster does not."""
        impostor = Cluster(nodes=1, name=cluster.name)
        self.addCleanup(impostor.__exit__, None, None, None)
        impostor.pki = cluster.pki
        impostor.nodes = [Node(impostor, removed.id, [removed.client_port, *free_ports(2)])]
        impostor.init(impostor.nodes[0])
        impostor.start()
        impostor.request_active()

    def test_G6_a_removed_node_cannot_serve_a_starting_point(self):
        cluster = self.enterContext(Cluster())
        seeds, removed = list(cluster.nodes), cluster.followers()[0]
        informed = self.agent(cluster, "informed", [removed], stores_state=True)
        informed.wait_for("NO_GRANT")
        self.remove(cluster, removed)
        eventually(
            "the agent has stored the removal",
            lambda: f"removed {removed.id}\n" in (informed.state / "members").read_text(),
        )
        informed.stop()
        # Remove these files, because the agent could also detect the fake cluster from them.
        for name in (
            "history.json",
            "audit-head.json",
        ):
            (informed.state / name).unlink(missing_ok=True)

        self.impersonate(cluster, removed)
        for node in cluster.nodes:
            node.kill()
        # The attack works against a point that has neither a second seed nor a stored membership.
        self.agent(cluster, "exposed", [removed]).wait_for("ALLOWS")
        fresh = self.agent(cluster, "fresh", seeds)
        informed.launch()

        def status(agent):
            self.assertIn(agent.verdict(), (None, "STARTING"))
            return fetch(agent.port, "/readyz")[2] + agent.log()

        eventually("the poll fails", lambda: "1 of 3 configured endpoints agree, and 2 must" in status(fresh))
        eventually("the cause is logged", lambda: "cannot start yet" in fresh.log())
        eventually(
            "the node is rejected", lambda: f"node {removed.id} was removed from the cluster" in status(informed)
        )

        for node in cluster.nodes:
            node.launch()
        for agent in fresh, informed:
            agent.wait_for("NO_GRANT")

    def test_remove_node_succeeds_only_when_the_removal_is_committed(self):
        cluster = self.enterContext(Cluster())
        leader, (removed, needed) = cluster.leader(), cluster.followers()
        needed.process.send_signal(signal.SIGSTOP)
        unconfirmed = cluster.lapse(
            "operator",
            "cluster",
            "remove-node",
            removed.id,
            "--endpoints",
            leader.endpoint,
            "--timeout",
            "2s",
            code=None,
        )
        needed.process.send_signal(signal.SIGCONT)
        self.assertNotEqual(unconfirmed.returncode, 0, unconfirmed.stdout)

    def test_a_point_accepts_a_node_that_was_added_while_it_was_stopped(self):
        cluster = self.enterContext(Cluster(nodes=1))
        (first,) = cluster.nodes
        second = Node(cluster, 2, free_ports(3))
        agent = self.agent(cluster, "agent", [first], stores_state=True)
        agent.wait_for("NO_GRANT")
        agent.stop()
        cluster.pki.issue("node2", "lapse/node/2", ["127.0.0.1"])
        run(LAPSED, "join", "--cluster", cluster.status(first).cluster, "--node-id", 2, "--data-dir", second.dir)
        cluster.settings["node-join"] = cluster.members
        cluster.nodes.append(second.launch())
        cluster.lapse("operator", "cluster", "add-node", 2, f"127.0.0.1:{second.peer_port}")
        agent = self.agent(cluster, "agent", [second], stores_state=True)
        agent.wait_for("NO_GRANT")
        eventually(
            "the agent has stored both members", lambda: (agent.state / "members").read_text().count("\nmember ") == 2
        )
