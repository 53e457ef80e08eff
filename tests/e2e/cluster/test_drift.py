"""Tests the findings about a cluster that serves, but whose installation is incomplete or differs between machines."""

import json
import os
import shutil
import signal
import unittest.mock

import pytest

from tests.support import aged_state
from tests.support.agent import Agent
from tests.support.harness import FAKETIME, LAPSE, Cluster, eventually, run

KINDS = "upgrade_pending", "backup_missing", "crl_behind", "ca_file_outdated", "webhooks_differ", "point_single_node"


class DriftingCluster(Cluster):
    """Each node has its own CA file and webhook file."""

    init = aged_state.init_at_previous_level

    def make(self):
        with unittest.mock.patch.dict(os.environ, LD_PRELOAD=FAKETIME, FAKETIME="-10d"):
            super().make()
        self.settings["tls-ca-file"] = lambda node: self.dir / f"ca{node.id}.pem"
        self.settings["webhooks-file"] = lambda node: self.dir / f"webhooks{node.id}.conf"
        for node in self.nodes:
            shutil.copy(self.pki.dir / "ca.pem", self.dir / f"ca{node.id}.pem")
            (self.dir / f"webhooks{node.id}.conf").touch(0o600)

    def expect_findings(self, *expected):
        """Waits until each node reports exactly these problems of KINDS, as (name, severity, culprit)."""

        def list_findings(node):
            findings = self.call("operator", "Cluster", "Status", node).findings
            return {(f.name, f.severity, f.culprit) for f in findings if f.name in KINDS and f.severity != "notice"}

        for node in self.nodes:
            eventually(f"node {node.id} reports {expected}", lambda: list_findings(node) == set(expected))


@pytest.fixture(scope="module")
def cluster():
    with DriftingCluster() as started:
        yield started


def test_each_drift_is_reported_until_it_is_repaired(cluster):
    first, second, third = cluster.nodes
    level = "upgrade_pending", "warning", ""
    cluster.expect_findings(level)
    assert "which lacks security fixes" in cluster.output("operator", "cluster", "status", "--voters", "3")

    older = (cluster.pki.dir / "ca.pem").read_text()
    run(LAPSE, "pki", "revoke", cluster.pki.dir / "dev2.pem", "--dir", cluster.pki.dir)
    for node in first, second:
        shutil.copy(cluster.pki.dir / "ca.pem", cluster.dir / f"ca{node.id}.pem")
        (cluster.dir / f"webhooks{node.id}.conf").write_text("[chat]\nurl = http://127.0.0.1:1/\nevents = LOCKED\n")
        node.process.send_signal(signal.SIGHUP)
    webhooks = "webhooks_differ", "warning", "node 3"
    cluster.expect_findings(level, webhooks)  # The distribution of the CA file may still be in progress.

    for node in cluster.nodes:
        assert node.kill(signal.SIGTERM) == 0
        aged_state.forget_backups(node, 2 * 86400)
    aged_state.age_kept_crls(first, 600)
    (cluster.dir / "ca2.pem").write_text(older)
    for node in cluster.nodes:
        cluster.renew("operator", node.launch())
    cluster.wait_ready()
    single = Agent(cluster, "single", [first], settings="discover-endpoints = no").start()
    complete = Agent(cluster, "complete", cluster.nodes).start()
    try:
        cluster.expect_findings(
            level,
            webhooks,
            ("backup_missing", "warning", ""),
            ("crl_behind", "critical", "node 3"),
            ("ca_file_outdated", "warning", "node 2"),
            ("point_single_node", "warning", "point single"),
        )
        cluster.output("dev2", "list", node=third)
        cluster.output("dev2", "list", "--timeout", "2s", node=second, code=2)

        single.stop()
        for node in second, third:
            shutil.copy(cluster.dir / "ca1.pem", cluster.dir / f"ca{node.id}.pem")
            shutil.copy(cluster.dir / "webhooks1.conf", cluster.dir / "webhooks3.conf")
            node.process.send_signal(signal.SIGHUP)
        cluster.output("operator", "cluster", "backup", cluster.dir / "lapse.backup")
        cluster.output("operator", "cluster", "upgrade")
        cluster.expect_findings()
    finally:
        single.stop()
        complete.stop()


@pytest.mark.parametrize("age, is_due", [("-8d", False), ("-9.5d", True)])
def test_a_command_warns_in_the_last_tenth_of_its_certificate(cluster, age, is_due):
    name = f"aged{is_due}".lower()
    issue = LAPSE, "pki", "issue", "user/dev1", "--dir", cluster.pki.dir, "--name", name, "--days", "10"
    run(*issue, env={**os.environ, "LD_PRELOAD": FAKETIME, "FAKETIME": age})
    done = cluster.lapse(name, "whoami", "--output", "json")
    assert json.loads(done.stdout)
    assert done.stderr.count(f"lapse: warning: the certificate {cluster.pki.dir}/{name}.pem expires in 1") == is_due
    assert is_due or done.stderr == ""
