"""Tests that the API is safe with generated clients, which choose their own encoding and may be newer than the node.
The requests are derived from the schema and from tests/support/request_examples.py."""

import re
import uuid

import pytest

from tests.fault.request_client import MESSAGES, list_methods
from tests.fault.request_sweep import open_sweep
from tests.fault.request_variants import encode_protobuf, encode_varint, get_value, is_list, list_paths, replace_value
from tests.fault.stock_clients import Clients, Status
from tests.support.harness import LONG_LEASES, Cluster, eventually, messages
from tests.support.point import Point
from tests.support.request_examples import EXAMPLES, POLICY

# Every other method counts as a write, so a new method must reject unknown fields until it is listed here.
READS = re.compile(r"Audit/|\w+/(List|Get|Find|Check|Explain|Preview|Status|Backup)")
OTHERS = re.compile(r"grpc\.|Authentication/|\w+/(Subscribe|OpenSecondStream|Standby|Watch)")
WRITES = [example for example in EXAMPLES if not READS.match(example.method) and not OTHERS.match(example.method)]
UNKNOWN_NUMBER = 999


@pytest.fixture(scope="module")
def sweep():
    with open_sweep() as opened:
        yield opened


@pytest.fixture(scope="module")
def clients(sweep):
    with Clients(sweep.cluster, sweep.node) as opened:
        yield opened


def get_type(example):
    return list_methods()[example.method].input_type


def encode_delimited(number, value):
    return encode_varint(number << 3 | 2, True) + encode_varint(len(value), True) + value


def encode_unusually(descriptor, message):
    """Writes the fields in descending order, with long varints, unpacked lists and all default values. Each singular
    field occurs twice."""
    parts = []
    for field in sorted(descriptor.fields, key=lambda field: -field.number):
        value = message.get(field.name)
        if field.message_type and value is None:
            if field.containing_oneof:  # The alternative that follows replaces this one.
                parts.insert(0, encode_delimited(field.number, b""))
        elif field.message_type:
            for element in value if is_list(field) else [value]:
                parts.append(encode_delimited(field.number, encode_unusually(field.message_type, element)))
            if not is_list(field):
                parts.append(encode_delimited(field.number, b""))
        elif value is not None or not field.containing_oneof:
            replaced = [] if is_list(field) else "replaced" if field.cpp_type == field.CPPTYPE_STRING else 1
            for each in replaced, value or field.default_value:
                parts.append(encode_protobuf(descriptor, {field.name: each}, is_padded=True))
    return b"".join(parts)


def add_empty_messages(descriptor, message):
    """Adds each absent singular message inside a nested message that is present."""
    for path in list(list_paths(descriptor, message)):
        outer = get_value(message, path[:-1])
        if len(path) > 1 and outer and path[-1].message_type and not is_list(path[-1]) and path[-1].name not in outer:
            message = replace_value(message, path, {})
    return message


def add_unknown_field(descriptor, message, path):
    """Encodes the message with an unknown field in the nested message at `path`."""
    inner = outer = MESSAGES.GetPrototype(descriptor)(**message)
    for field in path:
        inner = getattr(inner, field.name)
        if is_list(field):
            inner = inner[0] if inner else inner.add()
    inner.MergeFromString(encode_delimited(UNKNOWN_NUMBER, b"new"))
    return outer.SerializeToString()


def list_message_paths(descriptor, message):
    return [(), *(path for path in list_paths(descriptor, message) if path[-1].message_type)]


def prepare_with_id(sweep, example):
    sweep.prepare(example)
    paths = [path for path in list_paths(get_type(example), sweep.valid) if path[-1].name == "request_id"]
    return replace_value(sweep.valid, paths[0], str(uuid.uuid4())) if paths else sweep.valid


# --- Encodings --------------------------------------------------------------------------------------------------------


def test_a_request_id_cannot_be_reused_for_another_command(clients):
    """The next test relies on this behaviour."""
    request = {"request_id": "reused", "policy": POLICY | {"name": "reused", "priority": 1}}
    assert clients.call_python("Policies/Apply", request) == Status("OK")
    request["policy"]["priority"] = 2
    assert "request_id" in clients.call_python("Policies/Apply", request).message
    assert clients.call_python("Policies/Remove", {"name": "reused", "reason": "done"}) == Status("OK")


