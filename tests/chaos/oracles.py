"""Checks of the properties that a chaos run must satisfy. A failed check records a violation and returns without
raising an exception."""

import collections
import dataclasses
import threading
import time

from tests.support.harness import eventually

DURABILITY, ONE_HISTORY, DEADLINE, SAFETY, WATCH, AVAILABILITY = "G1", "G2", "G3", "G5", "G7", "G11"
PRECISION, AUDIT, CRASH, RECOVERY, COVERAGE = "precision", "audit", "crash", "recovery", "coverage"
ATTESTATION = "attestation"


@dataclasses.dataclass
class Violation:
    property: str
    detail: str
    time: float

    def __str__(self):
        return f"{self.property}: {self.detail}"


class Oracles:
    def __init__(self, timeline):
        self.timeline = timeline
        self.violations = []
        # Counts each kind of situation that the run has exercised, for the coverage check.
        self.counts = collections.Counter()
        self.counts_lock = threading.Lock()
        self.required = ["faults", "expiries of a used grant", "sessions of surviving points", "watched events"]
        self.exposures = {}  # Maps the ID of each exposure to its record in the EXPOSURE_OPENED event.
        self.approvals = {}  # Maps the ID of each grant to the revision of its approval.

    def report(self, name, detail):
        self.violations.append(Violation(name, detail, self.timeline.add("VIOLATION", name, detail=detail).start))

    def count(self, what):
        with self.counts_lock:
            self.counts[what] += 1

    # --- Checks at the resource ---------------------------------------------------------------------------------------

    def check_safety(self, command, outcome="exited 0"):
        """Checks G5: after a command exits with 0, no session that it covers is open and no new session is admitted."""
        # Look for open sessions first, because an attempt to open a new session can block.
        still_open = [access for access in command.accesses if access.is_open()]
        for access in command.accesses:
            if access in still_open or access.attempt():
                what = "is still open" if access in still_open else "was admitted afterwards"
                self.report(SAFETY, f"{command} {outcome}, but a session of {access} {what}")

    def check_deadline(self, access):
        """Checks G3: an access attempt that begins after the grant's deadline is refused."""
        time.sleep(max(0, access.expired_by - self.timeline.now()))
        if access.attempt():
            self.report(DEADLINE, f"a session of {access} was admitted after its deadline")

    def check_bystander(self, access):
        """Checks G11: the session of a valid grant is still open, and an agent admits another request. Returns whether
        both hold."""
        self.count(f"bystander checks: {access.point.kind}")
        if not access.is_open():
            self.report(AVAILABILITY, f"the valid session of {access} was terminated")
        elif access.point.kind == "agent" and not access.is_request_admitted():
            self.report(AVAILABILITY, f"a valid request of {access} was denied")
        else:
            return True
        return False

    def wait_closed(self, access, check_outcomes):
        """Recovery: once a grant is over and the faults have been repaired, its sessions are closed and no new one is
        admitted. Calls `check_outcomes` while the access remains."""

        def is_closed():
            access.disconnect()
            if access.is_open() or access.attempt():
                check_outcomes()
                return False
            return True

        eventually(f"the access of {access} is terminated", is_closed, pause_s=0.1)

    # --- Checks of processes ------------------------------------------------------------------------------------------

    def check_running(self, member):
        if member.process.poll() is not None:
            self.report(CRASH, f"{member} exited {member.process.returncode} without being stopped")
        if member.application and member.application.process.poll() is not None:
            self.report(CRASH, f"the application of {member} exited {member.application.process.returncode}")

    def check_exit(self, member, signal_number, code):
        """A signal can arrive before its handler is installed, and a point that cannot clean up exits with an error.
        Any other signal is a crash."""
        if code < 0 and code != -signal_number:
            self.report(CRASH, f"{member} exited {code} after {signal_number.name}")

    # --- Checks of the history ----------------------------------------------------------------------------------------

    def check_watch(self, what, revision, expected_revision):
        """Checks G7: a watch delivers consecutive revisions, unless it receives a resync message."""
        if revision != expected_revision:
            self.report(WATCH, f"the watch delivered {what} with revision {revision} instead of {expected_revision}")

    def check_watched_events(self, watched, events):
        """G7: the watch delivered the events that the audit log contains. Removes the compared events from
        `watched`."""
        for event in events:
            logged = (event["type"], event.get("grant", {}).get("id", ""))
            if delivered := watched.pop(int(event["revision"]), None):
                self.count("watched events")
                if delivered != logged:
                    self.report(
                        WATCH, f"revision {event['revision']} is {delivered} in the watch and {logged} in the audit log"
                    )

    def check_durability(self, acknowledged, events):
        """G1: each acknowledged write, a pair of an event type and a grant id or lock target, is in the audit log."""
        logged = {
            (event["type"], event.get("grant", {}).get("id") or event.get("lock", {}).get("target")) for event in events
        }
        for write in acknowledged:
            self.count("acknowledged writes")
            if write not in logged:
                self.report(DURABILITY, f"the acknowledged write {write} is not in the audit log")

    def check_precision(self, commands, events, token_points=()):
        """Checks that a check-only point or an exposure explains each unsuccessful command, and that each of those
        exposures concerns access that the command covers. The clients of `token_points` present bearer tokens."""
        summaries = {}
        for event in events:
            if event["type"] == "EVENT_EXPOSURE_OPENED":
                self.exposures[event["exposure"]["id"]] = event["exposure"]
            elif event["type"] == "EVENT_APPROVED":
                self.approvals[event["grant"]["id"]] = int(event["revision"])
            elif event["type"] == "EVENT_BARRIER_COMPLETED":
                summaries[int(event["barrier"]["id"])] = event.get("exposures", [])
        for command in commands:
            matches = summaries.get(command.barrier, [])
            # A check-only point counts every grant of the last hour, even one that was revoked while it was starting.
            is_check_only = any(access.point.kind == "check-only" for access in command.accesses)
            if not matches and not (is_check_only and command.result == "NOT ENDED"):
                self.report(
                    PRECISION, f"{command} is {command.result}, but no exposure matched barrier {command.barrier}"
                )
            for summary in matches:
                if summary["kind"] == "EXPOSURE_CHECK_ONLY":  # This kind has no events.
                    exposure, is_related = summary, is_check_only
                else:
                    exposure = self.exposures[summary["id"]]
                    is_related = any(self.is_exposed(access, exposure) for access in command.unenforced)
                    # A point that has not confirmed the lock may have admitted the user with another user's token.
                    is_related |= (
                        exposure["kind"] == "EXPOSURE_UNCONFIRMED"
                        and command.kind in ("lock", "offboard")
                        and any(point.has_id(exposure["point"]) for point in token_points)
                    )
                if not is_related:
                    self.report(
                        PRECISION, f"{command} is {command.result} because of an unrelated exposure: {exposure}"
                    )

    def is_exposed(self, access, exposure):
        """Returns whether the exposure can concern the access. An absent enforcement point may have admitted any
        earlier grant in its scope, but a session can exist only if the user tried to connect."""
        if not any(point.has_id(exposure.get("point", "")) for point in access.point.siblings):
            return False
        session = exposure.get("session", {})
        if exposure.get("widened") and not session.get("subject"):
            return exposure["kind"] != "EXPOSURE_ABSENT" or self.approvals[access.grant] < int(exposure["id"])
        grants = {grant["grant_id"] for grant in exposure.get("grants", [])}
        is_named = access.grant in grants or session.get("subject") == f"user:{access.user}"
        return is_named and (not session.get("id") or access.was_attempted)

    def check_attestations(self, deleted_pods, events):
        """Checks that evidence has resolved each exposure, unless the exposure belongs to a deleted pod. A sidecar that
        has deregistered during a deploy must not leave an exposure at all."""
        deployed_instances = set()
        for event in events:
            if event["type"] == "EVENT_POINT_ENDED" and event["point"].get("ended") == "LEFT":
                deploy_start = deleted_pods.get(event["point"]["id"])
                if deploy_start is not None and deploy_start < self.timeline.from_unix(int(event["time_ms"]) / 1000):
                    deployed_instances.add(event["point"]["instance"])
        for exposure in (event["exposure"] for event in events if event["type"] == "EVENT_EXPOSURE_RESOLVED"):
            if exposure["resolution"] in ("RESOLUTION_VERIFIED", "RESOLUTION_REPLACED"):
                continue
            if exposure.get("point") not in deleted_pods:
                self.report(ATTESTATION, f"an exposure was resolved without evidence: {exposure}")
            elif exposure["instance"] in deployed_instances:
                self.report(ATTESTATION, f"a deploy has left an exposure: {exposure}")

    def check_digests(self, statuses):
        """G2: nodes at the same position in the log have the same digest."""
        if len({status.digest for status in statuses}) != 1:
            self.report(
                ONE_HISTORY,
                f"the digests at revision {statuses[0].revision} differ: {[status.digest for status in statuses]}",
            )

    def check_audit(self, accesses, events):
        """The start and the end of each session are in the audit log, unless the process that admitted the session is
        gone."""
        self.counts["sessions of surviving points"] += sum(map(must_be_audited, accesses))
        for access, missing in find_audit_gaps(accesses, events):
            self.report(AUDIT, f"the audit log lacks the {missing} of a session of {access}")

    # --- The check of the run itself ----------------------------------------------------------------------------------

    def find_missing_coverage(self, points, operations):
        kinds = sorted({point.kind for point in points} - {"check-only"})
        required = self.required + [f"revocations with an open session: {kind}" for kind in kinds]
        required += [f"operations with an open session: {name}" for name in operations]
        return [what for what in required if not self.counts[what]]

    def check_coverage(self, points, operations=()):
        if missing := self.find_missing_coverage(points, operations):
            self.report(COVERAGE, f"the run proves too little, because it had no {'; no '.join(missing)}")


def must_be_audited(access):
    return access.is_audited and access.admitted_by is access.point.process


def find_audit_gaps(accesses, events):
    """Returns (access, "start" or "end") for each access whose session has no start record or no end record in the
    audit log."""
    session_ids = collections.defaultdict(set)
    for event in events:
        if "session" in event:
            session_ids[event["type"], event["session"].get("grant_id")].add(event["session"]["id"])
    gaps = []
    for access in filter(must_be_audited, accesses):
        started, ended = (
            session_ids["EVENT_SESSION_STARTED", access.grant],
            session_ids["EVENT_SESSION_ENDED", access.grant],
        )
        # If the enforcement point was restarted between attempts, its earlier process may have started a session
        # without reporting the end.
        has_ended = started <= ended if access.first_process is access.admitted_by else started & ended
        if not started or not has_ended:
            gaps.append((access, "end" if started else "start"))
    return gaps
