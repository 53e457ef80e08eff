"""Tests that Lapse's JSON matches protobuf's JSON mapping in both directions. Random messages of each type are passed
through Lapse's converter and through json_format."""

import base64
import json
import random
import subprocess

import pytest
from google.protobuf import json_format

from tests.support.harness import BUILD, messages

PROBE = BUILD / "tests/unit/proto/json-probe"
FILES = ["objects", "grant", "grants", "cluster", "audit", "enforcement", "governance", "export"]
ROUNDS = 20
STRINGS = ["", "user:dev1", 'a "quoted" \\ text\n', "é € 😀", "\x01\x7f\x85", "</script>", '\\" 1e3 \\']
NUMBERS = {
    "int64": [0, 1, -1, 2**53 + 1, 2**63 - 1, -(2**63)],
    "uint64": [0, 1, 2**53 + 1, 2**64 - 1],
    "uint32": [0, 1, 2**32 - 1],
}

# Inputs that must be rejected, and the text that each error must contain.
REFUSED = [
    ("Event", '{"typ":1}', "typ"),
    ("Event", '{"grant":{"approvals":[{"who":"x"}]}}', "who"),
    ("Event", '{"type":"REVOKED"}', "type"),
    ("Event", '{"revision":-1}', "revision"),
    ("Event", '{"revision":1.5}', "revision"),
    ("Event", '{"revision":"1 "}', "revision"),
    ("Event", '{"revision":""}', "revision"),
    ("Event", '{"revision":"18446744073709551616"}', "revision"),
    ("Event", '{"time_ms":"9223372036854775808"}', "time_ms"),
    ("Event", '{"time_ms":1,"timeMs":1}', "time_ms"),
    ("Event", '{"actor":1}', "actor"),
    ("Event", '{"grant":[]}', "grant"),
    ("Event", '{"receipts":{}}', "receipts"),
    ("Event", '{"receipts":[null]}', "receipts"),
    ("Event", '{"grant":{"break_glass":"true"}}', "break_glass"),
    ("Event", '{"grant":{"uses":4294967296}}', "uses"),
    ("Event", '{"revision":1.8446744073709551616e19}', "revision"),
    ("Event", '{"revision":1.0000000000000000001}', "revision"),
    ("Event", '{"revision":"1e-1"}', "revision"),
    ("Event", '{"revision":"1e99999999999999999999"}', "revision"),
    ("Event", '{"revision":"1."}', "revision"),
    ("Event", '{"revision":01.0}', "JSON"),
    ("Event", '{"actor":1.0}', "actor"),
    ("Event", '{"grant":{"token_sha256":1e10}}', "token_sha256"),
    ("Event", '{"grant":{"token_sha256":"Y"}}', "token_sha256"),
    ("Event", '{"grant":{"token_sha256":"YQ="}}', "token_sha256"),
    ("Event", '{"grant":{"token_sha256":"YWJ="}}', "token_sha256"),
    ("Event", '{"actor":"a","actor":"b"}', "duplicate"),
    ("Event", '{"actor":"\\u0000"}', "JSON"),
    ("Event", "[]", "object"),
    ("Event", "{", "JSON"),
    ("Event", "[" * 5000, "JSON"),
    ("Event", '{"actor":"' + "a" * 600000 + '"}', "bytes"),
    ("ExportLine", '{"key":{},"trailer":{}}', "key"),
    ("Nothing", "{}", "Nothing"),
]


class Probe:
    def __init__(self):
        self.process = subprocess.Popen(
            [PROBE], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, encoding="utf-8"
        )

    def ask(self, direction, name, argument):
        self.process.stdin.write(f"{direction} {name} {argument}\n")
        self.process.stdin.flush()
        return self.process.stdout.readline().rstrip("\n")


def value_of(field, chance, depth):
    if field.type == field.TYPE_MESSAGE:
        return fill(field.message_type._concrete_class(), chance, depth + 1)
    if field.type == field.TYPE_ENUM:
        return chance.choice(field.enum_type.values).number
    if field.type == field.TYPE_BOOL:
        return chance.random() < 0.5
    if field.type == field.TYPE_STRING:
        return chance.choice(STRINGS)
    if field.type == field.TYPE_BYTES:
        return chance.randbytes(chance.choice([0, 1, 2, 3, 32]))
    return chance.choice(
        NUMBERS[{field.TYPE_INT64: "int64", field.TYPE_UINT64: "uint64", field.TYPE_UINT32: "uint32"}[field.type]]
    )


