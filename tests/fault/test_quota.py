"""Tests the quota for the stored grants of one requester (docs/design/replication.md#the-quota)."""

import json
import signal
import uuid

import pytest

from tests.support import documents
from tests.support.harness import WAIT_TIMEOUT_S, Cluster, eventually, grpc, message, principal

USERS = {name: f"user/{name}" for name in ("agent", "ci-7", "nightly", "probe")}
pytestmark = pytest.mark.users(USERS, roles=dict.fromkeys(USERS, ["requester"]))

LARGE = dict(justification="j" * 1024, labels=[dict(key=f"key{n}", value="v" * 250) for n in range(16)])
QUOTA = range(185, 200)  # The number of LARGE grants in 1 MiB.
FAST_WRITES = {"limits-writes-per-second": 20_000}
POLICY = """policy: test
rules:
  - {name: automatic, requesters: ["*"], resources: ["web/*", "mcp/tools/*"], approval: {automatic: true},
     delegation: {depth: 1}}
  - {name: reviewed, requesters: ["*"], resources: ["db/*"]}
  - {name: emergency, requesters: ["*"], resources: ["db/*"], break_glass: true}
  - {name: task, requesters: ["*"], resources: ["mcp/task/*"], approval: {automatic: true}, budget: {time: 1h}}
"""


def apply_policy(cluster):
    (cluster.dir / "policy.yaml").write_text(POLICY)
    cluster.lapse("operator", "policy", "apply", cluster.dir / "policy.yaml")


@pytest.fixture(scope="module")
def cluster():
    cluster = Cluster(nodes=1, settings=FAST_WRITES)
    cluster.settings["config"] = cluster.dir / "lapsed.conf"
    cluster.settings["config"].touch()
    with cluster:
        apply_policy(cluster)
        yield cluster


def terms(area="web", **fields):
    usual = dict(resource=f"{area}/{uuid.uuid4()}", actions=["read"], justification="order 4711", duration_ms=600_000)
    return usual | fields


def request(cluster, user, node=None, **fields):
    """Returns the grant, or None if the quota rejects the request."""
    try:
        return cluster.grants(user, "Request", node, **fields).grant
    except grpc.RpcError as error:
        assert error.code() == grpc.StatusCode.RESOURCE_EXHAUSTED and "limits.bulk-requesters" in error.details()
        return None


def fill(cluster, user, area="web", then=None, **fields):
    """Requests LARGE grants until the quota rejects one, or until they exceed it. Returns their number."""
    for n in range(QUOTA.stop):
        if not (grant := request(cluster, user, **terms(area, **LARGE, **fields))):
            return n
        if then:
            cluster.grants(user, then, grant_id=grant.id)
    return QUOTA.stop


def is_allowed(cluster, grant):
    return cluster.grants("proxy1", "Check", subject=grant.subject, resource=grant.resource, action="read").allowed


def test_G1_G8_a_requester_at_its_quota_gets_no_new_grant_and_keeps_all_other_calls(cluster):
    def request_every_kind():
        """Returns None for each kind of request that the quota rejects."""
        later_ms = cluster.grants("dev2", "List").time_ms + 60_000
        return [
            request(cluster, "dev2", **terms(not_before_ms=later_ms)),
            request(cluster, "dev2", **terms(resource="web/parent/a", parent=parent.id, duration_ms=60_000)),
            request(cluster, "dev2", extends=extended.pop().id, justification="more time", duration_ms=60_000),
            request(cluster, "dev2", **terms("mcp/task")),
            request(cluster, "proxy1", **terms("mcp/tools", presenter={"subject": principal("dev2")})),
        ]

    first = terms(request_id="first", max_uses=5)
    counted, pending = request(cluster, "dev2", **first), request(cluster, "dev2", **terms("db"))
    parent = request(cluster, "dev2", **terms(resource="web/parent/*"))
    extended = [request(cluster, "dev2", **terms()) for _ in range(2)]
    assert all(request_every_kind())
    assert fill(cluster, "dev2", "db", then="Cancel") in QUOTA
    assert not any(request_every_kind())
    log_line = f'"{principal("dev2")}","resource":"grants"'
    eventually("the log names the user", lambda: log_line in cluster.nodes[0].log())

    assert request(cluster, "dev2", **first).id == counted.id
    assert cluster.grants("proxy1", "Use", grant_id=counted.id, count=1).grant.uses == 1
    cluster.grants("oncall", "Approve", grant_id=pending.id)
    assert is_allowed(cluster, pending)
    cluster.grants("dev2", "Revoke", grant_id=pending.id, reason="done")
    assert not is_allowed(cluster, pending)
    assert is_allowed(cluster, request(cluster, "dev1", **terms()))

    assert fill(cluster, "dev2", "db", then="Cancel", break_glass=True) in QUOTA


