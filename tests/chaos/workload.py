"""Simulates users who obtain access, use it and lose it. One such sequence is called a visit. Every visit has a new
user, so it is always known exactly which sessions a command covers.

grant -> connect (or stay idle) -> command or expiry -> after a failure, a second command -> revoke the rest -> wait
until closed """

import dataclasses
import itertools
import re
import time

from tests.chaos.clients import ACCESS_BY_KIND
from tests.support.harness import eventually

LONG_GRANT_S = 3600
SHORT_GRANT_S = 4
CLOCK_DRIFT = 0.01  # The guarantees allow clocks to drift by 1 %.
CONNECT_ATTEMPTS = 8
OPERATION_DURATIONS_S = (0, 0.5, 1.5, 4)


@dataclasses.dataclass
class Command:
    kind: str  # "revoke", "bulk revoke", "lock" or "offboard".
    user: str
    accesses: list  # The accesses that the command covers.
    unenforced: list  # The covered accesses, except for those that an earlier command has revoked with exit code 0.
    result: str  # "OK" (exit code 0), "FAILED" (5) or "NOT ENDED" (7).
    barrier: int  # The barrier ID from the command's error message, or None if the command succeeded.

    def __str__(self):
        return f"{self.kind} of {self.user}"


class Visit:
    """The steps of one user. Random visits and the fixed schedules of test_schedules.py consist of the same steps."""

    numbers = itertools.count(1)

    def __init__(self, run):
        self.run, self.timeline, self.oracles = run, run.timeline, run.oracles
        self.user = f"dev{next(self.numbers):05}"
        self.subject = f"user:{self.user}"
        self.accesses = []
        self.unsuccessful = []  # The commands whose outcome has not changed to success yet.
        self.is_locked = False
        self.counts_as_coverage = run.is_storm  # Visits that run after the faults, to check recovery, do not count.

    def lapse(self, caller, *args, **options):
        return self.run.deployment.cluster.lapse(caller, *args, **options)

    def grant(self, point, seconds=LONG_GRANT_S):
        access = ACCESS_BY_KIND[point.kind](self.run.deployment, point, self.user)
        with self.timeline.span("command", "grant", [point], f"{self.user} for {seconds} s") as entry:
            access.grant = self.lapse(
                "dev1",
                "request",
                "--subject",
                self.subject,
                "--resource",
                access.resource,
                "--action",
                access.action,
                "--duration",
                f"{seconds}s",
                "--reason",
                "chaos test",
                "--output",
                "id",
            ).stdout.strip()
            self.lapse("oncall", "approve", access.grant)
            entry.detail += f": {access.grant}"
            self.run.acknowledged += [("EVENT_REQUESTED", access.grant), ("EVENT_APPROVED", access.grant)]
            if seconds < LONG_GRANT_S:
                # The approval sets the deadline, so the time at which the approval returned gives an upper bound for
                # the expiry.
                access.expired_by = self.timeline.now() + seconds * (1 + CLOCK_DRIFT)
            if access.needs_token:
                # A short grant may already have expired, in which case no token is issued.
                access.token = (
                    self.lapse("dev1", "token", access.grant, code=None if access.expired_by else 0).stdout.strip()
                    or "none"
                )
        self.accesses.append(access)
        self.run.accesses.append(access)
        return access

    def try_connect(self, access):
        process = access.point.process
        if not access.attempt():
            return False
        access.admitted_by = process
        self.timeline.add("observed", "session open", [access.point], self.user)
        return True

    def connect_briefly(self, access):
        """Tries to open a session for about two seconds, and returns whether it was admitted."""
        for _ in range(CONNECT_ATTEMPTS):
            if self.try_connect(access):
                return True
            time.sleep(0.25)
        return False

    def connect(self, access):
        eventually(f"a session of {access} is admitted", lambda: self.try_connect(access), pause_s=0.1)
        return access

    # --- Commands that end access -------------------------------------------------------------------------------------

    def revoke(self, access):
        return self.execute("revoke", [access], "revoke", access.grant)

    def bulk_revoke(self):
        return self.execute("bulk revoke", self.accesses, "revoke", "--subject", self.subject)

    def lock(self):
        return self.execute("lock", self.accesses, "lock", "subject", self.subject)

    def offboard(self):
        return self.execute("offboard", self.accesses, "offboard", self.subject)

    def execute(self, kind, accesses, *args):
        """Runs the command and checks its result against the resources."""
        open_kinds = [access.point.kind for access in accesses if access.is_open()]
        with self.timeline.span("command", kind, [access.point for access in accesses], self.user) as entry:
            done = self.lapse("operator", *args, "--reason", "chaos test", code=None)
            entry.detail += f": exit code {done.returncode} {done.stderr.partition(' (ABORTED')[0].strip()}"
        result = {0: "OK", 5: "FAILED", 7: "NOT ENDED"}.get(done.returncode)
        barrier = re.search(r"lapse barrier (\d+)", done.stderr)
        assert result == "OK" or (result and barrier), f"{kind} of {self.user} exited {done.returncode}: {done.stderr}"
        unenforced = [access for access in accesses if not access.is_enforced]
        command = Command(kind, self.user, list(accesses), unenforced, result, barrier and int(barrier[1]))
        if result == "OK":
            self.oracles.check_safety(command)
        else:
            self.unsuccessful.append(command)
            self.run.unsuccessful.append(command)
        self.record_effects(command, open_kinds)
        return command

    def record_effects(self, command, open_kinds):
        """A command that exits 5 or 7 has been committed, like a command that succeeds."""
        self.oracles.count(f"commands: {command.kind} {command.result}")
        if command.kind in ("lock", "offboard"):
            self.is_locked = True
            self.run.acknowledged.append(("EVENT_LOCKED", self.subject))
        if command.kind != "lock":
            for access in command.accesses:
                access.is_enforced |= command.result == "OK"
                if not access.expired_by:
                    access.is_revoked = True
                    self.run.acknowledged.append(("EVENT_REVOKED", access.grant))
        if command.result == "OK" and self.counts_as_coverage:
            for kind in open_kinds:
                self.oracles.count(f"revocations with an open session: {kind}")

    def check_outcomes(self):
        """Checks G5 for each unsuccessful command whose outcome has changed to success, as it does after a scan."""
        for command in list(self.unsuccessful):
            if self.lapse("operator", "barrier", command.barrier, code=None).returncode == 0:
                self.unsuccessful.remove(command)
                self.oracles.check_safety(command, "has changed to success")

    def expire(self, access):
        if access.admitted_by:
            self.oracles.count("expiries of a used grant")
        self.oracles.check_deadline(access)

    def finish(self):
        """Revokes the remaining grants, waits until the resources confirm that access is over, and removes what the
        visit has created."""
        for access in self.accesses:
            if not access.is_revoked and not access.expired_by:
                self.revoke(access)
        for access in self.accesses:
            self.oracles.wait_closed(access, self.check_outcomes)
            self.timeline.add("observed", "access closed", [access.point], self.user)
            access.resources.close()
        if self.is_locked:
            self.lapse("operator", "unlock", f"subject:{self.subject}", "--reason", "chaos test")


