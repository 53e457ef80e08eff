"""Tests that the oracle of the random sessions reports each kind of violation, and that the generators are complete."""

import types

import pytest

from tests.sessions import generators
from tests.sessions.model import NEVER, Barriers, Disturbance, Ending, Grant, Lock, Model, Request

pytestmark = pytest.mark.suite("repository")


class History:
    """A grant from time 1 to time 50, at an enforcement point that confirms a barrier every second."""

    def __init__(self):
        barriers = Barriers()
        barriers.intervals = [(time, time + 0.1) for time in range(100)]
        self.model = Model(barriers)
        self.point = types.SimpleNamespace(name="nginx", disturbances=[], use_batch_size=1)
        self.grant = self.add_grant(deadline=50)

    def add_grant(self, deadline, **fields):
        name = f"g{len(self.model.grants)}"
        access = {"requester": "dev1", "subject": "dev1", "resource": "web/a", "actions": ["read"]}
        times = {"active_from": 1, "active_by": 1, "deadline_from": deadline, "deadline_by": deadline}
        self.model.grants.append(Grant(id=name, name=name, **access, **times, **fields))
        return self.model.grants[-1]

    def add_request(self, open_until=0, connection=None, **fields):
        if connection is None:
            connection = types.SimpleNamespace(point=self.point, source=("127.0.0.1", 1), requests=[], is_wide=False)
        connection.open_at, connection.left_at = open_until, NEVER
        access = {"subject": "dev1", "resource": "web/a", "action": "read"}
        fields = {"number": 1, "kind": "download", "sent": 5} | access | fields
        self.model.requests.append(Request(connection=connection, **fields))
        connection.requests.append(self.model.requests[-1])

    def add_stream(self, until, **fields):
        self.add_request(until, admitted=5, grant_id="g0", interrupted=until, **fields)

    def add_private_partition(self, began, ended):
        """Records a partition of a private point, whose agent runs from time 4 until shortly after the partition."""
        self.point.disturbances += [
            Disturbance(name="serves", began=4, ended=ended + 2, is_outage=True, early_s=2),
            Disturbance(name="partition", began=began, ended=ended, is_partition=True, late_s=15),
        ]

    def find_violations(self):
        return "\n".join(self.model.find_violations())


@pytest.fixture
def history():
    return History()


def test_every_field_and_reason_has_a_generator_or_an_exemption():
    assert generators.find_gaps() == []


@pytest.mark.parametrize(
    "until, violation", [(50, ""), (52, "G3: a stream at nginx is open after: deadline"), (40, "without a cause")]
)
def test_a_stream_must_end_at_its_deadline(history, until, violation):
    history.add_stream(until)
    assert violation in history.find_violations() and bool(violation) == bool(history.find_violations())


@pytest.mark.parametrize("until, violation", [(70, ""), (50, "without a cause"), (72, "open after: deadline")])
def test_a_stream_must_move_to_another_grant(history, until, violation):
    history.add_grant(deadline=70)
    history.add_stream(until)
    assert violation in history.find_violations() and bool(violation) == bool(history.find_violations())


@pytest.mark.parametrize("until, violation", [(70, ""), (50, "without a cause"), (72, "open after: deadline")])
def test_the_stream_of_a_token_must_move_only_to_an_extension(history, until, violation):
    history.add_grant(deadline=70, extends=history.grant)
    history.add_grant(deadline=90)
    history.add_stream(until, token_of=history.grant)
    assert violation in history.find_violations() and bool(violation) == bool(history.find_violations())


def test_a_revoked_stream_must_not_move_and_has_no_grace_period(history):
    history.add_grant(deadline=70)
    history.grant.endings.append(Ending(name="revoke", began=10, done=11, target=history.grant))
    history.add_stream(10.9)
    assert not history.find_violations()
    history.add_stream(11.001)
    assert "G5: a stream at nginx is open after: revoke" in history.find_violations()


def test_a_closed_stream_must_not_deliver_data_from_after_a_lock(history):
    history.model.locks.append(Lock(ending=Ending(name="lock", began=10, done=11), user="dev1"))
    history.add_stream(10.5, newest_data=11.1)
    assert "has passed on new data after: lock" in history.find_violations()


def test_a_lock_on_another_resource_is_no_cause(history):
    history.model.locks.append(Lock(ending=Ending(name="lock", began=10, done=11), resource="web/b"))
    history.add_stream(10.5)
    assert "without a cause" in history.find_violations()


def test_an_exhausted_grant_must_not_keep_its_stream(history):
    history.grant.max_uses, history.grant.exhausted_from, history.grant.exhausted_by = 2, 10, 11
    history.add_stream(50)
    assert "open after: exhaustion" in history.find_violations()


def test_a_grant_admits_no_more_requests_than_it_has_uses(history):
    history.grant.max_uses = 1
    history.add_stream(50), history.add_stream(50)
    assert "has admitted 2 requests" in history.find_violations()