def fill(message, chance, depth=0):
    for field in message.DESCRIPTOR.fields:
        if chance.random() < 0.4 or (depth > 4 and field.type == field.TYPE_MESSAGE):
            continue
        if field.label == field.LABEL_REPEATED:
            getattr(message, field.name).extend(value_of(field, chance, depth) for _ in range(chance.randrange(3)))
        elif field.type == field.TYPE_MESSAGE:
            getattr(message, field.name).CopyFrom(value_of(field, chance, depth))
            getattr(message, field.name).SetInParent()
        else:
            setattr(message, field.name, value_of(field, chance, depth))
    return message


def respell_value(field, value, chance):
    """Returns another valid JSON text for a value that json_format has written."""
    if field.type == field.TYPE_MESSAGE:
        return respell(field.message_type, value, chance)
    if field.type == field.TYPE_BYTES:
        text = chance.choice([base64.b64encode, base64.urlsafe_b64encode])(base64.b64decode(value)).decode()
        return json.dumps(chance.choice([text, text.rstrip("=")]))
    if field.type in (field.TYPE_BOOL, field.TYPE_STRING):
        return json.dumps(value, ensure_ascii=chance.random() < 0.5)
    number = field.enum_type.values_by_name[value].number if field.type == field.TYPE_ENUM else int(value)
    sign, digits = "-" if number < 0 or (number == 0 and chance.random() < 0.5) else "", str(abs(number))
    forms = [digits, f"{digits}.00", f"{digits}e0", f"0.{digits}E+{len(digits)}", f"{abs(number) * 100}.0e-2"]
    return chance.choice(["{}", '"{}"']).format(sign + chance.choice(forms))


def respell(descriptor, members, chance):
    strings = []
    for field in chance.sample(list(descriptor.fields), len(descriptor.fields)):
        value = members.get(field.name)
        if isinstance(value, list):
            text = f"[{','.join(respell_value(field, each, chance) for each in value)}]"
        else:
            text = "null" if value is None else respell_value(field, value, chance)
        strings.append(f'"{chance.choice([field.name, field.json_name])}" : {text}')
    return f"{{{', '.join(strings)}}}"


def check(probe, message, chance):
    """Returns a description of the mismatch, if there is one."""
    name, data = message.DESCRIPTOR.full_name, message.SerializeToString(deterministic=True)
    ours = probe.ask("to-json", name, data.hex())
    if json.loads(ours) != json.loads(json_format.MessageToJson(message, preserving_proto_field_name=True)):
        return f"{name}: protobuf writes this otherwise: {ours}"
    if json_format.Parse(ours, type(message)()) != message:
        return f"{name}: protobuf reads something else in {ours}"
    strings = [json_format.MessageToJson(message, preserving_proto_field_name=b, indent=None) for b in (True, False)]
    for theirs in *strings, respell(message.DESCRIPTOR, json.loads(ours), chance):
        read = probe.ask("to-bytes", name, theirs)
        if read != data.hex():
            return f"{name}: we read {read} in {theirs}"
    return None


@pytest.fixture
def probe():
    started = Probe()
    with started.process:
        yield started


def test_random_messages_have_the_same_json_as_in_protobuf(probe):
    chance = random.Random(1)
    kinds = [
        getattr(module, name) for module in map(messages, FILES) for name in module.DESCRIPTOR.message_types_by_name
    ]
    assert len(kinds) * ROUNDS >= 1000
    faults = [fault for kind in kinds for _ in range(ROUNDS) if (fault := check(probe, fill(kind(), chance), chance))]
    assert not faults, "\n".join(faults[:20])


def test_invalid_json_is_rejected_with_the_cause(probe):
    for name, text, named in REFUSED:
        response = probe.ask("to-bytes", f"lapse.v1.{name}", text)
        assert response.startswith("refused: ") and named in response, f"{text[:80]}: {response[:200]}"
