"""Tests that `lapse cluster check` passes a healthy cluster and detects each injected fault."""

import contextlib
import json
import re
import shutil
import signal
import unittest

import pytest

from tests.support.agent import Agent
from tests.support.harness import BUILD, FAKETIME, LAPSE, LAPSED, Cluster, eventually, free_ports, run
from tests.support.login_cluster import Issuer, LoginCluster


class Check(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cluster = cls.enterClassContext(LoginCluster(nodes=3))
        cls.plan = cluster.dir / "plan"
        for node, port in zip(cluster.nodes, cluster.login_ports):
            (cls.plan / f"node{node.id}").mkdir(parents=True)
            (cls.plan / f"node{node.id}/lapsed.conf").write_text(
                f"[node]\nid = {node.id}\n[listen]\nlogin = 0.0.0.0:{port}\n"
            )
        cls.scrape(cls.plan / "prometheus.yml", [f"127.0.0.1:{node.http_port}" for node in cluster.nodes])
        cls.issuer = cls.enterClassContext(Issuer())
        cls.new = cls.check(cls.plan, "--strict")
        cluster.apply_issuer(cls.issuer)
        cluster.lapse("operator", "cluster", "backup", cluster.dir / "kept.backup")

    @staticmethod
    def scrape(file, targets):
        file.write_text(
            json.dumps(
                {
                    "scrape_configs": [
                        {"job_name": "lapse-nodes", "static_configs": [{"targets": targets}]},
                        {"job_name": "other", "static_configs": [{"targets": ["127.0.0.1:1"]}]},
                    ]
                }
            )
        )
        return file

    @classmethod
    def check(cls, *args, user="operator", lapsed=LAPSED.parent, clock=()):
        """Returns the exit code, and the findings as "RESULT CHECK TARGET: FOUND -- REMEDY"."""
        environment = cls.cluster.environment(user)
        environment["PATH"] = f"{lapsed}:{environment['PATH']}"
        done = run(*clock, LAPSE, "cluster", "check", "--output", "json", *args, check=False, env=environment)
        findings = [json.loads(line) for line in done.stdout.splitlines()]
        assert findings and all(("remedy" in each) == (each["result"] != "ok") for each in findings), done
        return done.returncode, "\n".join(
            f"{f['result']} {f['check']} {f['target']}: {f['found']} -- {f.get('remedy', '')}" for f in findings
        )

    def finds(self, checked, code, *patterns):
        for pattern in patterns:
            self.assertRegex(checked[1], f"(?m)^{pattern}")
        self.assertEqual(checked[0], code, checked[1])

    def wait_for_findings(self, code, patterns, *args):
        """Retries the check with a short --timeout, which a healthy node may exceed on a busy machine."""

        def attempt():
            with contextlib.suppress(AssertionError):
                self.finds(self.check("--timeout", "1s", *args), code, *patterns)
                return True

        eventually(f"the check reports {patterns}", attempt)

    def wait_until_healthy(self):
        self.cluster.wait_ready()
        eventually(
            "all nodes are connected",
            lambda: all(
                member.link != "unreachable"
                for node in self.cluster.nodes
                for member in self.cluster.status(node).nodes
            ),
        )

    def test_a_healthy_cluster_passes(self):
        checked = self.check(self.plan)
        self.finds(
            checked,
            0,
            "ok voters : 3 of 3 are available; failures tolerated: 1",
            "ok issuer corp",
            "ok backup : took a backup .* restored it into memory",
            "ok backup : the newest stored backup",
            "ok certificate CA",
            "ok version",
        )
        for check in "node", "peers", "clock", "login", "metrics", "certificate node":
            self.assertEqual(checked[1].count(f"ok {check} "), 3, checked[1])
        table = self.cluster.output("operator", "cluster", "check")
        self.assertRegex(
            table,
            r"ok +voters +3 of 3 are available(?s:.*) 0 failed.\nNot checked: login ports.*\nNot checked: "
            r"scrape targets",
        )

    def test_a_new_cluster_lacks_an_issuer_and_a_backup_and_the_trial_does_not_count(self):
        self.finds(
            self.new,
            1,
            "warning login .*no issuer",
            "ok backup : took a backup",
            "warning backup : the nodes have no record",
            "warning backup audit log: no audit backup",
            "warning restore : the cluster has no recovery key",
        )
        self.assertNotRegex(self.new[1], "(?m)^failed")

    def test_a_missing_recovery_key_alone_does_not_fail_a_strict_check(self):
        policy = self.cluster.dir / "starter.yaml"
        policy.write_text(run(LAPSE, "policy", "example", "--starter").stdout)
        self.cluster.lapse("operator", "policy", "apply", policy)
        self.cluster.lapse("operator", "audit", "backup", self.cluster.dir / "audit-backup")
        self.cluster.lapse("operator", "audit", "backup", self.cluster.dir / "audit-backup", "--confirm")
        eventually("the strict check passes", lambda: self.check("--strict")[0] == 0)
        self.finds(self.check(), 0, "warning restore : the cluster has no recovery key")

    def test_wrong_ports_and_a_broken_provider_are_reported(self):
        one, closed = self.cluster.nodes[0], f"127.0.0.1:{free_ports(1)[0]}"
        other = self.issuer.url.removeprefix("http://")
        self.issuer.status = 500
        self.addCleanup(setattr, self.issuer, "status", None)
        self.finds(
            self.check(
                "--login",
                f"{closed},{one.endpoint}",
                "--scrape",
                self.scrape(self.cluster.dir / "wrong.yml", [closed, other]),
            ),
            1,
            f"failed login {closed}: the port is closed",
            f"failed login {one.endpoint}: .* -- The port's certificate",
            "failed issuer corp: at node 3",
            f"warning metrics {closed}: cannot be scraped",
            f"failed metrics {other}: .* not with the metrics of a node",
            "warning metrics .*2 static targets for 3 nodes",
        )

    def test_a_backup_that_cannot_be_restored_and_an_omitted_voter_are_reported(self):
        fake = self.cluster.dir / "bin/lapsed"
        fake.parent.mkdir()
        fake.write_text(f'#!/bin/sh\nhead -c -1 "$2" >{fake}.short\nexec {LAPSED} inspect {fake}.short\n')
        fake.chmod(0o755)
        self.finds(
            self.check("--endpoints", ",".join(node.endpoint for node in self.cluster.nodes[:2]), lapsed=fake.parent),
            1,
            "failed backup .*cannot be read back",
            "failed voters node 3: .*none of your endpoints",
            "warning voters : 2 of 3",
        )

    def test_the_plan_of_another_cluster_is_reported(self):
        other = self.cluster.dir / "other[1]"
        run(
            LAPSE,
            "cluster",
            "plan",
            "--out",
            other,
            "--name",
            "test",
            "--domain",
            "example.org",
            *(f"127.0.0.{n}" for n in range(2, 6)),
        )
        self.finds(
            self.check(other, "--scrape", self.plan / "prometheus.yml"),
            1,
            "failed plan .*has no node on a host of this plan",
            "failed login node 4: not checked",
        )
        run(LAPSE, "cluster", "plan", "--out", other, "--add", "127.0.0.1")
        self.assertNotIn("failed plan", self.check(other, "--scrape", self.plan / "prometheus.yml")[1])

    def test_wrong_usage_is_explained(self):
        self.finds(
            self.check("--scrape", self.plan / "none.yml", user="dev1"),
            1,
            "failed backup .* -- Run this command as an operator",
            "failed metrics .*none.yml",
        )
        self.assertIn(
            "has no prometheus.yml", self.cluster.output("operator", "cluster", "check", self.cluster.dir, code=64)
        )
        self.finds(
            self.check("--endpoints", f"127.0.0.1:{free_ports(1)[0]}", "--timeout", "100ms"),
            4,
            "failed node .* -- The port is closed",
        )

    @unittest.skipUnless(FAKETIME, "faketime is not installed")
    def test_a_clock_that_is_wrong_is_reported(self):
        self.finds(
            self.check(clock=["env", f"LD_PRELOAD={FAKETIME}", "FAKETIME=+2h", "FAKETIME_DONT_FAKE_MONOTONIC=1"]),
            0,
            r"warning clock node 2: is (1h59m|2h\S*) behind this machine's",
        )

    def test_a_login_signer_that_expires_soon_is_reported(self):
        cluster, node = self.cluster, self.cluster.nodes[1]

        def renew(days):
            for suffix in "pem", "key":
                cluster.signer(node, suffix).unlink()
            run(LAPSE, "pki", "login-signer", node.id, "--dir", cluster.pki.dir, "--days", days)
            node.process.send_signal(signal.SIGHUP)
            eventually(
                "the node has loaded the certificate",
                lambda: days - 1 < node.metric("lapse_certificate_remaining_seconds") / 86400 <= days,
            )

        self.addCleanup(renew, 300)
        for days, code, result in (20, 0, "warning"), (2, 1, "failed"):
            renew(days)
            self.finds(self.check(), code, f"{result} certificate node 2", "ok certificate node 1")
            eventually(
                "the verdict of another node names the certificate",
                lambda: re.match(
                    f"degraded: .*a certificate of node 2 expires in {days - 1}d",
                    cluster.status(cluster.nodes[0]).verdict,
                ),
            )

    @unittest.skipUnless(FAKETIME, "faketime is not installed")
    def test_points_and_roles_that_expire_soon_are_reported(self):
        cluster = self.cluster

        def issue(age_days, days):
            for path in cluster.pki.files("proxy1")[:2]:
                path.unlink()
            clock = "env", f"LD_PRELOAD={FAKETIME}", f"FAKETIME=-{age_days}d"
            run(*clock, LAPSE, "pki", "issue", "workload/proxy1", "--dir", cluster.pki.dir, "--days", days)

        issue(345, 365)
        for node in cluster.nodes[1:]:
            agent = Agent(cluster, f"web{node.id}", [node], settings="discover-endpoints = no").start()
            self.addCleanup(agent.stop)
            agent.wait_for("NO_GRANT")
        for member, duration in ("user:brief", "7d"), ("user:lasting", "90d"):
            cluster.lapse("operator", "cluster", "roles", "set", member, "auditor", "--duration", duration)
        connected = "ok point : 2 of 2 enforcement points are connected"
        self.wait_for_findings(
            0,
            [
                *(f"warning certificate point web{id}: the certificate of point web{id} expires" for id in (2, 3)),
                connected,
                "ok role user:brief: the assignment of auditor expires",
            ],
        )
        self.assertNotIn("user:lasting", self.check()[1])
        issue(0, 1)  # A short-lived certificate that was just renewed is no problem.
        eventually("the warnings are cleared", lambda: "certificate point" not in self.check()[1])
        self.wait_for_findings(0, [connected])

    def test_nodes_that_are_down_or_hang_are_reported(self):
        one, two, three = self.cluster.nodes
        self.addCleanup(self.wait_until_healthy)
        three.kill()
        self.addCleanup(three.launch)
        self.wait_for_findings(
            1,
            [
                f"failed node {three.endpoint}: .* -- The port is closed",
                "failed peers node 1: cannot reach node 3 .*closed from here",
                "warning voters : 2 of 3 are available: if one of these nodes fails",
                f"failed login .*directs users to {three.endpoint}",
            ],
            self.plan,
        )
        two.pause()
        self.addCleanup(two.resume)
        self.wait_for_findings(
            1,
            [
                f"failed node {one.endpoint}: .*cannot perform a quorum read",
                f"failed node {two.endpoint}: .* -- The port is open",
                "failed voters : 0 of 3",
            ],
            "--endpoints",
            f"{one.endpoint},{two.endpoint}",
        )

    @pytest.mark.long  # This case starts a second cluster, which is slow.
    @unittest.skipUnless(FAKETIME, "faketime is not installed")
    def test_another_cluster_an_old_backup_a_full_disk_and_an_unfinished_upgrade_are_reported(self):
        other = Cluster(nodes=1, name="other")
        other.issued = lambda: self.cluster.pki
        with other:
            node = other.nodes[0]
            other.call("operator", "Cluster", "ConfirmBackup", time_ms=other.status(node).time_ms - 26 * 3600 * 1000)
            node.kill(signal.SIGTERM)
            node.program = BUILD / "tests/next/lapsed-next"
            other.settings["raft-disk-reserve-bytes"] = "64GiB"
            node.launch()
            other.wait_ready()
            self.finds(
                self.check("--endpoints", f"{node.endpoint},{self.cluster.nodes[0].endpoint}"),
                1,
                "failed node .*belongs to cluster test",
                "warning voters : 1 of 1",
                "warning backup .* is too old",
                "warning version .* -- .*lapse cluster upgrade",
                *["failed disk node 1: the disk of node 1 is nearly full"]
                * (shutil.disk_usage(node.dir).free < 64 << 30),
            )