@pytest.mark.parametrize("example", WRITES, ids=lambda example: example.method)
def test_all_valid_encodings_of_a_write_are_the_same_command(sweep, clients, example):
    request, descriptor = prepare_with_id(sweep, example), get_type(example)
    unusual, parser = encode_unusually(descriptor, request), MESSAGES.GetPrototype(descriptor)
    assert parser.FromString(unusual) == parser(**request)
    statuses = [
        clients.call_nodejs(example.method, request, example.caller),
        clients.call_python(example.method, request, example.caller),
        clients.call_python(example.method, unusual, example.caller),
        clients.call_python(example.method, add_empty_messages(descriptor, request), example.caller),
    ]
    sweep.undo(example, request)
    sweep.finish_example(example)
    assert {status.code for status in statuses} == {example.code}, statuses


@pytest.mark.parametrize("example", WRITES, ids=lambda example: example.method)
def test_a_write_rejects_all_input_that_the_node_would_skip(sweep, clients, example):
    def assert_rejected(variant, reason):
        status = clients.call_python(example.method, variant, example.caller)
        assert status.code == "INVALID_ARGUMENT" and reason in status.message, (variant, status)

    request, descriptor = sweep.placeholders.fill(example.request), get_type(example)
    for path in list_message_paths(descriptor, request):
        name = (path[-1].message_type if path else descriptor).full_name
        assert_rejected(add_unknown_field(descriptor, request, path), f"{name} has the unknown field {UNKNOWN_NUMBER}")
    for path in list_paths(descriptor, request):
        field = path[-1]
        if field.enum_type:
            for value in -1, max(field.enum_type.values_by_number) + 1:
                assert_rejected(replace_value(request, path, value), f"{field.name} has the unknown value {value}")
            assert_rejected(encode_protobuf(descriptor, replace_value(request, path, 2**32)), "unknown value")
        elif field.type == field.TYPE_STRING:
            assert_rejected(replace_value(request, path, "\0a"), f"{field.name} is not UTF-8 text")


@pytest.mark.parametrize(
    "condition",
    [encode_delimited(UNKNOWN_NUMBER, b"other"), encode_delimited(1, b"\0user:other")],
    ids=["unknown field", "NUL in the subject"],
)
def test_a_bulk_revocation_is_not_widened(sweep, clients, condition):
    def get_state():
        return messages("grant").GrantState.Name(sweep.require("Grants/Get", {"grant_id": grant_id}).grant.state)

    grant_id = sweep.placeholders.active(resource="web/wide")
    wide = messages("grants").BulkRevokeRequest(filter={"resource": "web/wide", "states": ["ACTIVE"]}, reason="done")
    narrow = wide.SerializeToString() + encode_delimited(wide.FILTER_FIELD_NUMBER, condition)
    status = clients.call_python("Grants/BulkRevoke", narrow)
    assert (get_state(), status.code) == ("ACTIVE", "INVALID_ARGUMENT")
    for states, expected in (["PENDING", "APPROVED"], "ACTIVE"), (["PENDING", "ACTIVE", "APPROVED"], "REVOKED"):
        selector = {"resource": "web/wide", "states": [messages("grant").GrantState.Value(name) for name in states]}
        request = {"request_id": str(uuid.uuid4()), "filter": selector, "reason": "done", "wait": 2}
        for encoded in request, encode_unusually(wide.DESCRIPTOR, request):
            assert (clients.call_python("Grants/BulkRevoke", encoded), get_state()) == (Status("OK"), expected)


def test_reads_ignore_unknown_fields(sweep, clients):
    for example in (example for example in EXAMPLES if READS.match(example.method)):
        request, descriptor = sweep.placeholders.fill(example.request), get_type(example)
        for path in list_message_paths(descriptor, request):
            status = clients.call_python(example.method, add_unknown_field(descriptor, request, path), example.caller)
            assert status.code == example.code, (example.method, status)


@pytest.mark.parametrize("kind", ["session_started", "use", "use_batch", "exposures"])
def test_the_stream_of_a_point_accepts_unknown_fields_and_any_encoding(sweep, kind):
    example = next(example for example in EXAMPLES if example.first and kind in example.request)
    descriptor, unknown = get_type(example), encode_delimited(UNKNOWN_NUMBER, b"new")
    field, request = descriptor.fields_by_name[kind], sweep.placeholders.fill(example.request)
    report = encode_unusually(field.message_type, request[kind]) + unknown
    call = sweep.open_call(example.method, example.caller)
    call.send(sweep.placeholders.fill(example.first), is_last=False)
    call.receive()
    call.send({kind: report}, is_last=False)
    result = next((each.write_result for each in iter(call.receive, None) if each.HasField("write_result")), None)
    call.send({"goodbye": {}}, is_last=True)
    assert call.finish() == ("OK", "")
    assert (result.code, result.message) == (0, "")


