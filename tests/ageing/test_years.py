"""Runs a planned installation through 800 days, in jumps of 20 days.

After each jump, the backup jobs run, users and enforcement points come and go, and an operator does only what an alert
or `lapse cluster check` advises. A bystander's access is checked all the time, except from a jump until the agent has
its next lease.

No other program may write much data to the file system of TMPDIR during the test. The nodes would attribute that growth
to the accelerated time, and report the finding disk_filling."""

import collections
import concurrent.futures
import http.client
import json
import shutil
import signal
import socket
import subprocess
import threading
import time
import urllib.request

import pytest

from tests.ageing import alerts
from tests.ageing.clock import DAY, HOUR, Clock
from tests.support.harness import LAPSE, LAPSED, WAIT_TIMEOUT_S, eventually, run
from tests.support.planned_machines import NODES, STEPS, PlannedCase

pytestmark = [pytest.mark.external, pytest.mark.skipif(not shutil.which("promtool"), reason="promtool is missing")]

DAYS, JUMP_DAYS = 800, 20
BACKUP, AGENT = "127.0.0.4", "127.0.0.5"
# The certificates that the operator has issued by hand, by the name of their files.
ISSUED = {"oncall": "user/oncall", "dev1": "user/dev1", "jobs": "workload/jobs"}
POLICY = {
    "policy": "years",
    "rules": [
        {
            "name": "all",
            "requesters": ["user:*"],
            "resources": ["web/*", "jobs/*"],
            "max_duration": "30d",
            "approval": {"automatic": True},
        }
    ],
}
# The operator's procedure for each alert and each finding. All other advice must clear without an action.
PROCEDURES = {
    "LapsePointCertificateExpiring": "renew_certificates",
    "certificate_expiring": "renew_certificates",
    "role_expiring": "recertify_roles",
    "point_lost": "wait_an_hour",
}


def check_access(path, subject, resource):
    """Returns the decision of the agent that listens on this Unix socket, or the error of the connection."""
    connection = http.client.HTTPConnection("localhost", timeout=WAIT_TIMEOUT_S)
    try:
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.connect(str(path))
        query = json.dumps({"subject": subject, "resource": resource, "action": "read"})
        connection.request("POST", "/v1/check", query, {"Content-Type": "application/json"})
        return json.load(connection.getresponse())["reason"]
    except OSError as error:
        return repr(error)
    finally:
        connection.close()


class Bystander:
    """Checks the valid access of dev1 ten times per second, unless another thread holds `pause`."""

    def __init__(self, path):
        self.path, self.decisions = path, collections.Counter()
        self.pause, self.stopped = threading.Lock(), threading.Event()

    def check(self):
        return check_access(self.path, "user:dev1", "web/reports")

    def run(self):
        while not self.stopped.wait(0.1):
            with self.pause:
                self.decisions[self.check()] += 1


