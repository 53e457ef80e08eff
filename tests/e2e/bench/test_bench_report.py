"""Tests `lapse-bench report` on real nodes: that it injects every fault, detects wrong results, and sets its exit code.

The machine may be busy, so latencies have only lower bounds, and leases are long unless a test lets them expire."""

import html
import json
import math
import os
import pathlib
import re
import shutil
import signal
import subprocess
import tempfile
import unittest
import xml.etree.ElementTree

import pytest

from tests.support.harness import BUILD, BULK_REQUESTERS, ROOT, Cluster, eventually, run

pytestmark = [pytest.mark.no_sanitizer, pytest.mark.slow]

BENCH = BUILD / "bench/lapse-bench"
ERROR, FAIL = 1, 8
SMALL = "--brief", "--points", "3", "--lease", "12s"
TARGETS = "--target-p50", "61s", "--target-p99", "62s", "--target-kill", "63s", "--target-freeze", "64s"
FARTHEST_MS, SYNC_DELAY_MS = 80, 200
ROUNDING_MS = 0.1
# Without capabilities, root has no privilege that the benchmark could use.
UNPRIVILEGED = ["setpriv", "--bounding-set=-all", "--inh-caps=-all"] if os.geteuid() == 0 else []


class ReportTest(unittest.TestCase):
    def setUp(self):
        self.dir = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="lapse-bench-test-")))

    def start(self, *args):
        process = subprocess.Popen(
            [*UNPRIVILEGED, BENCH, "report", *map(str, args)],
            cwd=self.dir,
            env={**os.environ, "TMPDIR": str(self.dir)},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        self.addCleanup(lambda: process.poll() is None and process.kill())
        return process

    def wait_for_output(self, process, text):
        while text not in (line := process.stderr.readline()):
            self.assertNotEqual(line, "", f"the benchmark exited before it printed {text!r}")

    def finish(self, process, code):
        """Returns the rows of the result, after checking the exit code, the page and the summary."""
        out, err = process.communicate()
        self.assertEqual(process.returncode, code, out + err)
        self.assertEqual(sorted(os.listdir(self.dir)), ["lapse-bench-report.html", "lapse-bench-report.json"])
        self.result = json.loads((self.dir / "lapse-bench-report.json").read_text())
        self.page = (self.dir / "lapse-bench-report.html").read_text()
        verdict = {0: "pass", ERROR: "error", FAIL: "fail"}[code]
        self.assertEqual(self.result["verdict"]["result"], verdict)
        self.assertTrue(out.startswith(f"Verdict: {verdict}."), out)
        self.assertNotRegex(self.page, r"<script|<link|src=|href=|url\(|\b(nan|inf)\b")
        *plots, self.timeline = map(xml.etree.ElementTree.fromstring, re.findall(r"<svg.*?</svg>", self.page, re.S))
        self.assertEqual(len(plots), 0 if "--endpoints" in process.args else 1)
        for sentence in self.result["verdict"]["summary"]:
            self.assertIn(html.escape(sentence), self.page.partition("<svg")[0])
        self.assertNotIn("<table", self.page.partition("<details>")[0])
        return self.result["rows"]

    def check_verified(self, row):
        self.assertGreater(row["enforced"]["n"], 0)
        self.assertGreater(row["checks"], 3 * row["revocations"])
        for name in "incomplete", "false_successes", "wrong_denials", "wrong_terminations", "omitted_sessions":
            self.assertEqual(row[name], 0, name)

    def check_slowest(self, row):
        """Derives the slowest revocations of a row with one round from its timeline."""
        (timeline,) = row["timeline"]
        self.assertEqual(len(timeline["latencies"]), row["revocations"])
        calls = [(timeline["start"] + i * 1000 / row["rate"], ms) for i, ms in enumerate(timeline["latencies"])]
        for name, start, end in ("slowest", 0, timeline["repair"]), ("repair", timeline["repair"], math.inf):
            # The timeline is rounded, so a revocation at the edge of a period may belong to either side.
            low, high = (
                max((ms for due, ms in calls if due + ms >= start + edge and due < end - edge), default=0)
                for edge in (ROUNDING_MS, -ROUNDING_MS)
            )
            slowest = row[name]["enforced"] or {"median": 0}
            self.assertTrue(low - ROUNDING_MS <= slowest["median"] <= high + ROUNDING_MS, (name, low, slowest, high))

    def test_the_production_profile_injects_every_fault_without_privileges(self):
        rows = {row["fault"]: row for row in self.finish(self.start(*SMALL, *TARGETS, "--profiles", "production"), 0)}
        faults = re.search(r"--faults LIST.*?\bnone\b(.*?slow-disk)", run(BENCH, "--help").stdout, re.S)[1]
        self.assertEqual(list(rows), ["none", *re.findall(r"\w+-\w+", faults)])
        for fault, row in rows.items():
            with self.subTest(fault):
                self.check_verified(row)
                self.assertGreaterEqual(row["enforced"]["p50"], FARTHEST_MS)
                self.assertGreaterEqual(row["last"]["p50"], FARTHEST_MS / 2)
                self.assertEqual([name for name in ("entries", "syncs", "cpu") if row["cost"][name] <= 0], [])
                self.assertLessEqual(row["disk_pause"], row["enforced"]["max"])
                self.assertGreater(row["disk_probe"]["n"], 0)
                if fault != "none":
                    self.check_slowest(row)
                if fault not in ("none", "rolling-restart"):
                    self.assertGreaterEqual(row["points_at_failed_node"], 1)
        self.assertEqual(rows["none"]["enforced"]["n"], rows["none"]["revocations"])
        self.assertGreaterEqual(rows["none"]["cost"]["calls"], 1)
        self.assertLess(rows["leader-killed"]["enforced"]["n"], rows["leader-killed"]["revocations"])
        self.assertGreaterEqual(rows["slow-disk"]["enforced"]["max"], 2 * SYNC_DELAY_MS)
        self.assertGreaterEqual(rows["slow-disk"]["floor"], FARTHEST_MS + 2 * SYNC_DELAY_MS)
        for fault, statistic, ms in [
            ("none", "p50", 61_000),
            ("none", "p99", 62_000),
            ("leader-killed", "median", 63_000),
            ("leader-frozen", "median", 64_000),
            ("path-cut", "median", 64_000),
        ]:
            self.assertAlmostEqual(rows[fault]["targets"][statistic], rows[fault]["floor"] + ms, delta=0.1)
        self.assertEqual(len(self.timeline.findall("{*}path")), len(rows))
        self.assertEqual(len(self.timeline.findall("{*}rect[@opacity]")), len(rows) - 1, "each fault is marked")
        schema = (ROOT / "docs/reference/benchmark.md").read_text()
        members = {*self.result, *(name for row in rows.values() for name in row)}
        self.assertEqual([name for name in members if f"`{name}`" not in schema], [])

    def test_the_idle_profile_and_the_capacity_curve_have_no_latency_target(self):
        rows = self.finish(self.start(*SMALL, "--profiles", "idle,capacity", "--faults", "none"), 0)
        self.assertEqual([(row["profile"], row["rate"]) for row in rows[:2]], [("idle", 20), ("capacity", 100)])
        for row in rows:
            self.check_verified(row)
            self.assertNotIn("targets", row)
            self.assertIn("backlog_growth", row)

    def test_the_agents_profile_revokes_through_agent_processes_while_the_leader_fails(self):
        rows = self.finish(self.start(*SMALL, "--profiles", "agents", "--faults", "none,leader-killed"), 0)
        for row in rows:
            self.check_verified(row)
            self.assertGreater(row["last"]["n"], 0)
        self.assertGreaterEqual(rows[1]["points_at_failed_node"], 1)
        self.assertIn("No latency target applied", self.page)

    @pytest.mark.long
    def test_the_agents_profile_counts_the_harm_of_a_stopped_agent(self):
        process = self.start(*SMALL, "--profiles", "agents", "--faults", "none,follower-pauses", "--rounds", "100")
        self.wait_for_output(process, "No fault")
        children = pathlib.Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split()
        agents = [int(pid) for pid in children if os.readlink(f"/proc/{pid}/exe").endswith("/lapse-agent")]
        self.assertEqual(len(agents), 9)
        os.kill(agents[0], signal.SIGTERM)
        _, row = self.finish(process, ERROR)
        self.assertIn("exited", row["error"])
        self.assertGreaterEqual(row["wrong_terminations"], 10, "every bystander loses its session at that agent")

    def test_a_missing_agent_is_rejected_before_the_measurement(self):
        process = self.start("--client", "/bin/false")
        self.assertIn("install the package lapse-agent", process.communicate()[1])
        self.assertEqual((process.returncode, os.listdir(self.dir)), (ERROR, []))

    def test_data_in_memory_causes_a_warning(self):
        env = {**os.environ, "TMPDIR": "/dev/shm"}
        self.assertIn("is on a tmpfs", run(BENCH, "memory", "--program", "/bin/false", env=env, check=False).stderr)
        env["TMPDIR"] = "/proc"
        self.assertNotIn("warning", run(BENCH, "memory", env=env, check=False).stderr)

    def test_a_session_that_outlives_enforced_fails_the_row(self):
        library = BUILD / "tests/e2e/libfaulty-guard.so"
        flags = "--profiles", "idle", "--faults", "none", "--library", library
        (row,) = self.finish(self.start(*SMALL, *flags), FAIL)
        self.assertEqual((row["false_successes"], row["incomplete"]), (row["revocations"], 0))

    def test_an_interrupted_report_does_not_pass(self):
        process = self.start(*SMALL, "--profiles", "idle", "--rounds", "100")
        self.wait_for_output(process, "No fault")
        process.send_signal(signal.SIGINT)
        self.assertEqual(self.finish(process, ERROR)[0]["result"], "pass")

    def test_an_unwritable_page_is_rejected_before_the_measurement(self):
        process = self.start("--html", "/nowhere/page.html")
        self.assertIn("/nowhere/page.html", process.communicate()[1])
        self.assertEqual(process.returncode, ERROR)

    def start_on(self, cluster, *flags):
        endpoints = ",".join(node.endpoint for node in cluster.nodes)
        process = self.start("--endpoints", endpoints, "--credentials", cluster.pki.dir, "--points", "3", *flags)
        self.wait_for_output(process, "from now on")
        return process

    def wait_for_revocations(self, cluster):
        revoked = {"states": ["REVOKED"]}
        eventually("the workload runs", lambda: cluster.grants("operator", "List", filter=revoked).grants)

    def test_a_running_cluster_loses_its_leader_without_harm(self):
        with Cluster(settings=BULK_REQUESTERS) as cluster:
            leader = cluster.leader()
            process = self.start_on(
                cluster, "--rate", "20", "--duration", "3s", "--lease", "12s", "--target-p99", "62s"
            )
            leader.kill()
            row = self.finish(process, 0)[0]
            self.assertEqual(row["targets"], {"p99": 62_000})
            self.assertLessEqual({"election", f"node {leader.id} unreachable"}, set(row["reported"]))
            self.check_verified(row)
            self.assertEqual(row["enforced"]["n"], 60)
            self.assertEqual(cluster.output("operator", "exposures", "--output", "id"), "")

    def test_an_outage_counts_wrong_denials_and_delays_every_revocation_that_was_due(self):
        with Cluster(settings=BULK_REQUESTERS) as cluster:
            process = self.start_on(cluster, "--rate", "20", "--duration", "6s", "--lease", "1s")
            for node in cluster.nodes:
                node.pause()
            # The outage is the fault, and not a wait for a condition: it must be longer than the lease.
            with self.assertRaises(subprocess.TimeoutExpired):
                process.wait(2.5)
            for node in cluster.nodes:
                node.resume()
            row, *incidents = self.finish(process, FAIL)
            self.assertGreater(row["wrong_denials"], 0)
            self.assertGreaterEqual(row["wrong_terminations"], 3 * 10, "every bystander loses its sessions")
            self.assertEqual(row["revocations"], 120)
            self.assertGreaterEqual(max(incident["enforced"]["max"] for incident in incidents), 2000)
            self.assertIn("The slowest incident started at", self.page)

    def test_an_incident_is_labelled_with_the_node_that_the_cluster_reports(self):
        with Cluster(settings=BULK_REQUESTERS) as cluster:
            victim, bystander, _ = cluster.nodes
            process = self.start_on(cluster, "--rate", "20", "--duration", "10s", "--lease", "12s")
            self.wait_for_revocations(cluster)
            bystander.pause()
            victim.kill()
            with self.assertRaises(subprocess.TimeoutExpired):  # No revocation can complete during this time.
                process.wait(3)
            bystander.resume()
            row, *incidents = self.finish(process, 0)
            labels = [incident["label"] for incident in incidents]
            self.assertTrue([label for label in labels if f"node {victim.id} unreachable" in label], labels)
            self.assertLessEqual(set(labels), {text.text for text in self.timeline.findall("{*}text")})
            self.assertEqual(len(self.timeline.findall("{*}rect[@opacity]")), len(incidents))
            schema = (ROOT / "docs/reference/benchmark.md").read_text()
            self.assertEqual([name for name in {*row, *incidents[0]} if f"`{name}`" not in schema], [])

    def test_a_pause_of_the_benchmark_is_no_node_failure_and_a_missed_target_fails(self):
        with Cluster(settings=BULK_REQUESTERS) as cluster:
            process = self.start_on(
                cluster, "--rate", "20", "--duration", "8s", "--lease", "12s", "--target-p99", "1ms"
            )
            self.wait_for_revocations(cluster)
            process.send_signal(signal.SIGSTOP)
            with self.assertRaises(subprocess.TimeoutExpired):
                process.wait(2)
            process.send_signal(signal.SIGCONT)
            row, *incidents = self.finish(process, FAIL)
            self.assertRegex(row["reasons"][0], "^p99 is .* above the target")
            self.assertIn("the benchmark itself was delayed", " ".join(each["label"] for each in incidents))
            self.assertNotRegex(self.page, "unreachable|killed|node failure")

    if shutil.which("etcd"):  # etcd is optional, so the test does not count as skipped without it.

        def test_a_watcher_at_a_frozen_peer_is_marked_as_limited_by_its_timeout(self):
            (row,) = self.finish(
                self.start("--brief", "--system", "etcd", "--tuning", "default", "--faults", "leader-frozen"), 0
            )
            self.assertEqual(row["incomplete"], 0)
            self.assertEqual((row["first"]["client_timeout"], row["last"]["client_timeout"]), (False, True))
            self.assertIn("needless_elections", row)
            self.assertIn("†", self.page)
            self.assertGreater(row["cost"]["syncs"], 0)

        def test_the_traffic_between_the_nodes_of_a_peer_passes_through_the_relay(self):
            (row,) = self.finish(self.start("--brief", "--system", "etcd", "--tuning", "tuned", "--faults", "none"), 0)
            self.assertGreater(row["cpu"]["relay"], 0)

    def test_the_published_results_match_the_stored_result(self):
        run(ROOT / "scripts/bench-publish", "--check")

    def publish(self, change):
        """Publishes a changed copy of the stored result in a copy of the documents. Returns the finished process."""
        for name in "README.md", "scripts/bench-publish", "docs/reference/performance.md":
            (self.dir / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, self.dir / name)
        (self.dir / "docs/images").mkdir()
        result = json.loads((ROOT / "docs/reference/performance.json").read_text())
        change(result, {(row["profile"], row["fault"]): row for row in result["rows"]})
        (self.dir / "new.json").write_text(json.dumps(result))
        agents = [row | {"profile": "agents"} for row in result["rows"] if row["profile"] == "idle"]
        (self.dir / "docs/reference/performance-agents.json").write_text(json.dumps(result | {"rows": agents}))
        env = {**os.environ, "LAPSE_BUILD": str(BUILD)}
        return run(self.dir / "scripts/bench-publish", self.dir / "new.json", env=env, check=False)

    def test_a_new_result_replaces_the_figures_of_the_readme(self):
        def change(_, rows):
            rows["idle", "none"]["enforced"] |= {"p50": 7.7, "max": 33}
            rows["idle", "follower-partitioned"]["enforced"]["max"] = 2200
            rows["idle", "follower-partitioned"]["disk_pause"] = 2000
            rows["idle", "leader-killed"]["enforced"] |= {"p50": 8.8, "p99": 44, "max": 1100}
            rows["idle", "follower-killed"]["result"] = "fail"
            row = rows["production", "leader-killed"]
            row["enforced"] |= {"p50": 102, "p99": 150, "max": 1300}
            row["slowest"]["enforced"]["median"], row["repair"]["enforced"]["median"] = 1200, 99
            row |= {"targets": {"median": 170}, "result": "fail", "reasons": ["7 wrong denials"], "disturbed": True}

        self.assertEqual(self.publish(change).returncode, 0)
        self.assertRegex(
            " ".join((self.dir / "README.md").read_text().split()),
            "the slowest revocation was enforced in 2,200 ms, against 33 ms without a fault.*"
            + re.escape("| No fault | 7.7 | 33 | | Leader killed | 8.8 | 1,100 |")
            + '.*The row "Follower partitioned" includes a disk pause of 2,000 ms.*Lapse missed a target',
        )
        page = (self.dir / "docs/reference/performance.md").read_text()
        self.assertIn("| Leader killed | 8.8 / 44 / 1,100 | 102 / 150 / 1,300 |", page.partition("\n## ")[0])
        self.assertIn("| Leader killed | 1,200 | 170 | 99 | fail; disturbed |", page)
        self.assertIn('"Leader killed": 7 wrong denials', " ".join(page.split()))

    def test_the_comparison_uses_the_same_statistics_for_every_system(self):
        def change(result, _):
            for row in result["rows"]:
                is_etcd, is_frozen = row["system"] == "etcd", row["fault"] == "leader-frozen"
                first_ms = (20 if row["tuning"] == "tuned" else 40) if is_etcd else 30
                row |= {"version": "9.9", "incomplete": 5 if is_frozen and first_ms == 40 else 0}
                for stage, ms in ("first", first_ms), ("last", first_ms + 1):
                    row[stage] |= {"p50": ms, "client_timeout": False}
                    if row["fault"] != "none":
                        row["slowest"][stage]["median"] = ms + (200 if is_frozen else 100)
                        row["slowest"][stage]["client_timeout"] = is_etcd and is_frozen and stage == "last"

        self.assertEqual(self.publish(change).returncode, 0)
        for name in "README.md", "docs/reference/performance.md":
            self.assertIn(
                "| Lapse 9.9 | 30 / 31 | 130 / 131 | 230 / 231 |\n"
                "| etcd 9.9, default | 40 / 41 | 140 / 141 | 240 / 241† (5 incomplete) |\n"
                "| etcd 9.9, tuned | 20 / 21 | 120 / 121 | 220 / 221† |\n",
                (self.dir / name).read_text(),
            )

    def test_an_incomplete_run_is_not_published(self):
        done = self.publish(lambda result, _: result["errors"].append("interrupted"))
        self.assertIn("incomplete run: interrupted", done.stderr)
        self.assertFalse((self.dir / "docs/reference/performance.json").exists())

    def test_a_result_without_rows_on_loopback_is_not_published(self):
        def change(result, _):
            result["rows"] = [row for row in result["rows"] if row["profile"] != "idle"]

        self.assertIn("the result has no row with profile agents", self.publish(change).stderr)
        self.assertFalse((self.dir / "docs/reference/performance.json").exists())

    def test_the_plots_separate_simulated_distance_from_loopback(self):
        for flag, distant in ("--svg", "Lapse, production"), ("--timeline", "Time above the floor"):
            run(BENCH, "render", "--from", ROOT / "docs/reference/performance.json", flag, self.dir / "plot")
            loopback, _, rest = (self.dir / "plot").read_text().partition("With a simulated distance")
            self.assertIn("etcd", loopback)
            self.assertNotIn(distant, loopback)
            self.assertIn(distant, rest)
            self.assertNotRegex(rest, "etcd|Lapse, idle")

    def test_the_manual_lists_every_scenario_and_flag(self):
        output = run(BENCH, "--help").stdout
        manual = (ROOT / "docs/man/lapse-bench.1").read_text()
        scenarios = re.findall(r"^  (\w+)  ", output.partition("Flags of scenarios")[0], re.M)
        # The help mentions this flag only as an example for --node-flag.
        flags = set(re.findall(r"--([a-z][a-z0-9-]*)", output)) - {"log-level"}
        self.assertIn("revocation", scenarios)
        self.assertIn("subscribers", flags)
        self.assertEqual([name for name in scenarios if f".It Cm {name}\n" not in manual], [])
        self.assertEqual([flag for flag in sorted(flags) if not re.search(rf"(Fl |, )-{flag}\b", manual)], [])
