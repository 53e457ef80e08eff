"""A deployment with its faults, watcher and oracles, and the procedure that concludes each round of a test."""

import faulthandler
import json
import pathlib
import shutil
import threading
import time
import traceback

from tests.chaos.clients import ACCESS_BY_KIND
from tests.chaos.deployment import FullDeployment
from tests.chaos.faults import Faults
from tests.chaos.operations import Operations
from tests.chaos.oracles import CRASH, RECOVERY, Oracles, find_audit_gaps
from tests.chaos.timeline import Timeline
from tests.chaos.watcher import Watcher
from tests.chaos.workload import Visit
from tests.support.harness import WAIT_TIMEOUT_S, eventually

AUDIT_WAIT_S = 5
JOIN_TIMEOUT_S = 3 * WAIT_TIMEOUT_S  # Longer than the harness's timeouts, whose errors are more specific.
LOG_TAIL_BYTES = 1500


class Aborted(Exception):
    """The round cannot continue. The reason has been recorded as a violation."""


class Run:
    def __init__(self, deployment=None):
        self.timeline = Timeline()
        self.oracles = Oracles(self.timeline)
        self.deployment = deployment or FullDeployment()
        self.faults = Faults(self.deployment, self.timeline, self.oracles)
        self.operations = Operations(self.deployment, self.timeline, self.faults)
        self.watcher = Watcher(self.deployment.cluster, self.oracles)
        self.is_storm = False  # True while random faults are being injected.
        self.audited_revision = 0  # The audit log has been checked up to this revision.
        self.begin_round()
        self.spawn(self.watcher.run)

    def begin_round(self):
        self.round_start = self.timeline.now()
        self.accesses, self.acknowledged, self.unsuccessful = [], [], []
        self.oracles.violations = []

    # --- Threads ------------------------------------------------------------------------------------------------------

    def spawn(self, function, *args):
        """Starts a thread. An exception in it means that the system did not recover, because every fault is repaired
        and every wait has a timeout."""

        def guarded():
            try:
                function(*args)
            except Exception:
                self.oracles.report(RECOVERY, traceback.format_exc().strip())

        thread = threading.Thread(target=guarded, daemon=True)
        thread.start()
        return thread

    def join(self, threads):
        """Waits for the threads. Raises Aborted as soon as a thread has failed or hangs, or a process has crashed."""
        give_up = time.monotonic() + JOIN_TIMEOUT_S
        while True:
            running = [thread for thread in threads if thread.is_alive()]
            if running and time.monotonic() > give_up:
                faulthandler.dump_traceback()
                self.oracles.report(
                    RECOVERY,
                    f"{len(running)} threads are still blocked after {JOIN_TIMEOUT_S} s; see their stacks above",
                )
            for member in self.deployment.members:
                if member.lock.acquire(blocking=False):
                    self.oracles.check_running(member)
                    member.lock.release()
            if self.fatal_violations():
                raise Aborted
            if not running:
                return
            running[0].join(0.2)

    # --- The end of a round -------------------------------------------------------------------------------------------

    def conclude_round(self):
        """Checks recovery and the history, after all faults have been repaired and all simulated users have
        finished."""
        with self.timeline.span("observed", "recovery"):
            self.join([self.spawn(self.wait_recovered, point) for point in self.deployment.points])
            self.join([self.spawn(self.wait_resolved)])
            self.join([self.spawn(self.wait_roles_dropped)])
            self.join([self.spawn(self.check_history)])

    def wait_recovered(self, point):
        """Waits until the point admits a session, a revocation succeeds, and the audit log records the session. No
        revocation succeeds at a check-only point."""

        def attempt():
            visit = Visit(self)
            access = visit.connect(visit.grant(point))
            command = visit.revoke(access)
            visit.finish()
            return (command.result == "OK" or point.kind == "check-only") and self.wait_audited([access])

        eventually(f"{point} admits a session, terminates it and reports it", attempt)

    def wait_roles_dropped(self):
        """Waits until the users' closed sessions have left no role. A crash during a login can leave one with LOGIN,
        which must expire within a minute."""
        query = (
            "SELECT rolname FROM pg_roles WHERE rolname ~ '^lapse_session_[0-9]+_(?!0{16})'"
            " AND oid NOT IN (SELECT usesysid FROM pg_stat_activity WHERE usesysid IS NOT NULL)"
            " AND (rolcanlogin AND rolvaliduntil < now() + '1 min') IS NOT TRUE"
        )
        if self.deployment.has_session_roles:
            eventually("the unused session roles are dropped", lambda: not self.deployment.sql(query))
            self.oracles.count("rounds with session roles")

    def wait_resolved(self):
        """Waits until no exposure is open. The test attests only that deleted pods are gone, so all other points must
        provide evidence."""

        def list_exposures():
            return self.deployment.cluster.call("auditor", "Enforcement", "ListExposures").exposures

        def is_resolved():
            exposures = list_exposures()
            for exposure in exposures:
                if exposure.point in self.operations.deleted_pods:
                    # The command fails while the instance is still registered, and the next attempt retries it.
                    attest = "exposures", "resolve", exposure.id, "--container-gone", "--reason", "pod deleted"
                    self.deployment.cluster.lapse("operator", *attest, code=None)
            return not exposures

        try:
            eventually("all exposures are resolved", is_resolved, pause_s=0.2)
        except AssertionError:
            self.oracles.report(
                RECOVERY, f"exposures are still open although all faults have been repaired: {list_exposures()}"
            )

    def wait_audited(self, accesses):
        """Returns whether the audit log contains these sessions within AUDIT_WAIT_S."""
        give_up = time.monotonic() + AUDIT_WAIT_S
        while find_audit_gaps(accesses, self.export_events()):
            if time.monotonic() > give_up:
                return False
            time.sleep(0.2)
        return True

    def export_events(self):
        """Returns the events in the audit log that earlier rounds have not checked."""

        def attempt():
            done = self.deployment.cluster.lapse(
                "auditor", "audit", "export", "--from-revision", self.audited_revision + 1, code=None
            )
            return done.returncode == 0 and done.stdout.splitlines()

        return [
            line["record"]["readable"]
            for line in map(json.loads, eventually("the audit log is exported", attempt))
            if "record" in line
        ]

    def read_statuses(self):
        """Returns the status of each node if all have applied the same entries, and otherwise None."""
        cluster = self.deployment.cluster
        statuses = [cluster.try_status(node) for node in cluster.nodes]
        for node in cluster.nodes:
            cluster.renew("operator", node)
        return (
            statuses
            if None not in statuses and len({(status.revision, status.applied_index) for status in statuses}) == 1
            else None
        )

    def check_history(self):
        # If an enforcement point retries a termination, the audit record may arrive after the session has closed.
        self.wait_audited(self.accesses)
        statuses = eventually("all nodes reach the same revision", self.read_statuses)
        revision = statuses[0].revision
        eventually(f"the watch reaches revision {revision}", lambda: self.watcher.revision >= revision)
        events = eventually(
            f"the audit log reaches revision {revision}",
            lambda: (found := self.export_events()) and int(found[-1]["revision"]) >= revision and found,
        )
        self.oracles.check_digests(statuses)
        self.oracles.check_durability(self.acknowledged, events)
        self.oracles.check_watched_events(self.watcher.events, events)
        self.oracles.check_audit(self.accesses, events)
        token_points = [point for point in self.deployment.points if ACCESS_BY_KIND[point.kind].needs_token]
        self.oracles.check_precision(self.unsuccessful, events, token_points)
        self.oracles.check_attestations(self.operations.deleted_pods, events)
        self.record_exposures(events)
        self.audited_revision = int(events[-1]["revision"])

    def record_exposures(self, events):
        """Adds the exposures to the timeline and to the counts. An overloaded machine can cause an exposure without any
        injected fault."""
        for event in events:
            if exposure := event.get("exposure"):
                what = f"{exposure['kind']} {exposure.get('resolution', 'opened')}"
                self.oracles.count(f"exposures: {what}")
                self.timeline.add(
                    "observed",
                    what,
                    [point for point in self.deployment.points if point.has_id(exposure.get("point", ""))],
                    f"{exposure['id']}: {exposure.get('resolution_reason', exposure.get('reason'))}",
                    self.timeline.from_unix(int(event["time_ms"]) / 1000),
                )

    # --- Results ------------------------------------------------------------------------------------------------------

    def fatal_violations(self):
        return [violation for violation in self.oracles.violations if violation.property in (CRASH, RECOVERY)]

    def print_round(self):
        for member in self.deployment.members:
            print(f"--- end of the log of {member}\n{member.program.log()[-LOG_TAIL_BYTES:]}")
        print(f"--- timeline, in seconds since {time.strftime('%H:%M:%S', time.gmtime(self.timeline.unix_origin))} UTC")
        print(self.timeline.format(self.round_start))

    def save_logs(self, directory):
        directory = pathlib.Path(directory)
        directory.mkdir(parents=True, exist_ok=True)
        (directory / "timeline.txt").write_text(self.timeline.format(0) + "\n")
        for path in self.deployment.dir.glob("*.log"):
            shutil.copy(path, directory)
        for number, server in enumerate(self.deployment.database.servers, 1):
            shutil.copy(server.log_path, directory / f"postgres{number}.log")
