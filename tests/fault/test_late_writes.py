"""Tests that a node discards a write whose caller no longer waits (docs/design/replication.md#late-writes)."""

import contextlib
import json
import select
import socket
import socketserver
import threading
import time
import uuid

import pytest

from tests.e2e.scim.senders import Issuer, Okta, ScimCluster
from tests.fault.hostile import (
    DATA,
    END_HEADERS,
    END_STREAM,
    HEADERS,
    RST_STREAM,
    Raw,
    call_headers,
    frame,
    grpc_message,
    literal,
)
from tests.support.harness import WAIT_TIMEOUT_S, Cluster, eventually, grpc, message
from tests.support.request_examples import EXAMPLES

PAUSE_S = 0.4  # Longer than LIMIT_CALLER_CONFIRMATION_MS, and than the short timeout below.
SHORT_TIMEOUT = "200m"
CANCEL = frame(RST_STREAM, stream=1, payload=(8).to_bytes(4, "big"))
# Frames of an unknown type, which put the following frame beyond the node's first read.
PADDING = frame(0xF0, payload=bytes(16000)) * 5
ONLY_ENDING = """Grants/Deny Grants/Cancel Grants/Complete Grants/Revoke Grants/BulkRevoke Locks/Lock Locks/Offboard
    Logins/LogOut Enforcement/EndSession Eligibilities/Remove Lifecycle/Confirm Enforcement/VerifyRevocations""".split()


class Call(Raw):
    """One call on its own connection. Unlike a gRPC library, it sends nothing when its timeout has passed."""

    def __init__(self, cluster, node, method, user="operator", /, **fields):
        super().__init__(cluster, user, node)
        self.method, self.request = method, message(*method.split("/"))(request_id=str(uuid.uuid4()), **fields)
        self.tls.recv(4096)  # The node has completed the handshake.

    def start(self, timeout=f"{WAIT_TIMEOUT_S}S"):
        headers = call_headers(self.method) + literal("grpc-timeout", timeout)
        assert self.send(
            frame(HEADERS, END_HEADERS, 1, headers) + frame(DATA, END_STREAM, 1, grpc_message(self.request))
        )
        return self


@contextlib.contextmanager
def paused(node):
    node.pause()
    try:
        yield
        time.sleep(PAUSE_S)
    finally:
        node.resume()


def wait_for_outcomes(node, calls):
    ids = [call.request.request_id for call in calls]
    eventually("the node has logged the calls", lambda: all(map(node.log().__contains__, ids)))


def lock(cluster, resource, node=None):
    cluster.call("operator", "Locks", "Lock", node, lock=dict(kind="LOCK_RESOURCE", target=resource, reason="incident"))


def read_revision(cluster):
    return cluster.call("operator", "Locks", "List", page_size=1).revision


def prepare_unlock(cluster, node, resource):
    lock(cluster, resource)
    return Call(
        cluster, node, "Locks/Unlock", name=f"resource:{resource}", reason="reset", revision=read_revision(cluster)
    )


def is_allowed(cluster, grant):
    return cluster.grants("proxy1", "Check", subject=grant.subject, resource=grant.resource, action="read").allowed


@pytest.mark.parametrize("edge_threads", [0, 1])
def test_G5_an_abandoned_unlock_in_the_socket_of_a_paused_node_is_discarded(edge_threads):
    callers = {
        "cancels": lambda call: call.start().send(CANCEL),
        "cancels-later": lambda call: call.start().send(PADDING + CANCEL),
        "disconnects": lambda call: call.start().close(),
        "times-out": lambda call: call.start(SHORT_TIMEOUT),
        "waits": lambda call: call.start(),
    }
    with Cluster(settings={"limits-edge-threads": edge_threads}) as cluster:
        node, _ = cluster.followers()
        grants = {name: cluster.request_active(resource=f"db/{name}") for name in callers}
        calls = {name: prepare_unlock(cluster, node, f"db/{name}") for name in callers}
        with paused(node):
            for name, act in callers.items():
                act(calls[name])
        wait_for_outcomes(node, [calls[name] for name in callers if name != "disconnects"])
        lock(cluster, "db/other", node)
        assert [name for name in callers if is_allowed(cluster, grants[name])] == ["waits"]


