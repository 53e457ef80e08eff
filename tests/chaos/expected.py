"""Known bugs of the product. A violation that matches an entry does not fail a run; every other violation does.

An entry has three parts: the violated property, a predicate for the circumstances in the timeline, and a fixed schedule that reproduces
the bug. test_expected.py runs each schedule and fails if the bug is gone, so the change that fixes a bug must also remove its entry.
"""

import dataclasses
import typing

from harness import eventually
from oracles import AUDIT, PRECISION, SAFETY
from workload import Visit

# The cluster's timestamps come from another clock than the timeline's, and a stream takes some time to recover after a fault.
SLACK_S = 3
SLOW_TERMINATION_S = 1  # No point reports a failure to terminate a session sooner than this.


@dataclasses.dataclass
class ExpectedFailure:
    name: str
    property: str
    matches: typing.Callable  # (violation, timeline): whether the circumstances are those of the bug.
    schedule: typing.Callable  # (run, visit): reproduces the bug. The caller finishes the visit.


def since_grant(violation, timeline, *kinds):
    """Returns the entries of these kinds that concern the violation's point between the grant and the violation."""
    return timeline.find(violation.access.granted_at, violation.time + SLACK_S, kinds, violation.point)


def was_interrupted(point, timeline, start, end):
    """Returns whether something could have interrupted the stream between the point and the leader."""
    entries = timeline.find(start - SLACK_S, end + SLACK_S, ("kill", "stop", "freeze", "freeze container", "partition", "absent", "election"))
    return any(member is point or member.kind == "node" for entry in entries for member in entry.members)


def had_frozen_backends(violation, timeline):
    return bool(timeline.find(violation.command.start - SLACK_S, violation.command.end, ["freeze backends"], violation.point))


def was_ended_earlier(violation):
    """Returns whether an earlier command or the deadline had already ended the access."""
    return violation.access.ending_since < violation.command.start


# --- Offboarding reports only on the grants that it revokes itself.

def is_offboard_of_ended_grant(violation, timeline):
    return violation.command.kind == "offboard" and was_ended_earlier(violation)


def offboard_after_failed_revocation(run, visit):
    agent = run.deployment.agents[0]
    access = visit.connect(visit.grant(agent))
    with run.faults.kill(agent):
        visit.revoke(access)
        visit.offboard()


# --- The provisioner reports a connection that it cannot terminate to the first command only.

def is_second_command_at_provisioner(violation, timeline):
    return violation.point.kind == "provisioner" and was_ended_earlier(violation) and had_frozen_backends(violation, timeline)


def lock_after_failed_revocation(run, visit):
    provisioner = run.deployment.provisioner
    access = visit.connect(visit.grant(provisioner))
    with run.faults.freeze_backends(provisioner):
        visit.revoke(access)
        visit.lock()


# --- If the provisioner cannot terminate a connection when its lease expires, it reports that connection to no command.

def is_stuck_since_lease_expired(violation, timeline):
    return (violation.point.kind == "provisioner" and had_frozen_backends(violation, timeline)
            and was_interrupted(violation.point, timeline, violation.access.granted_at, violation.command.end))


def revoke_after_lease_expired(run, visit):
    provisioner, other_visit, later_visit = run.deployment.provisioner, Visit(run), Visit(run)
    access = visit.connect(visit.grant(provisioner))
    with run.faults.freeze_backends(provisioner):
        with run.faults.freeze(provisioner):
            other_visit.revoke(other_visit.grant(provisioner))  # Returns when the lease has expired.
        later_visit.connect(later_visit.grant(provisioner))  # Returns when the provisioner has a new lease.
        visit.revoke(access)
    other_visit.finish()
    later_visit.finish()


# --- The expired lease of a proxy or gateway counts as evidence that its sessions are over, although the resource continues without the point.

def is_work_that_outlives_lease(violation, timeline):
    return violation.point.kind in ("proxy", "gateway") and any(entry.detail != "LEFT" for entry in since_grant(violation, timeline, "absent"))