def test_G8_the_requests_of_a_gateway_count_for_their_presenter(cluster):
    assert fill(cluster, "proxy1", "mcp/tools", presenter={"subject": principal("agent")}) in QUOTA
    assert not request(cluster, "agent", **terms())
    assert request(cluster, "proxy1", **terms("mcp/tools", presenter={"subject": principal("dev1")}))


def test_an_operator_is_warned_and_finds_the_remedy_before_a_request_is_rejected(cluster):
    def warnings():
        findings = json.loads(cluster.lapse("operator", "cluster", "status", "--output", "json").stdout)["findings"]
        return [each for each in findings if each["name"] == "quota_used" and each["culprit"] == principal("nightly")]

    def request_many(n):
        assert all(request(cluster, "nightly", **terms(**LARGE)) for _ in range(n))

    node, gauge = cluster.nodes[0], 'lapse_findings{kind="quota_used",severity="warning"}'
    request_many(QUOTA.start * 3 // 4)
    assert not warnings()
    request_many(QUOTA.start // 8)
    (warning,) = warnings()
    assert warning["severity"] == "warning" and principal("nightly") in warning["summary"]
    assert "limits.bulk-requesters" in warning["remedy"] and "alerts.md#lapsequotanearlyused" in warning["remedy"]
    eventually("the metric counts the finding", lambda: node.metric(gauge) >= 1)
    eventually("the log names the user", lambda: f'nearly used","principal":"{principal("nightly")}"' in node.log())

    remedy = documents.block("docs/operations/alerts.md", "bulk-requesters", heading="### LapseQuotaNearlyUsed")
    cluster.settings["config"].write_text(remedy.replace("user:ci", warning["culprit"]))
    node.process.send_signal(signal.SIGHUP)
    eventually("the finding is gone", lambda: not warnings())
    request_many(QUOTA.stop // 4)


def test_operators_enforcers_probers_and_bulk_requesters_have_no_quota(cluster):
    def set_bulk_requesters(patterns):
        cluster.settings["config"].write_text(f"[limits]\nbulk-requesters = {patterns}\n")
        cluster.nodes[0].process.send_signal(signal.SIGHUP)

    for user, role in ("oncall", "operator"), ("proxy1", "enforcer"), ("probe", "prober"):
        cluster.lapse("operator", "cluster", "roles", "set", principal(user), role, "requester", "--yes")
        assert fill(cluster, user) == QUOTA.stop
        assert f"requester {principal(user)} " not in cluster.lapse("operator", "cluster", "status").stdout
    assert request(cluster, "proxy1", **terms("mcp/tools", presenter={"subject": principal("probe")}))
    assert fill(cluster, "ci-7") in QUOTA
    set_bulk_requesters("user:other user:ci-*")
    eventually("the prefix exempts the user", lambda: request(cluster, "ci-7", **terms()))
    set_bulk_requesters("user:ci")
    eventually("the name does not exempt the user", lambda: not request(cluster, "ci-7", **terms()))


def test_G8_concurrent_requests_at_all_nodes_and_restarts_do_not_multiply_the_quota():
    with Cluster() as cluster:
        apply_policy(cluster)
        create = message("Grants", "Request")
        calls = [
            cluster.stub("dev2", "Grants", node).Request.future(create(**terms(**LARGE)), timeout=WAIT_TIMEOUT_S)
            for node in cluster.nodes * QUOTA.stop
        ]
        # When the quota is reached, each node can have half a second of the write rate in flight: 50 such grants.
        assert QUOTA.start <= sum(call.code() == grpc.StatusCode.OK for call in calls) <= QUOTA.stop + 3 * 50
        leader = cluster.leader()
        leader.kill()
        leader.start()
        cluster.wait_ready()
        cluster.renew("dev2", leader)
        assert not any(request(cluster, "dev2", node, **terms()) for node in cluster.nodes)
        assert is_allowed(cluster, request(cluster, "dev1", **terms()))