def test_a_write_that_waits_for_its_share_is_discarded_if_it_is_cancelled_during_a_pause():
    with Cluster(nodes=1, settings={"limits-writes-per-second": 1, "limits-edge-threads": 0}) as cluster:
        (node,), terms = cluster.nodes, dict(actions=["read"], duration_ms=600_000, justification="deploy")
        cancelled, awaited = (Call(cluster, node, "Grants/Request", "dev1", resource=name, **terms) for name in "ab")
        # This request uses up the rate for about three seconds.
        cluster.grants(
            "dev1", "Request", resource="c", labels=[dict(key=key, value="v" * 250) for key in "abcdefg"], **terms
        )
        cancelled.start(), awaited.start()
        time.sleep(0.1)
        with paused(node):
            cancelled.send(PADDING + CANCEL)
            time.sleep(4)
        wait_for_outcomes(node, [cancelled, awaited])
        assert {grant.resource for grant in cluster.grants("dev1", "List").grants} == {"b", "c"}


def count_calls(node, method):
    lines = node.http("/metrics")[1].splitlines()
    return sum(
        float(line.split()[-1]) for line in lines if f'grpc_method="{method}"' in line and "handled_total" in line
    )


@contextlib.contextmanager
def relay_to(node, before_forwarding):
    """Yields the flags for a command to reach the node through a relay. The relay calls `before_forwarding` with the
    direction of each piece of data, and closes the connection if the result is true."""

    class Relay(socketserver.BaseRequestHandler):
        def handle(self):
            with socket.create_connection((node.host, node.client_port)) as server, contextlib.suppress(OSError):
                peers = {server: self.request, self.request: server}
                while data := (source := select.select(peers, [], [])[0][0]).recv(65536):
                    if before_forwarding(is_response=source is server):
                        return
                    peers[source].sendall(data)

    with socketserver.TCPServer(("127.0.0.1", 0), Relay) as relay:
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        try:
            yield "--endpoints", f"localhost:{relay.server_address[1]}"
        finally:
            relay.shutdown()


def test_the_command_reports_an_unknown_outcome_if_the_retry_of_an_unanswered_unlock_is_refused():
    def drop_first_response(is_response):
        if is_response and not dropped and count_calls(node, "Unlock") > 0:
            dropped.append(True)
            return True

    with Cluster(nodes=1) as cluster:
        (node,), dropped = cluster.nodes, []
        with relay_to(node, drop_first_response) as flags:
            unlock = "unlock", "resource:db/a", "--reason", "reset", *flags
            assert "refused with NOT_FOUND: lock not found" in cluster.output("operator", *unlock, code=4)
            cluster.lapse("operator", *unlock, code=3)


def test_G5_a_delayed_unlock_of_the_command_lifts_no_later_lock():
    def lock_again_after_the_read(is_response):
        if not is_response and not has_locked and count_calls(node, "List") > 0:
            has_locked.append(lock(cluster, "db/a"))

    with Cluster(nodes=1) as cluster:
        (node,), has_locked, grant = cluster.nodes, [], cluster.request_active(resource="db/a")
        lock(cluster, "db/a")
        with relay_to(node, lock_again_after_the_read) as flags:
            done = cluster.lapse("operator", "unlock", "resource:db/a", "--reason", "reset", *flags, code=None)
        assert has_locked and not is_allowed(cluster, grant)
        assert done.returncode == 10 and "after you read revision" in done.stderr
        cluster.lapse("operator", "unlock", "resource:db/a", "--reason", "reset")
        assert is_allowed(cluster, grant)


def test_G5_an_unlock_without_a_revision_lifts_no_lock():
    with Cluster(nodes=1) as cluster:
        grant = cluster.request_active(resource="db/a")
        lock(cluster, "db/a")
        for service, method in ("Locks", "Unlock"), ("Scim", "Enable"):
            with pytest.raises(grpc.RpcError) as refusal:
                cluster.call("operator", service, method, name="resource:db/a", reason="reset")
            assert refusal.value.code() == grpc.StatusCode.INVALID_ARGUMENT
            assert "revision is missing" in refusal.value.details()
        assert not is_allowed(cluster, grant)
        assert "operator" in cluster.output("dev1", "unlock", "resource:db/a", "--reason", "reset", code=2)
        cluster.unlock("resource:db/a")
        assert is_allowed(cluster, grant)


