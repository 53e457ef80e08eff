"""Tests that a call without `wait` succeeds only when the access that it ends has ended."""

import itertools
import uuid

import pytest

from tests.e2e.api.json_api import Api
from tests.support.harness import Cluster, eventually, grpc, message, principal
from tests.support.point import Point

NUMBERS = itertools.count()
SHORT = {"wait_ms": 150}
HOUR_MS = 3_600_000
MOVERS_MAX = 2


@pytest.fixture
def cluster():
    with Cluster(nodes=1) as started:
        started.call("operator", "Lifecycle", "SetSettings", settings={"movers_max": MOVERS_MAX})
        yield started


def change(cluster, method, **fields):
    """Makes one attempt, and returns "OK" or the status code and its message."""
    service, name = method.split("/")
    try:
        getattr(cluster.stub("operator", service), name)(message(service, name)(**fields), timeout=60)
        return "OK"
    except grpc.RpcError as error:
        return f"{error.code().name} {error.details()}"


def resume(point):
    point.acknowledges = point.enforces = True
    point.acknowledge()


class Team:
    """Users who each have a grant, under a role, an eligibility and a policy that belong to the team alone."""

    def __init__(self, cluster, size=1):
        self.cluster, self.name = cluster, f"team{next(NUMBERS)}"
        self.resource, self.users = f"db/{self.name}", [f"{self.name}-{i}" for i in range(size)]
        self.members = f"user:{self.name}-*"
        self.roles = {"member": self.members if size > 1 else f"user:{self.users[0]}"}
        assert change(cluster, "Cluster/SetRoles", binding=self.roles | {"roles": ["requester"]}) == "OK"
        assert change(cluster, "Eligibilities/Put", eligibility=self.eligibility(self.resource)) == "OK"
        assert change(cluster, "Policies/Apply", policy=self.policy(self.resource)) == "OK"
        self.grants = [self.request(user) for user in self.users]

    def eligibility(self, resource):
        terms = {"resources": [resource], "reason": "on call", "expires_ms": -HOUR_MS}
        return {"name": self.name, "member": self.members, **terms}

    def policy(self, resource):
        rule = {"name": "all", "requesters": [self.members], "resources": [resource], "automatic": True}
        return {"name": self.name, "revoke_disallowed": True, "rules": [rule | {"eligibility": True}]}

    def request(self, user):
        self.cluster.pki.issue(user, f"user/{user}")
        terms = {"actions": ["read"], "justification": "order 4711", "duration_ms": HOUR_MS // 2}
        return self.cluster.grants(user, "Request", resource=self.resource, **terms).grant

    def count_allowed(self):
        query = {"resource": self.resource, "action": "read"}
        return sum(self.cluster.grants("proxy1", "Check", subject=f"user:{u}", **query).allowed for u in self.users)

    def change_set(self):
        version = self.cluster.call("operator", "Policies", "List", prefix=self.name).policies[0].version
        item = {"kind": "ITEM_POLICY", "name": self.name, "version": version, "policy": self.policy("db/other")}
        return {"reason": "review", "items": [item]}


REVOCATIONS = {
    "Grants/Revoke": lambda team: {"grant_id": team.grants[0].id, "reason": "left"},
    "Grants/BulkRevoke": lambda team: {"filter": {"resource": team.resource}, "reason": "left"},
    "Locks/Lock": lambda team: {"lock": {"kind": "LOCK_RESOURCE", "target": team.resource, "reason": "incident"}},
    "Locks/Offboard": lambda team: {"subject": team.grants[0].subject, "reason": "left"},
}
CHANGES = {
    "Cluster/SetRoles": lambda team: {"binding": team.roles},
    "RoleExpiries/Set": lambda team: {"binding": team.roles | {"roles": ["auditor"]}, "reason": "moved"},
    "Eligibilities/Put": lambda team: {"eligibility": team.eligibility("db/other")},
    "Eligibilities/Remove": lambda team: {"name": team.name, "reason": "moved"},
    "Policies/Apply": lambda team: {"policy": team.policy("db/other")},
    "Changes/Apply": lambda team: {"changes": team.change_set()},
}


def test_G5_a_call_without_wait_succeeds_only_after_the_point_has_terminated_the_sessions(cluster):
    with Point(cluster, "edge") as point:
        for method, fields_of in (REVOCATIONS | CHANGES).items():
            team = Team(cluster)
            fields = fields_of(team) | {"request_id": str(uuid.uuid4())}
            point.enforces = False
            for _ in ("the first attempt", "a retry"):
                status = change(cluster, method, **fields, **SHORT)
                assert status.startswith("DEADLINE_EXCEEDED PENDING"), method
            assert change(cluster, method, **fields, wait="COMMITTED") == "OK", method
            assert change(cluster, method, **fields, wait="RECEIVED") == "OK", method
            resume(point)
            assert change(cluster, method, **fields) == "OK", method
            assert team.count_allowed() == 0, method


def test_G5_a_json_call_without_wait_reports_a_session_that_is_still_open(cluster):
    api = Api(cluster, "operator")
    with Point(cluster, "edge") as point:
        for method in "Grants/Revoke", "Eligibilities/Remove":
            team = Team(cluster)
            fields = (REVOCATIONS | CHANGES)[method](team) | {"request_id": str(uuid.uuid4())}
            session = point.fail(team.grants[0], "the process is stuck")
            response = api.post(method, **fields)
            assert response.status_code == 409 and "the process is stuck" in response.text, method
            assert response.json()["details"][0]["debug"]["outcome"] == "OUTCOME_FAILED"
            api.call(method, **fields, wait="COMMITTED")
            point.terminate(session)
            eventually("the retry succeeds", lambda: api.post(method, **fields).status_code == 200)


def test_a_change_that_revokes_nothing_waits_for_no_point(cluster):
    with Point(cluster, "edge") as point:
        other, team = Team(cluster), Team(cluster)
        point.acknowledges = False
        assert change(cluster, "Eligibilities/Remove", name=other.name, **SHORT).startswith("DEADLINE_EXCEEDED")
        for method, fields in (
            ("Cluster/SetRoles", {"binding": {"member": principal("dev2")}}),
            ("Eligibilities/Put", {"eligibility": team.eligibility("db/*")}),
            ("Policies/Apply", {"policy": team.policy("db/*")}),
            ("Policies/Remove", {"name": other.name}),
        ):
            assert change(cluster, method, **fields) == "OK", method
        assert not cluster.call("operator", "Enforcement", "GetBarrier", grant_id=other.grants[0].id).barrier.done
        assert team.count_allowed() == 1
        resume(point)


@pytest.mark.parametrize(
    ("method", "hold"),
    [("Cluster/SetRoles", "roles"), ("Eligibilities/Remove", "eligibility"), ("Policies/Apply", "policy:{}")],
)
def test_a_change_whose_revocations_are_held_names_the_hold(cluster, method, hold):
    team = Team(cluster, MOVERS_MAX + 1)
    fields, hold = CHANGES[method](team) | {"request_id": "held"}, hold.format(team.name)
    for _ in ("the first attempt", "a retry"):
        status = change(cluster, method, **fields)
        assert status.startswith("ABORTED HELD") and f"`lapse lifecycle show {hold}`" in status
    assert team.count_allowed() == MOVERS_MAX + 1

    # The open hold does not fail unrelated changes.
    bystander = Team(cluster)
    assert change(cluster, "Cluster/SetRoles", binding={"member": principal("dev2")}) == "OK"

    with Point(cluster, "edge") as point:
        point.enforces = False
        assert change(cluster, "Lifecycle/Confirm", name=hold, **SHORT).startswith("DEADLINE_EXCEEDED PENDING")
        assert change(cluster, method, **fields, **SHORT).startswith("DEADLINE_EXCEEDED PENDING")
        resume(point)
        assert change(cluster, method, **fields) == "OK"
    assert (team.count_allowed(), bystander.count_allowed()) == (0, 1)


def test_the_command_returns_at_the_commit_of_a_change_if_it_is_asked_to(cluster):
    with Point(cluster, "edge") as point:
        teams = Team(cluster), Team(cluster)
        point.enforces = False
        committed = "--until", "committed", "--timeout", "2s"
        cluster.lapse("operator", "eligibility", "remove", teams[0].name, "--reason", "moved", *committed)
        cluster.lapse("operator", "cluster", "roles", "set", teams[1].roles["member"], "--remove", "--yes", *committed)
        eventually("the grants are revoked", lambda: not any(team.count_allowed() for team in teams))
        resume(point)