class Years(PlannedCase):
    def setUp(self):
        super().setUp()
        self.clock, self.day, self.actions = Clock(self.work), 0, collections.Counter()
        self.env |= self.clock.environment
        hosts = [f"{host}:{self.port}" for host in NODES]
        self.plan("--domain", "example.org", *hosts, "--backup", BACKUP, "--agent", f"{AGENT}/web/*")
        # With these two settings, a busy machine causes no denial.
        for config in self.dir.glob("node*/lapsed.conf"):
            config.write_text(config.read_text() + "[raft]\nelection-timeout-ms = 1000\nheartbeat-ms = 100\n")
        config = self.dir / f"agent-{AGENT}/agent.conf"
        config.write_text(config.read_text().replace("[point]\n", "[point]\nlease-ms = 15000\n"))
        self.run_sh(*STEPS)
        for name, path in ISSUED.items():
            self.issue_again(name, path)
        self.lapse("cluster", "roles", "set", "user:oncall", "operator", "approver", "--yes")
        self.lapse("cluster", "roles", "set", "user:dev1", "requester", "--yes")
        self.lapse("cluster", "roles", "set", "spiffe://example.org/workload/jobs", "enforcer", "--yes")
        (self.work / "policy.yaml").write_text(json.dumps(POLICY))
        self.lapse("policy", "apply", self.work / "policy.yaml")
        self.backups = self.work / BACKUP / "var/lib/lapse-backup"

    def print_diagnostics(self):
        print(f"day {self.day}")
        for log in sorted(self.work.glob("**/*.log")):
            print(f"--- {log.relative_to(self.work)}\n{log.read_text(errors='replace')[-1500:]}")

    def issue_again(self, name, path):
        for suffix in "pem", "key":
            (self.dir / f"pki/{name}.{suffix}").unlink(missing_ok=True)
        passphrase = ["--passphrase-file", self.work / "passphrase"]
        run(LAPSE, "pki", "issue", path, "--name", name, "--dir", self.dir / "pki", *passphrase, env=self.env)

    def request(self, user, resource, duration):
        options = "--action=read", "--reason=ticket 4711", "--output=id", f"--duration={duration}"
        return self.lapse("request", "--resource", resource, *options, user=user).strip()

    def read_evidence(self, grant, *options):
        return json.loads(self.lapse("evidence", grant, "--format=json", *options))

    # --- The machines and the users -----------------------------------------------------------------------------------

    def run_backup_jobs(self):
        """Runs both timers' services, and the steps that follow the audit backup if a copy program is installed."""
        for service in "lapse-backup", "lapse-audit-backup":
            self.systemctl(BACKUP, "restart", service)
        shutil.copytree(self.backups / "audit", self.work / "offsite", dirs_exist_ok=True)
        files = self.work / BACKUP / "etc/lapse"
        identity = "--cert", files / "backup.pem", "--key", files / "backup.key", "--ca", files / "ca.pem"
        self.lapse("audit", "backup", self.backups / "audit", "--confirm", *identity)

    def jump(self, seconds):
        with self.bystander.pause:
            self.clock.advance(seconds)
            eventually("the bystander has access after the jump", lambda: self.bystander.check() == "ALLOWS")
        self.run_backup_jobs()

    def start_job_agent(self):
        """Starts an enforcement point with a new ID, as a batch job does. Returns its process."""
        name, pki = f"job-{self.day}", self.dir / "pki"
        (self.work / "job.conf").write_text(
            f"[cluster]\nendpoints = {','.join(f'{host}:{self.port}' for host in NODES)}\n"
            f"certificate = {pki}/jobs.pem\nkey = {pki}/jobs.key\nca-file = {pki}/ca.pem\n"
            f"[point]\nid = {name}\nscope = jobs/*\ntermination = sessions\nlease-ms = 15000\n"
            f"state-directory = {self.work}/{name}\n[http]\nlisten = unix:{self.work}/job.sock\n"
        )
        log = self.enterContext(open(self.work / "job.log", "w"))
        process = subprocess.Popen([LAPSE, "agent", "--config", self.work / "job.conf"], env=self.env, stderr=log)
        self.addCleanup(process.kill)
        eventually(f"{name} is connected", lambda: (name, "connected") in self.list_points(), pause_s=0.2)
        return process

    def list_points(self):
        return [(point["id"], point.get("state")) for point in self.list_json("points")]

    def churn(self):
        """A contractor joins, gets access and is offboarded. Every fifth job is killed. Returns the grant."""
        user = f"contractor{self.day}"
        job = self.start_job_agent()
        self.issue_again(user, f"user/{user}")
        self.lapse("cluster", "roles", "set", f"user:{user}", "requester", "--yes")
        grant = self.request(user, "jobs/import", "1d")
        self.lapse("offboard", f"user:{user}", "--reason=the contract has ended", "--yes")
        job.send_signal(signal.SIGKILL if self.day % (5 * JUMP_DAYS) == JUMP_DAYS else signal.SIGTERM)
        job.wait(WAIT_TIMEOUT_S)
        return grant

    # --- The operator -------------------------------------------------------------------------------------------------

    def read_advice(self):
        """Returns the names of the alerts and findings that call for an action, each with its culprits."""
        targets = {("lapse-nodes", f"{host}:{self.port + 2}") for host in NODES}
        targets.add(("lapse-points", f"{AGENT}:{self.port}"))
        pages = {target: urllib.request.urlopen(f"http://{target[1]}/metrics").read().decode() for target in targets}
        advice = collections.defaultdict(set)
        for name in alerts.list_firing(pages, self.clock.now(), self.work):
            advice[name].add("")
        check = run(LAPSE, "cluster", "check", self.dir, "--output=json", "--timeout=2m", env=self.env, check=False)
        lines = [json.loads(line) for line in check.stdout.splitlines()]
        self.assertTrue(lines, check.stderr)
        for line in lines:
            if line["result"] == "failed" or line.get("severity") == "warning":
                advice[line.get("finding", line["check"])].add(line["target"])
        return advice

    def follow_advice(self):
        """Runs one procedure at a time, until there is no advice."""
        deadline = time.monotonic() + WAIT_TIMEOUT_S
        while advice := self.read_advice():
            name = next((name for name in PROCEDURES if name in advice), None)
            if name is not None:
                print(f"day {self.day}: {name} {sorted(advice[name])}: {PROCEDURES[name]}", flush=True)
                self.actions[PROCEDURES[name]] += 1
                getattr(self, PROCEDURES[name])(advice[name])
                deadline = time.monotonic() + WAIT_TIMEOUT_S
            self.assertLess(self.actions.total(), DAYS // JUMP_DAYS, f"the procedures do not help: {dict(advice)}")
            self.assertLess(time.monotonic(), deadline, f"no procedure is known for: {dict(advice)}")
            time.sleep(1)

    def renew_certificates(self, _):
        """Follows docs/operations/certificates.md, and waits until the processes have loaded the new files."""
        self.run_until_check("renew")
        for name, path in ISSUED.items():
            self.issue_again(name, path)
        expiring = {name for name, procedure in PROCEDURES.items() if procedure == "renew_certificates"}
        eventually("no certificate is about to expire", lambda: not expiring & self.read_advice().keys(), pause_s=1)

    def recertify_roles(self, members):
        for member in members:
            self.lapse("cluster", "roles", "certify", member, user="oncall" if member == "user:operator" else None)

    def wait_an_hour(self, points):
        """The finding about a point that is gone on purpose clears after an hour."""
        self.assertTrue(all("job-" in point for point in points), points)
        self.jump(HOUR)

    # --- The test -----------------------------------------------------------------------------------------------------

    def test_the_installation_works_for_800_days(self):
        self.request("dev1", "web/reports", "30d")
        self.bystander = bystander = Bystander(self.work / AGENT / "run/lapse-agent/http.sock")
        eventually("the bystander has access", lambda: bystander.check() == "ALLOWS")
        checks = self.enterContext(concurrent.futures.ThreadPoolExecutor()).submit(bystander.run)
        self.addCleanup(bystander.stopped.set)
        first_grant, keys = self.churn(), self.work / "keys.json"
        keys.write_text(self.lapse("audit", "keys"))
        first_evidence = self.read_evidence(first_grant, "--keys", keys)
        while self.day < DAYS:
            self.day += JUMP_DAYS
            self.jump(JUMP_DAYS * DAY)
            self.request("dev1", "web/reports", "30d")
            self.follow_advice()
            last_grant = self.churn()
            print(f"day {self.day}: {dict(bystander.decisions)}", flush=True)
            self.assertEqual(set(bystander.decisions), {"ALLOWS"})
        bystander.stopped.set()
        checks.result()
        print(f"decisions: {dict(bystander.decisions)}; procedures: {dict(self.actions)}")
        self.assertEqual(set(bystander.decisions), {"ALLOWS"})
        self.assertEqual(self.actions["renew_certificates"], 2)
        self.assertGreaterEqual(self.actions["recertify_roles"], 2)

        self.run_backup_jobs()
        run(LAPSED, "inspect", max(self.backups.glob("lapse-*.backup")), env=self.env)
        offsite = self.work / "offsite/epoch-1"
        self.assertIn(last_grant, self.lapse("audit", "query", "--export", offsite, "--grant", last_grant))
        for source in [], ["--export", offsite]:
            evidence = self.read_evidence(first_grant, "--keys", keys, *source)
            self.assertTrue(evidence["proof"]["verified"], evidence["proof"])
            self.assertEqual(evidence["timeline"], first_evidence["timeline"])
