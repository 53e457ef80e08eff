"""Fixed schedules of faults that the random campaign (main.py) produces only rarely. Each one runs with the campaign's
faults and oracles, and must cause no violation."""

import pytest

from tests.chaos.run import Aborted, Run
from tests.chaos.workload import Visit
from tests.support import sandbox
from tests.support.harness import eventually

pytestmark = [pytest.mark.isolated(by=sandbox.create), pytest.mark.slow]


def offboard_after_failed_revocation(run, visit):
    """An offboarding covers grants that have already ended."""
    agent = run.deployment.agents[0]
    access = visit.connect(visit.grant(agent))
    with run.faults.kill(agent):
        visit.revoke(access)
        visit.offboard()


def offboard_after_point_and_leader_fail(run, visit):
    """A revocation stays confirmed although the new leader has never received a report from the point."""
    agent = run.deployment.agents[0]
    visit.revoke(visit.connect(visit.grant(agent)))
    with run.faults.kill(agent):
        with run.faults.kill(*run.deployment.nodes):
            pass
        visit.offboard()


def freeze_container_during_call(run, visit):
    """An expired lease is no evidence that a tool call has stopped."""
    gateway = run.deployment.gateway
    access = visit.connect(visit.grant(gateway))
    with run.faults.freeze_container(gateway):
        visit.revoke(access)


def lock_after_failed_revocation(run, visit):
    """A connection that cannot be terminated fails every command that covers it."""
    proxy = run.deployment.proxy
    access = visit.connect(visit.grant(proxy))
    with run.faults.freeze_backends(proxy):
        visit.revoke(access)
        visit.lock()


def revoke_after_lease_expired(run, visit):
    """A connection that cannot be terminated is still reported after the proxy has registered again."""
    proxy, other_visit, later_visit = run.deployment.proxy, Visit(run), Visit(run)
    access = visit.connect(visit.grant(proxy))
    with run.faults.freeze_backends(proxy):
        with run.faults.freeze(proxy):
            other_visit.revoke(other_visit.grant(proxy))  # Returns when the lease has expired.
        later_visit.connect(later_visit.grant(proxy))  # Returns when the proxy has a new lease.
        visit.revoke(access)
    other_visit.finish()
    later_visit.finish()


def change_scope_with_open_session(run, visit):
    """An agent that restarts with another scope does not resolve the exposure for the connections that its previous
    process admitted."""
    agent = run.deployment.agents[0]
    access = visit.connect(visit.grant(agent))
    cluster, starts = run.deployment.cluster, agent.program.log().count("deciding")
    with run.faults.change_scope(agent):
        eventually("the new process has its grants", lambda: agent.program.log().count("deciding") > starts)
        # The receipt of this revocation follows the report of the new process's scan.
        other = cluster.request_active(resource=f"{agent.name}-archive/page")
        cluster.lapse("operator", "revoke", other.id, "--reason", "test", "--wait")
        assert visit.revoke(access).result != "OK", "a scan of another scope is no evidence"


def lock_while_unrelated_agent_is_down(run, visit):
    """An absent point does not fail a command for a subject that has no grant in its scope."""
    agent, other_visit = run.deployment.agents[0], Visit(run)
    visit.grant(run.deployment.proxy)
    other_visit.connect(other_visit.grant(agent))
    with run.faults.kill(agent):
        visit.lock()
    other_visit.finish()


def revoke_beside_stuck_session(run, visit):
    """A session that cannot be terminated does not fail a concurrent command for another grant."""
    proxy, other_visit = run.deployment.proxy, Visit(run)
    idle, stuck = visit.grant(proxy), other_visit.connect(other_visit.grant(proxy))
    with run.faults.freeze_backends(proxy):
        other_revocation = run.spawn(other_visit.revoke, stuck)
        eventually(
            "the first revocation is committed",
            lambda: ("EVENT_REVOKED", stuck.grant) in list(run.watcher.events.values()),
        )
        visit.revoke(idle)
        other_revocation.join()
    other_visit.finish()


def revoke_during_partition(run, visit):
    """The end of a session during a partition reaches the audit log."""
    proxy = run.deployment.proxy
    access = visit.connect(visit.grant(proxy))
    with run.faults.partition([proxy], run.deployment.nodes):
        visit.revoke(access)


SCHEDULES = [
    offboard_after_failed_revocation,
    offboard_after_point_and_leader_fail,
    freeze_container_during_call,
    lock_after_failed_revocation,
    revoke_after_lease_expired,
    change_scope_with_open_session,
    lock_while_unrelated_agent_is_down,
    revoke_beside_stuck_session,
    revoke_during_partition,
]


def play_schedule(run, schedule):
    def play():
        visit = Visit(run)
        schedule(run, visit)
        visit.finish()

    run.begin_round()
    try:
        run.join([run.spawn(play)])
        run.conclude_round()
    except Aborted:
        pass


@pytest.fixture(scope="module", name="run")
def shared_run():
    return Run()


@pytest.mark.parametrize("schedule", SCHEDULES, ids=lambda schedule: schedule.__name__)
def test_a_schedule_causes_no_violation(run, schedule):
    assert not run.oracles.violations, "an earlier schedule has failed, so the state of the deployment is unknown"
    play_schedule(run, schedule)
    if run.oracles.violations:
        run.print_round()
        pytest.fail("\n".join(map(str, run.oracles.violations)), pytrace=False)
