"""The protobuf schema and the ABI of liblapse are compatible with every recorded release."""

import copy
import json
import pathlib
import re
import tempfile
import unittest

import pytest
from google.protobuf import descriptor_pb2

from tests.releases import interfaces
from tests.releases.recording import HERE, RELEASES, SUPPORTED_RELEASES
from tests.support.harness import LAPSED, ROOT, run

pytestmark = pytest.mark.no_sanitizer


def find(items, name):
    return next(item for item in items if item.name == name)


class Interfaces(unittest.TestCase):
    def setUp(self):
        self.dir = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def test_the_current_version_is_recorded(self):
        version = run(LAPSED, "--version").stdout.split()[1]
        self.assertTrue(SUPPORTED_RELEASES)
        if not version.endswith("~dev"):
            self.assertIn(version, [release.name for release in RELEASES], "see tests/releases/record.py")

    def test_the_schema_is_compatible(self):
        current = interfaces.compile_schema()
        for release in SUPPORTED_RELEASES:
            with self.subTest(release=release.name):
                released = interfaces.read_schema(release)
                self.assertEqual(interfaces.find_schema_breaks(released, current), [])

    def test_the_verifier_lists_exactly_the_additions_to_events(self):
        current = interfaces.list_event_members(interfaces.compile_schema())
        added = {
            (type_name, member)
            for recording in HERE.glob("*/event.json")
            for type_name, members in json.loads(recording.read_text()).items()
            for member in set(current[type_name]) - set(members)
        }
        table = ROOT / "client/audit/auditor/audit_readable.c"
        self.assertEqual(set(re.findall(r'{"([\w.]+)", "(\w+)"}', table.read_text())), added, f"update {table}")

    def test_an_rpc_can_be_removed_after_a_release_has_deprecated_it(self):
        released, current = interfaces.compile_schema(), interfaces.compile_schema()
        before, after = (
            find(find(schema.file, "lapse/v1/login.proto").service, "Logins").method for schema in (released, current)
        )
        for name in ("List", "ListIssuers"):
            after.remove(find(after, name))
        find(before, "List").options.deprecated = True
        (only_break,) = interfaces.find_schema_breaks(released, current)
        self.assertIn("Logins.ListIssuers", only_break)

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

        schema, types = interfaces.compile_schema(), descriptor_pb2.FieldDescriptorProto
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

        current = self.dir / "current.abi"
        interfaces.write_abi(current)
        for release in SUPPORTED_RELEASES:
            released = release / "liblapse.abi"
            if read_attribute(released, "architecture") != read_attribute(current, "architecture"):
                self.skipTest("the ABI was recorded for another architecture")
            if read_attribute(released, "soname") == read_attribute(current, "soname"):
                report = interfaces.find_abi_breaks(released, current)
                self.assertFalse(
                    report,
                    f"The ABI differs from {release.name}. See docs/internals/add-a-field.md.\n{report}",
                )
