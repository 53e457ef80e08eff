"""Tests that clients discover the cluster's members, and that they no longer trust a removed node
(docs/concepts/node-discovery.md)."""

import datetime
import json
import signal
import unittest

from tests.support.agent import Agent
from tests.integrations.proxy.database_proxy import SCHEMA, Proxy
from tests.support.harness import (
    DOMAIN,
    LAPSE,
    LAPSED,
    Cluster,
    Node,
    eventually,
    free_ports,
    postgres_programs,
    principal,
    run,
    spiffe_id,
)
from tests.integrations.common.postgres import Postgres, Session
from tests.support.proxies import fetch

LOGIN_END_OID = "2.25.276240262015322445480800813079893595891.2"


class Case(unittest.TestCase):
    def agent(self, *args, **options):
        agent = Agent(*args, **options).start()
        self.addCleanup(agent.stop, signal.SIGKILL)
        return agent

    def remove(self, cluster, node):
        node.kill()
        cluster.nodes.remove(node)
        cluster.lapse("operator", "cluster", "remove-node", node.id)


class Seeds(Case):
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
        own.nodes[0].start()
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


class RemovedNode(Case):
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
        informed.start()

        def status(agent):
            self.assertIn(agent.verdict(), (None, "STARTING"))
            return fetch(agent.port, "/readyz")[2] + agent.log()

        eventually("the poll fails", lambda: "1 of 3 configured endpoints agree, and 2 must" in status(fresh))
        eventually("the cause is logged", lambda: "cannot start yet" in fresh.log())
        eventually(
            "the node is rejected", lambda: f"node {removed.id} was removed from the cluster" in status(informed)
        )

        for node in cluster.nodes:
            node.start()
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
        cluster.nodes.append(second.start())
        cluster.lapse("operator", "cluster", "add-node", 2, f"127.0.0.1:{second.peer_port}")
        agent = self.agent(cluster, "agent", [second], stores_state=True)
        agent.wait_for("NO_GRANT")
        eventually(
            "the agent has stored both members", lambda: (agent.state / "members").read_text().count("\nmember ") == 2
        )

    def forge(self, pki, node_id):
        """Signs a login of dev1 with the node's signer, and returns the name of its files."""
        name, signer = f"signed-by-{node_id}", pki.dir / f"login-signer-{node_id}"
        end = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(hours=1)
        extensions = [
            f"subjectAltName=URI:{spiffe_id('dev1')}",
            "basicConstraints=critical,CA:FALSE",
            "extendedKeyUsage=clientAuth",
            f"{LOGIN_END_OID}=ASN1:GENERALIZEDTIME:{end:%Y%m%d%H%M%SZ}",
        ]
        run(
            "openssl",
            "req",
            "-x509",
            "-config",
            "/dev/null",
            "-subj",
            "/O=test",
            "-newkey",
            "ed25519",
            "-nodes",
            "-keyout",
            pki.dir / f"{name}.key",
            "-out",
            pki.dir / f"{name}.pem",
            "-CA",
            f"{signer}.pem",
            "-CAkey",
            f"{signer}.key",
            *(word for each in extensions for word in ("-addext", each)),
        )
        with open(pki.dir / f"{name}.pem", "a") as chain:
            chain.write(signer.with_suffix(".pem").read_text())
        return name

    @unittest.skipUnless(postgres_programs(), "there is no PostgreSQL server: install postgresql")
    def test_removing_a_node_invalidates_its_signer_and_terminates_its_sessions(self):
        self.cluster = cluster = self.enterContext(Cluster())
        pki = cluster.pki
        removed, kept = cluster.followers()
        run(LAPSE, "pki", "login-authority", "--dir", pki.dir, "--domain", DOMAIN)
        with open(pki.dir / "ca.pem", "a") as ca_file:
            ca_file.write((pki.dir / "login-ca.pem").read_text())
        for node in removed, kept:
            run(LAPSE, "pki", "login-signer", node.id, "--dir", pki.dir)
        stolen, valid = self.forge(pki, removed.id), self.forge(pki, kept.id)
        self.server = self.enterContext(Postgres())
        self.server.sql(SCHEMA)
        proxy = Proxy(self, lease_ms=12000).start()
        self.addCleanup(proxy.stop, signal.SIGINT)
        agent = self.agent(cluster, "agent", cluster.nodes)
        cluster.request_active(actions=["read"])

        def session(person):
            eventually("the proxy admits it", lambda: proxy.psql("read", "select 1", person=person).returncode == 0)
            opened = Session.__new__(Session)
            opened.open("psql", "-XAtq", proxy.conninfo("read", person=person))
            return self.enterContext(opened)

        def is_connected(opened):
            return self.server.sql(f"select count(*) from pg_stat_activity where pid = {opened.pid}") == "1"

        certificates = {person: pki.files(person)[0].read_text() for person in (stolen, valid)}
        sessions = {person: session(person) for person in (stolen, valid)}
        agent.wait_for("ALLOWS", certificate=certificates[stolen])

        self.remove(cluster, removed)
        eventually("the forged session is terminated", lambda: not is_connected(sessions[stolen]))
        self.assertIn("SIGNER_REMOVED", proxy.psql("read", "select 1", person=stolen).stderr)
        agent.wait_for("SIGNER_REMOVED", certificate=certificates[stolen])
        agent.wait_for("ALLOWS", certificate=certificates[valid])
        self.assertEqual(sessions[valid].ask("select 1"), "1")
        kept.process.send_signal(signal.SIGHUP)
        eventually(
            "the node rejects it, too",
            lambda: f"signed by node {removed.id}, which is not a member"
            in cluster.lapse(stolen, "list", "--endpoints", kept.endpoint, "--timeout", "1s", code=None).stderr,
        )