def freeze_container_during_call(run, visit):
    gateway = run.deployment.gateway
    access = visit.connect(visit.grant(gateway))
    with run.faults.freeze_container(gateway):
        visit.revoke(access)


# --- A provisioner that restarts with another scope clears the record of the roles that its predecessor left behind.

def is_left_by_other_scope(violation, timeline):
    return bool(since_grant(violation, timeline, "change scope"))


def change_scope_with_open_session(run, visit):
    provisioner = run.deployment.provisioner
    access = visit.connect(visit.grant(provisioner))
    settled = provisioner.program.log().count("is dealt with")
    with run.faults.change_scope():
        provisioner.program.wait_settled(settled + 1)
        visit.revoke(access)


# --- A command for a subject fails because of any absent point, even if the subject has no grant in that point's scope.

def is_blamed_on_unrelated_absence(violation, timeline):
    command = violation.command
    return (command.result == "NOT ENDED" and command.kind != "revoke"
            and bool(timeline.find(command.start - SLACK_S, command.end + SLACK_S, ["absent"], violation.point)))


def lock_while_unrelated_agent_is_down(run, visit):
    visit.grant(run.deployment.proxy)
    with run.faults.kill(run.deployment.agents[0]):
        visit.lock()


# --- A session that a point cannot terminate in time fails all concurrent commands at that point.

def is_blamed_on_unrelated_session(violation, timeline):
    command = violation.command
    is_another_slow = any(entry.detail != command.user and entry.end - entry.start >= SLOW_TERMINATION_S
                          for entry in timeline.find(command.start, command.end, ["terminating"], violation.point))
    return command.result == "FAILED" and (is_another_slow or had_frozen_backends(violation, timeline))


def revoke_beside_stuck_session(run, visit):
    proxy, other_visit = run.deployment.proxy, Visit(run)
    idle, stuck = visit.grant(proxy), other_visit.connect(other_visit.grant(proxy))
    with run.faults.freeze_backends(proxy):
        other_revocation = run.spawn(other_visit.revoke, stuck)
        eventually("the first revocation is committed", lambda: ("EVENT_REVOKED", stuck.grant) in list(run.watcher.events.values()))
        visit.revoke(idle)
        other_revocation.join()
    other_visit.finish()


# --- Reports of sessions are sent once, and are lost if the point's stream or the cluster is interrupted.

def is_report_during_interruption(violation, timeline):
    return was_interrupted(violation.point, timeline, violation.access.granted_at, violation.access.closed_at)


def revoke_during_partition(run, visit):
    proxy = run.deployment.proxy
    access = visit.connect(visit.grant(proxy))
    with run.faults.partition([proxy], run.deployment.nodes):
        visit.revoke(access)


EXPECTED_FAILURES = [
    ExpectedFailure("offboarding ignores grants that have already ended", SAFETY, is_offboard_of_ended_grant, offboard_after_failed_revocation),
    ExpectedFailure("an expired lease counts as termination", SAFETY, is_work_that_outlives_lease, freeze_container_during_call),
    ExpectedFailure("a stuck connection is reported only once", SAFETY, is_second_command_at_provisioner, lock_after_failed_revocation),
    ExpectedFailure("a stuck connection is forgotten with the lease", SAFETY, is_stuck_since_lease_expired, revoke_after_lease_expired),
    ExpectedFailure("a new scope hides existing roles", SAFETY, is_left_by_other_scope, change_scope_with_open_session),
    ExpectedFailure("an unrelated absent point fails a command", PRECISION, is_blamed_on_unrelated_absence, lock_while_unrelated_agent_is_down),
    ExpectedFailure("an unrelated session fails a command", PRECISION, is_blamed_on_unrelated_session, revoke_beside_stuck_session),
    ExpectedFailure("session reports are lost", AUDIT, is_report_during_interruption, revoke_during_partition),
]


def match(violation, timeline):
    """Returns the first expected failure that explains the violation, or None."""
    return next((failure for failure in EXPECTED_FAILURES if failure.property == violation.property and failure.matches(violation, timeline)), None)
