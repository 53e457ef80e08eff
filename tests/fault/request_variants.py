"""Derives hostile variants of a request from its schema, and encodes them without validating them.

A message is a dict. A path is a tuple of field descriptors, which leads through the first element of each list."""

import base64
import functools
import json
import re

from google.protobuf.descriptor import FieldDescriptor as Field

from tests.support.harness import ROOT

TIME_MS_MAX = 2**46 - 1
NUMBERS = {
    Field.TYPE_BOOL: [True, False, 2],
    Field.TYPE_INT32: [2**31 - 1, -(2**31), 0, 1],
    Field.TYPE_UINT32: [2**32 - 1, 0, 1, 1000, 1001, 2**31, 2**32],
    Field.TYPE_UINT64: [2**64 - 1, 0, 1, 2**32, 2**48, 2**63 - 1, 2**63],
    Field.TYPE_INT64: [2**63 - 1, -(2**63), 0, 1, -1, TIME_MS_MAX, -TIME_MS_MAX, TIME_MS_MAX + 1, -TIME_MS_MAX - 1],
}
# These lengths are just below the limits of an object, a command and a message, and above all of them.
HUGE_LENGTHS = [18_000, 23_000, 64_000, 70_000]
# The surrogate is encoded as a byte that is not UTF-8.
ODD_STRINGS = ["", " ", "*", "\0", "a\nb", "\udcff", "%s%n", "user:", "0" * 26, "f" * 16]


@functools.cache
def read_options():
    lines = (line for path in (ROOT / "proto").rglob("*.options") for line in path.read_text().splitlines())
    return {(line.split()[0], key): int(n) for line in lines for key, n in re.findall(r"(max_\w+):(\d+)", line)}


def max_lengths(field):
    """Returns the field's limit for nanopb, or else the usual limits."""
    size = read_options().get((field.full_name, "max_size"))
    return [size - (field.type == Field.TYPE_STRING)] if size else [256, 32, 64, 128, 512]


def max_counts(field):
    count = read_options().get((field.full_name, "max_count"))
    return [count] if count else [4, 8, 16, 32, 128]


def is_list(field):
    return field.label == Field.LABEL_REPEATED


def list_paths(descriptor, message):
    """Yields the path of each field at any depth, except for the alternatives of a oneof that `message` lacks."""
    for field in descriptor.fields:
        if field.containing_oneof is None or field.name in message or field.name == "wait":
            yield (field,)
            if field.message_type:
                inner = get_value(message, (field,)) or {}
                yield from ((field, *path) for path in list_paths(field.message_type, inner))


def get_value(message, path):
    for field in path:
        message = (message or {}).get(field.name)
        message = message[0] if message and is_list(field) else message
    return message


def replace_value(message, path, value):
    """Returns a copy of the message with the value. None removes the field."""
    field = path[0]
    if len(path) > 1:
        value = replace_value(get_value(message, path[:1]) or {}, path[1:], value)
    if value is None:
        return {name: each for name, each in message.items() if name != field.name}
    return {**message, field.name: [value] if is_list(field) and not isinstance(value, list) else value}


def list_longest(field, valid, excess=0):
    """Returns strings or bytes at the field's limit. They start with a valid value, in order to pass syntax checks."""
    if field.type == Field.TYPE_BYTES:
        return [b"\xff" * (n + excess) for n in max_lengths(field)]
    starts = [valid] if valid else ["a", "user:"]
    return [start.ljust(n + excess, "a") for n in max_lengths(field) for start in starts]


def list_elements(field, valid):
    if field.message_type:
        return [{}]
    if field.enum_type:
        return [2**31 - 1, -1, *range(max(field.enum_type.values_by_number) + 2)]
    if field.type in NUMBERS:
        return NUMBERS[field.type]
    boundary = list_longest(field, valid) + list_longest(field, valid, excess=1)
    if field.type == Field.TYPE_BYTES:
        return [*boundary, b"", b"\1", bytes(16), bytes(32), *(b"\1" * n for n in HUGE_LENGTHS)]
    limit = max_lengths(field)[0]
    escaped = "group:".ljust(limit, "\\")  # In canonical form, each backslash takes three bytes.
    return [*boundary, *ODD_STRINGS, escaped, "é" * (limit // 2), *("a" * n for n in HUGE_LENGTHS)]


def repeat_element(element, count):
    """Returns a list of copies that differ in their first string, because many lists reject duplicates."""

    def number(value, i):
        if isinstance(value, dict):
            name = next((name for name in value if isinstance(value[name], str) and name != "grant_id"), None)
            return {**value, name: number(value[name], i)} if name else value
        return f"{value[:-3]}{i:03}" if isinstance(value, str) else value

    return [element, *(number(element, i) for i in range(1, count))]


def list_values(field, valid, is_sample=False):
    """Returns the missing, empty, boundary and huge values of a field whose valid value is `valid`, which may be None.
    The sample has only the missing value and the upper boundary."""
    values = ([] if valid is None else [None]) + list_elements(field, valid)[: 1 if is_sample else None]
    if is_list(field) and not is_sample:
        element = valid or {Field.TYPE_STRING: "user:dev9", Field.TYPE_MESSAGE: {}}.get(field.type, 1)
        values += [repeat_element(element, n + excess) for n in [*max_counts(field), 500] for excess in (0, 1)]
    return values


def list_largest(field, valid):
    """Returns candidates for the field's largest valid value, in ascending order of size."""
    if field.type == Field.TYPE_STRING:
        return sorted(list_longest(field, valid), key=len)
    return []


def encode_varint(number, is_padded):
    number, encoded = number % 2**64, bytearray()
    while number > 127 or (is_padded and len(encoded) < 4):
        encoded.append(number & 127 | 128)
        number >>= 7
    return bytes([*encoded, number])


def encode_protobuf(descriptor, message, is_padded=False):
    """Unlike a protobuf library, this function also writes empty values. `is_padded` lengthens every varint."""
    parts = []
    for field in sorted((descriptor.fields_by_name[name] for name in message), key=lambda field: field.number):
        for value in message[field.name] if is_list(field) else [message[field.name]]:
            if isinstance(value, dict):
                value = encode_protobuf(field.message_type, value, is_padded)
            elif isinstance(value, str):
                value = value.encode(errors="surrogateescape")
            if isinstance(value, bytes):
                parts += encode_varint(field.number << 3 | 2, is_padded), encode_varint(len(value), is_padded), value
            else:
                parts += encode_varint(field.number << 3, is_padded), encode_varint(value, is_padded)
    return b"".join(parts)


def encode_json(message):
    def convert(value):
        if isinstance(value, dict):
            return {name: convert(each) for name, each in value.items()}
        if isinstance(value, list):
            return [convert(each) for each in value]
        if isinstance(value, bytes):
            return base64.b64encode(value).decode()
        return str(value) if isinstance(value, int) and abs(value) > 2**53 else value

    return json.dumps(convert(message), ensure_ascii=False).encode(errors="surrogateescape")