# --- Waiting ----------------------------------------------------------------------------------------------------------


# These methods share the type of their request with a method that waits.
NEVER_WAITING = """Grants/Cancel Grants/Complete Eligibilities/CloseCampaign Lifecycle/Dismiss Locks/Unlock
    Logins/RemoveIssuer Scim/Enable Scim/RemoveClient""".split()


def test_every_wait_level_arrives_by_name_and_by_number(sweep, clients):
    """`wait_ms` is valid only if the node has received a level other than COMMITTED."""
    examples = [example for example in WRITES if "wait" in get_type(example).fields_by_name]
    assert len(examples) >= 8
    for example in examples:
        request = prepare_with_id(sweep, example) | {"wait_ms": 1}
        if example.method in NEVER_WAITING:
            assert "only a revocation can wait" in clients.call_nodejs(example.method, request).message
            sweep.finish_example(example)
            continue
        assert "wait_ms requires" in clients.call_nodejs(example.method, request | {"wait": "COMMITTED"}).message
        for call, levels in (clients.call_nodejs, ["ENFORCED", 2]), (clients.call_json, ["ENFORCED", 2, "2"]):
            for level in levels:
                status = call(example.method, request | {"wait": level})
                assert status.code == example.code or status.detail, (example.method, level, status)
        sweep.undo(example, request)


@pytest.mark.parametrize(
    "outcome, code", [("PENDING", "DEADLINE_EXCEEDED"), ("FAILED", "ABORTED"), ("NOT_ENDED", "ABORTED")]
)
def test_a_follower_returns_the_outcome_and_the_barrier_as_details(outcome, code):
    def assert_details(method, request):
        """Returns the barrier's ID. The second and third call are retries."""
        statuses = [call(method, request) for call in (clients.call_nodejs, clients.call_python, clients.call_json)]
        for status in statuses:
            assert status.code == code and status.message.startswith(outcome.replace("_", " ") + ": "), status
            assert status.detail == statuses[0].detail and status.detail.outcome == number
        return statuses[0].detail.barrier_id

    def waiting(**fields):
        return dict(fields, request_id=str(uuid.uuid4()), wait="ENFORCED", wait_ms=int(outcome == "PENDING"))

    number = messages("grant").Outcome.Value(f"OUTCOME_{outcome}")
    termination = "NOTHING" if outcome == "NOT_ENDED" else "ALWAYS"
    with (
        Cluster(3, settings=LONG_LEASES) as cluster,
        Clients(cluster, cluster.followers()[0]) as clients,
        Point(cluster, "proxy", lease_ms=60_000, ends=termination) as point,
    ):
        grants = [cluster.request_active(resource=f"db/{i}") for i in range(4)]
        unguarded = cluster.request_active(resource="web/a")
        assert clients.call_nodejs("Grants/Revoke", waiting(grant_id=unguarded.id, reason="done")) == Status("OK")
        refused = clients.call_python("Grants/Revoke", waiting(grant_id=grants[0].id, reason="done"), "outsider")
        assert (refused.code, refused.detail) == ("PERMISSION_DENIED", None)
        point.enforces = outcome != "PENDING"
        if outcome == "FAILED":
            sessions = [point.fail(grant, "arrêt impossible à 100 %") for grant in grants]
            eventually("the failures are committed", point.is_reported)
            point.send(session_started={"session": sessions[0], "grant_id": grants[0].id, "sequence": 1})
            eventually(
                "the session is listed", lambda: cluster.call("operator", "Enforcement", "ListSessions").sessions
            )
            assert assert_details("Enforcement/EndSession", {"session": sessions[0], "reason": "done"}) == 0
        for method, request in {
            "Grants/Revoke": waiting(grant_id=grants[0].id, reason="done"),
            "Grants/BulkRevoke": waiting(filter={"resource": "db/1"}, reason="done"),
            "Locks/Lock": waiting(lock={"kind": "LOCK_RESOURCE", "target": "db/3", "reason": "done"}),
            "Locks/Offboard": waiting(subject="user:dev1", reason="done"),
        }.items():
            before = cluster.grants("operator", "List").revision
            view = cluster.call("operator", "Enforcement", "GetBarrier", barrier=assert_details(method, request))
            assert view.barrier.id > before and view.barrier.outcome == number, method
