"""Tests a node that has too few file descriptors for its clients, and one that cannot create threads."""

import contextlib
import os
import resource
import signal
import socket
import unittest

import pytest

from tests.fault.hostile import Raw
from tests.support.harness import BUILD, eventually, free_ports
from tests.support.login_cluster import Issuer, LoginCluster, Person
from tests.support.webhook_receiver import Receiver

pytestmark = pytest.mark.no_sanitizer

DESCRIPTORS = 512


class Exhaustion(unittest.TestCase):
    def assert_revocation_works(self, cluster):
        grants = [cluster.request_active(resource=name) for name in ("db/revoked", "db/bystander")]
        cluster.lapse("operator", "revoke", grants[0].id, "--reason", "incident")
        checks = [
            cluster.grants("proxy1", "Check", subject=grant.subject, resource=grant.resource, action="read")
            for grant in grants
        ]
        self.assertEqual([check.allowed for check in checks], [False, True])

    def test_G8_connections_to_all_ports_leave_descriptors_for_the_files(self):
        limits = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (limits[1], limits[1]))
        self.addCleanup(resource.setrlimit, resource.RLIMIT_NOFILE, limits)
        cluster = LoginCluster(
            places=[("127.0.0.1", ["prlimit", f"--nofile={DESCRIPTORS}"])],
            settings={"listen-scim": f"127.0.0.1:{free_ports(1)[0]}"},
        )
        with cluster:
            (node,) = cluster.nodes
            node.process.send_signal(signal.SIGHUP)
            eventually("a reload keeps the reduced limits", lambda: node.log().count("fewer file descriptors") == 2)
            for _ in range(60):
                with contextlib.suppress(OSError):
                    self.addCleanup(Raw(cluster, "dev2").close)
            ports = [int(flag.rpartition(":")[2]) for flag in node.flags() if flag.startswith("--listen-")]
            self.assertEqual(len(ports), 5)
            for port in ports:
                for _ in range(150):
                    self.enterContext(socket.create_connection((node.host, port)))
                    self.assertLess(len(os.listdir(f"/proc/{node.process.pid}/fd")), DESCRIPTORS - 64)
            cluster.lapse("operator", "cluster", "backup", cluster.dir / "backup")
            self.assert_revocation_works(cluster)
            self.assertNotIn("open files", node.log())

    def test_a_node_serves_without_new_threads_and_recovers(self):
        issuer, receiver = self.enterContext(Issuer()), self.enterContext(contextlib.closing(Receiver()))
        issuer.people["dev1"], issuer.person = {"preferred_username": "dev1", "groups": []}, "dev1"
        cluster = LoginCluster()
        (node,), switch = cluster.nodes, cluster.dir / "no-threads"
        node.place = ["env", f"LD_PRELOAD={BUILD}/tests/fault/libno-threads.so", f"NO_THREADS={switch}"]
        cluster.settings["webhooks-file"] = cluster.dir / "webhooks.conf"
        cluster.settings["webhooks-file"].write_text(f"[chat]\nurl = {receiver.url}/chat\nevents = REVOKED\n")
        with cluster:
            cluster.apply_issuer(issuer)
            node.kill(signal.SIGTERM)  # After a restart, the issuer has no thread yet.
            node.start()
            dev1 = Person(cluster, "dev1")

            switch.touch()
            self.assert_revocation_works(cluster)
            eventually("the webhook fails", lambda: node.is_ready() and "cannot start a thread" in node.log())
            cluster.lapse("operator", "cluster", "backup", cluster.dir / "backup")
            eventually("the backup's time is saved", (node.dir / "backup").exists)
            self.assertIn("too many", dev1.log_in("--timeout", "2s", code=None))
            self.assertEqual(receiver.events(), [])

            switch.unlink()
            dev1.log_in()
            eventually("the webhook is delivered", receiver.events)
            switch.touch()
            self.assertEqual(node.kill(signal.SIGTERM), 0)
