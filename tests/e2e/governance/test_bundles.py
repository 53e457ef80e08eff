"""Tests a request for several resources on a real cluster, with the `lapse` command, the API and a chat webhook."""

import concurrent.futures
import json

import grpc
import pytest

from tests.support import aged_state
from tests.support.harness import Cluster, eventually
from tests.support.webhook_receiver import Receiver

pytestmark = pytest.mark.no_sanitizer

POLICY = """\
policy: incidents
rules:
  - {name: databases, requesters: [user:dev*], resources: [db/*], actions: [read]}
  - {name: hosts, requesters: [user:dev*], resources: [host/*], actions: [sudo]}
  - {name: logs, requesters: [user:dev*], resources: [logs/*], approval: {automatic: true}}
"""


@pytest.fixture(scope="module")
def chat():
    receiver = Receiver()
    yield receiver
    receiver.close()


@pytest.fixture(scope="module")
def cluster(chat):
    def hooks(node):
        path = node.cluster.dir / "webhooks.conf"
        path.write_text(f"[chat]\nkind = slack\nurl = {chat.url}/chat\n")
        path.chmod(0o600)
        return path

    with Cluster(nodes=1, settings={"webhooks-file": hooks}) as running:
        (running.dir / "incidents.yaml").write_text(POLICY)
        running.output("operator", "policy", "apply", running.dir / "incidents.yaml")
        eventually("the webhook has a cursor", lambda: running.nodes[0].metric("lapse_webhooks") == 1)
        yield running


def request(cluster, flags, code=0):
    words = ["--duration", "1h", "--reason", "checkout fails", "--output", "id", *flags.split()]
    output = cluster.output("dev1", "request", *words, code=code)
    return output.split() if code == 0 else output


def repeat(prefix, names):
    return " ".join(f"--resource {prefix}{name}" for name in names)


def members(cluster, grant):
    return json.loads(cluster.output("dev1", "get", grant, "--output", "json"))["members"]


def states(cluster, grant):
    return [member["state"] for member in members(cluster, grant)]


def notes(chat, resource):
    return [note for message in chat.events() for note in message["text"].split("\n\n") if resource in note]


def test_resources_are_requested_announced_approved_extended_and_dropped_together(cluster, chat):
    ids = request(cluster, "--resource db/orders --resource db/users --action read --resource host/web1 --action sudo")
    assert [(each["id"], each["resource"], each["actions"], each["rule"]) for each in members(cluster, ids[2])] == [
        (ids[0], "db/orders", ["read"], "databases"),
        (ids[1], "db/users", ["read"], "databases"),
        (ids[2], "host/web1", ["sudo"], "hosts"),
    ]
    command = f"lapse approve {' '.join(ids)}"
    assert command in cluster.output("oncall", "get", ids[1])
    assert f"host/web1 (3 of 3 in {ids[0][-8:]})" in cluster.output("oncall", "list", "--state", "pending")
    [announcement] = eventually("the request is announced", lambda: notes(chat, "host/web1"))
    assert command in announcement and "db/orders" in announcement

    cluster.output("oncall", "approve", *(grant[-8:] for grant in ids))
    cluster.output("dev1", "check", "user:dev1", "host/web1", "sudo")
    cluster.output("dev1", "check", "user:dev1", "db/users", "sudo", code=2)
    [decision] = eventually("the decision is announced", lambda: notes(chat, "host/web1")[1:])
    assert "approved" in decision and "db/orders" in decision and len(notes(chat, "db/users")) == 2
    evidence = cluster.lapse("dev1", "evidence", ids[2], code=None).stdout
    assert any("Bundle" in line and ids[0] in line for line in evidence.splitlines())

    more = cluster.output("dev1", "extend", ids[0], "--reason", "not done", "--output", "id").split()
    assert [member["extends"] for member in members(cluster, more[0])] == ids
    cluster.output("oncall", "approve", *more)
    for _ in range(2):
        cluster.output("dev1", "drop", ids[1], "--request-id", "drop-1")
    assert states(cluster, ids[0]) + states(cluster, more[0]) == ["COMPLETED"] * 6


def test_a_refused_resource_is_named_and_nothing_is_requested(cluster):
    assert "host/web2: " in request(cluster, "--resource logs/a --resource host/web2 --action read", code=2)
    assert cluster.output("operator", "list", "--resource", "logs/a", "--output", "id") == ""
    assert "1 to 8 resources" in request(cluster, repeat("logs/", range(9)) + " --action read", code=64)
    assert "%2C" in request(cluster, "--resource logs/a,logs/b --action read", code=1)
    assert "cannot match" in request(cluster, "--resource db/a --action read --resource db/b", code=64)
    with pytest.raises(grpc.RpcError, match="more"):
        more = [{"resource": f"logs/{i}"} for i in range(8)]
        cluster.grants("dev1", "Request", resource="logs/a", actions=["read"], justification="x", more=more)


def test_one_id_approves_one_member_and_denies_the_rest(cluster):
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiting = pool.submit(request, cluster, repeat("db/w/", "abcd") + " --action read --wait", code=2)
        listed = "list", "--resource", "db/w/*", "--output", "id"
        ids = sorted(eventually("the request exists", lambda: cluster.output("oncall", *listed).split()))
        try:
            assert f"lapse approve {' '.join(ids[1:])}" in cluster.output("oncall", "approve", ids[0])
            cluster.output("dev1", "drop", ids[1], "--only")
            assert states(cluster, ids[0]) == ["ACTIVE", "CANCELLED", "PENDING", "PENDING"]
            assert not waiting.done()
        finally:
            cluster.output("oncall", "deny", ids[0])
        waiting.result()
    assert states(cluster, ids[0]) == ["ACTIVE", "CANCELLED", "DENIED", "DENIED"]


def test_a_locked_user_drops_all_members(cluster):
    ids = request(cluster, "--resource logs/k --resource logs/l --resource db/k --action read")
    cluster.output("operator", "lock", "subject", "user:dev1", "--reason", "laptop lost")
    try:
        cluster.output("dev1", "drop", ids[0])
    finally:
        cluster.output("operator", "unlock", "subject:user:dev1")
    assert states(cluster, ids[0]) == ["COMPLETED", "COMPLETED", "CANCELLED"]


def test_only_complete_ends_several_members(cluster):
    first, second = request(cluster, "--resource logs/x --resource logs/y --action read")
    for method in ("Revoke", "Cancel"):
        with pytest.raises(grpc.RpcError, match="only Complete"):
            cluster.grants("dev1", method, grant_id=first, more_grant_ids=[second])
    done = cluster.grants("dev1", "Complete", grant_id=first, more_grant_ids=[second])
    assert [member.ended_by for member in done.members] == ["user:dev1"] * 2


def test_below_level_seven_the_request_is_refused_with_the_cause():
    class OlderCluster(Cluster):
        init = aged_state.init_at_previous_level

    with OlderCluster(nodes=1) as older:
        assert "requires feature level 7" in request(older, "--resource db/a --resource db/b --action read", code=10)
        assert older.output("operator", "list", "--output", "id") == ""