def test_only_unlocks_accept_a_revision():
    with Cluster(nodes=1) as cluster:
        for example in EXAMPLES:
            service, method = example.method.split("/")
            if (
                "." in service
                or service == "Authentication"
                or message(service, method).DESCRIPTOR.name != "RemoveRequest"
            ):
                continue
            with pytest.raises(grpc.RpcError) as refusal:
                cluster.call("operator", service, method, name="resource:db/none", revision=1)
            is_accepted = example.method in ("Locks/Unlock", "Scim/Enable")
            assert ("revision applies only" not in refusal.value.details()) == is_accepted, example.method


def list_writes():
    """Yields the examples of all writes that need no other state than a grant or a static example."""
    for example in EXAMPLES:
        service, method = example.method.split("/")
        text = json.dumps([example.request, example.before and example.before.request])
        is_static = "$" not in text.replace("$active", "").replace("$pending", "").replace("$revision", "")
        if is_static and example.code == "OK" and "." not in service and service != "Authentication":
            if "request_id" in message(service, method).DESCRIPTOR.fields_by_name:
                yield example


def test_only_writes_that_can_only_end_access_outlive_their_callers():
    with Cluster(nodes=1) as cluster:
        (node,), examples = cluster.nodes, list(list_writes())

        def fill_placeholder(value):
            if value == "$revision":
                return read_revision(cluster)
            if value == "$pending":
                return cluster.grants(
                    "dev1", "Request", resource="web/b", actions=["read"], justification="x", duration_ms=10**6
                ).grant.id
            return cluster.request_active(resource="web/b", actions=["read"]).id if value == "$active" else value

        for example in examples:
            if example.before:
                with contextlib.suppress(grpc.RpcError):  # The object may exist already.
                    cluster.call("operator", *example.before.method.split("/"), **example.before.request)
        calls = [
            Call(
                cluster,
                node,
                each.method,
                each.caller,
                **{key: fill_placeholder(value) for key, value in each.request.items()},
            )
            for each in examples
        ]
        with paused(node):
            for call in calls:
                call.start(SHORT_TIMEOUT).send(CANCEL)
        wait_for_outcomes(node, [call for call in calls if call.method in ONLY_ENDING])
        lock(cluster, "db/other")
        changes = "".join(line for line in node.log().splitlines() if '"changed"' in line)
        applied = [call.method for call in calls if call.request.request_id in changes]
        assert applied == [call.method for call in calls if call.method in ONLY_ENDING]
        assert len(applied) >= 8 and len(calls) >= 30


def test_a_disconnected_scim_client_can_disable_a_user_but_not_enable_one():
    with Issuer() as issuer, ScimCluster() as cluster:
        cluster.apply_issuer(issuer)
        (node,), sender = cluster.nodes, cluster.sender(Okta, "hr")
        leaver, employee, bystander = (
            sender.create("leaver", active=False),
            sender.create("dev3"),
            sender.create("dev4"),
        )

        def is_active(user):
            return sender.must("GET", f"/Users/{user}").body["active"]

        connections = {leaver: sender.connect(), employee: sender.connect()}
        headers = {"Authorization": sender.authorization(), "Content-Type": sender.content_type}
        for connection in connections.values():
            connection.request("GET", "/scim/v2/Schemas", headers=headers)
            connection.getresponse().read()
        with paused(node):
            for user, connection in connections.items():
                body = sender.user("leaver" if user == leaver else "dev3") | {"active": user == leaver}
                connection.request("PUT", f"/scim/v2/Users/{user}", json.dumps(body), headers)
                connection.close()
        eventually("the user is disabled", lambda: not is_active(employee))
        eventually("the other request is decided", lambda: is_active(leaver) or "the client cancelled" in node.log())
        assert (is_active(leaver), is_active(bystander)) == (False, True)