@pytest.mark.parametrize("use_batch_size, is_wrong", [(1, True), (2, False)])
def test_only_a_reserved_use_may_be_terminated_although_it_is_consumed_last(history, use_batch_size, is_wrong):
    history.point.use_batch_size = use_batch_size
    history.grant.max_uses, history.grant.exhausted_from, history.grant.exhausted_by = 2, 6, 11
    history.add_stream(10)
    history.add_request(10, sent=6, admitted=6, grant_id="g0", interrupted=10)
    assert ("without a cause" in history.find_violations()) == is_wrong


def test_a_request_needs_a_grant_that_allows_it(history):
    history.add_stream(50, action="write")
    assert "a request that no grant allows" in history.find_violations()


def test_only_an_outage_excuses_the_denial_of_a_valid_request(history):
    history.add_request(denied=5.1, denial="STALE")
    history.point.disturbances.append(Disturbance(name="restart", began=4, ended=6, is_restart=True))
    assert "has denied a valid request" in history.find_violations()
    history.point.disturbances.append(Disturbance(name="kill", began=4, ended=6, is_outage=True))
    assert not history.find_violations()


@pytest.mark.parametrize(
    "sent, denial, is_wrong",
    [(10.5, "NO_CONNECTION", False), (10.5, "REVOKED", True), (5, "NO_CONNECTION", True), (20, "NO_CONNECTION", True)],
)
def test_a_revocation_during_a_check_excuses_only_the_termination_of_its_session(history, sent, denial, is_wrong):
    history.add_grant(deadline=70)
    history.grant.endings.append(Ending(name="revoke", began=10, returned=11, done=11, target=history.grant))
    history.add_request(sent=sent, denied=sent + 0.1, denial=denial)
    assert ("has denied a valid request" in history.find_violations()) == is_wrong


@pytest.mark.parametrize("max_uses", [1, 2, 3])
def test_the_last_use_of_a_grant_must_be_admitted(history, max_uses):
    history.grant.max_uses = max_uses
    for _ in range(max_uses - 1):
        history.add_stream(50)
    history.add_request(sent=6, denied=6.1, denial="USED_UP")
    assert "has denied a valid request" in history.find_violations()


@pytest.mark.parametrize(
    "left_at, denial, is_wrong", [(5.1, "status 400", False), (6, "status 400", True), (5.1, "NO_GRANT", True)]
)
def test_only_the_proxy_may_reject_an_upload_that_the_client_has_abandoned(history, left_at, denial, is_wrong):
    history.add_request(kind="upload", denied=5.2, interrupted=5.2, denial=denial)
    history.model.requests[-1].connection.left_at = left_at
    assert ("has denied a valid request" in history.find_violations()) == is_wrong


def test_a_valid_request_must_not_be_dropped(history):
    history.add_request(interrupted=5.1)
    assert "has dropped a valid request" in history.find_violations()


def test_a_partition_does_not_excuse_a_missed_deadline(history):
    history.point.disturbances.append(Disturbance(name="", began=49, ended=60, is_outage=True, is_partition=True))
    history.add_stream(57)
    assert "open after: deadline" in history.find_violations()


@pytest.mark.parametrize(
    "until, violation", [(47, "without a cause"), (48, ""), (65, ""), (65.1, "open after: deadline")]
)
def test_a_private_point_must_keep_a_deadline_within_its_limits(history, until, violation):
    history.add_private_partition(45, 66)
    history.add_stream(until)
    assert violation in history.find_violations() and bool(violation) == bool(history.find_violations())


@pytest.mark.parametrize(
    "user, until, left_at, violation",
    [
        ("dev1", 20.5, NEVER, ""),
        ("dev1", 21.1, 21.1, "G5: a stream at nginx is open after: lock"),
        ("dev2", 21.1, 21.1, ""),
        ("dev2", 20.5, NEVER, "without a cause"),
    ],
)
def test_a_lock_that_is_lifted_in_a_partition_must_close_only_its_streams(history, user, until, left_at, violation):
    history.add_private_partition(9, 20)
    ending = Ending(name="lock", began=10, returned=13, done=21)
    history.model.locks.append(Lock(ending=ending, user=user, lifted_from=14, lifted_by=15))
    history.add_stream(until)
    history.model.requests[0].connection.left_at = left_at
    assert violation in history.find_violations() and bool(violation) == bool(history.find_violations())


@pytest.mark.parametrize(
    "until, bystander_until, violations",
    [
        (10.5, 50, []),
        (11.1, 50, ["G5: a stream at nginx is open after: lock (r2)"]),
        (10.5, 10.5, ["G11: nginx has closed a stream without a cause (r3)"]),
    ],
)
def test_a_lock_on_a_second_resource_must_close_only_its_connection(history, until, bystander_until, violations):
    history.grant.resource = "web/*"
    history.model.locks.append(Lock(ending=Ending(name="lock", began=10, done=11), resource="web/b"))
    history.add_stream(until)
    history.add_stream(until, number=2, resource="web/b", connection=history.model.requests[0].connection)
    history.add_stream(bystander_until, number=3)
    assert history.model.find_violations() == violations
