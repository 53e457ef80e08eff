"""The protobuf schema and the ABI of liblapse are compatible with every recorded release."""

import copy
import pathlib
import re
import tempfile
import unittest

import pytest
from google.protobuf import descriptor_pb2, descriptor_pool

from tests.releases import interfaces
from tests.releases.recording import RELEASES, read_compressed
from tests.support.harness import LAPSED, ROOT, run

pytestmark = pytest.mark.no_sanitizer


def find(items, name):
    return next(item for item in items if item.name == name)


def list_event_members(schema):
    """Returns the names of the fields or values of each type that an event can contain, by the type's full name."""
    pool, members = descriptor_pool.DescriptorPool(), {}
    for file in schema.file:
        pool.Add(file)
    messages = [pool.FindMessageTypeByName("lapse.v1.Event")]
    for message in messages:
        members[message.full_name] = set(message.fields_by_name)
        for field in message.fields:
            if field.message_type:
                messages.append(field.message_type)
            if field.enum_type:
                members[field.enum_type.full_name] = set(field.enum_type.values_by_name)
    return members


class Interfaces(unittest.TestCase):
    def setUp(self):
        self.dir = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def read_current_schema(self):
        interfaces.write_schema(self.dir / "schema")
        return descriptor_pb2.FileDescriptorSet.FromString((self.dir / "schema").read_bytes())

    def test_the_current_version_is_recorded(self):
        version = run(LAPSED, "--version").stdout.split()[1]
        self.assertTrue(RELEASES)
        if re.fullmatch(r"[0-9.]+", version):
            self.assertIn(version, [release.name for release in RELEASES], "see tests/releases/record.py")

    def test_the_schema_is_compatible(self):
        current = self.read_current_schema()
        for release in RELEASES:
            with self.subTest(release=release.name):
                released = descriptor_pb2.FileDescriptorSet.FromString(read_compressed(release / "schema.binpb.xz"))
                self.assertEqual(interfaces.find_schema_breaks(released, current), [])

    def test_the_verifier_lists_exactly_the_additions_to_events(self):
        schemas = [
            descriptor_pb2.FileDescriptorSet.FromString(read_compressed(release / "schema.binpb.xz"))
            for release in RELEASES
        ]
        current = list_event_members(self.read_current_schema())
        added = {
            (type_name, member)
            for schema in schemas
            for type_name, members in list_event_members(schema).items()
            for member in current[type_name] - members
        }
        table = ROOT / "client/audit/auditor/audit_readable.c"
        self.assertEqual(set(re.findall(r'{"([\w.]+)", "(\w+)"}', table.read_text())), added, f"update {table}")

    def test_the_schema_check_accepts_only_additions(self):
        def grant(file):
            return find(file("grant").message_type, "Grant")

        def subject(file):
            return find(grant(file).field, "subject")

        def methods(file):
            return find(file("grants").service, "Grants").method

        def count_breaks(change):
            changed = copy.deepcopy(schema)
            change(lambda name: find(changed.file, f"lapse/v1/{name}.proto"))
            return len(interfaces.find_schema_breaks(schema, changed))

        schema, types = self.read_current_schema(), descriptor_pb2.FieldDescriptorProto
        for name, (change, expected) in {
            "new field": (lambda file: grant(file).field.add(name="added", number=999, type=types.TYPE_BOOL), 0),
            "new enum value": (lambda file: file("grant").enum_type[0].value.add(name="ADDED", number=999), 0),
            "new method": (lambda file: methods(file).add(name="Added"), 0),
            "removed field": (lambda file: grant(file).field.remove(subject(file)), 1),
            "renamed field": (lambda file: setattr(subject(file), "name", "renamed"), 1),
            "renumbered field": (lambda file: setattr(subject(file), "number", 999), 1),
            "other type": (lambda file: setattr(subject(file), "type", types.TYPE_BYTES), 1),
            "repeated field": (lambda file: setattr(subject(file), "label", types.LABEL_REPEATED), 1),
            "renumbered enum value": (lambda file: setattr(file("grant").enum_type[0].value[1], "number", 999), 1),
            "streaming method": (lambda file: setattr(find(methods(file), "Get"), "server_streaming", True), 1),
        }.items():
            with self.subTest(name):
                self.assertEqual(count_breaks(change), expected)

    def test_the_abi_is_compatible_with_releases_of_the_same_soname(self):
        def read_attribute(path, name):
            return re.search(f"{name}='([^']+)'", path.read_text())[1]

        released, current = self.dir / "released.abi", self.dir / "current.abi"
        interfaces.write_abi(current)
        for release in RELEASES:
            released.write_bytes(read_compressed(release / "liblapse.abi.xz"))
            if read_attribute(released, "architecture") != read_attribute(current, "architecture"):
                self.skipTest("the ABI was recorded for another architecture")
            if read_attribute(released, "soname") == read_attribute(current, "soname"):
                report = interfaces.find_abi_breaks(released, current)
                self.assertFalse(
                    report,
                    f"The ABI differs from {release.name}. Undo the change, or increase soversion in "
                    f"client/meson.build.\n{report}",
                )