def visit_randomly(run, random, first_point):
    """Simulates one user with a grant at `first_point`, and sometimes with a second grant at another enforcement
    point."""
    visit = Visit(run)
    other_points = [point for point in run.deployment.points if point not in first_point.siblings]
    points = [first_point] + random.sample(other_points, random.choice([0, 0, 0, 1]))
    ending = random.choice(["revoke", "revoke", "revoke", "bulk revoke", "lock", "offboard", "expiry"])
    # A user who never connects tests that commands do not fail because of unrelated exposures.
    is_idle = random.random() < 0.2
    hold_s = random.uniform(0, 3)
    second_commands = random.choice([[visit.lock], [visit.offboard], [visit.lock, visit.offboard]])
    if ending == "offboard":  # An offboarded user cannot be locked.
        second_commands = [visit.offboard]
    second_pause_s = random.choice([0, 0, 1, 3])
    # After a successful revocation, no exposure concerns the user, so the second commands must succeed.
    always_continues = random.random() < 0.3

    for point in points:
        access = visit.grant(point, SHORT_GRANT_S if ending == "expiry" else LONG_GRANT_S)
        if not is_idle:
            visit.connect_briefly(access)

    if ending == "expiry":
        for access in visit.accesses:
            visit.expire(access)
        has_failed = any(access.is_open() for access in visit.accesses)
    else:
        time.sleep(hold_s)
        commands = {
            "revoke": lambda: visit.revoke(visit.accesses[0]),
            "bulk revoke": visit.bulk_revoke,
            "lock": visit.lock,
            "offboard": visit.offboard,
        }
        has_failed = commands[ending]().result != "OK"

    if has_failed or always_continues:
        for command in second_commands:
            time.sleep(second_pause_s)
            command()
    visit.finish()


def visit_during_operation(run, random, name):
    """Opens a session at each enforcement point that the routine operation affects, and performs the operation. Each
    user loses access during the operation or soon afterwards. Returns the threads that finish the visits."""

    def end_access(visit, pause_s, command):
        time.sleep(pause_s)
        command(visit)
        visit.finish()

    operation, points = run.operations.list_all()[name]
    visits = [Visit(run) for _ in points]
    accesses = [visit.grant(point) for visit, point in zip(visits, points)]
    if any([visit.connect_briefly(access) for visit, access in zip(visits, accesses)]):
        run.oracles.count(f"operations with an open session: {name}")
    commands = Visit.bulk_revoke, Visit.lock, Visit.offboard, lambda visit: visit.revoke(visit.accesses[0])
    with operation():
        threads = [run.spawn(end_access, visit, random.uniform(0, 4), random.choice(commands)) for visit in visits]
        time.sleep(random.choice(OPERATION_DURATIONS_S))
    return threads
