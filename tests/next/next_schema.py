#!/usr/bin/python3
"""Generates the schemas of the simulated next release.

Usage: next_schema.py PROTO_ROOT PROTOC DESCRIPTORS.binpb MODEL.ini COMMANDS.ini

The schemas have one more command type and one more event type, each with a new field. proto/codecs.py generates the
codecs from them."""

import pathlib
import shutil
import subprocess
import sys
import tempfile

NUMBER = 120  # Must equal NEXT_NUMBER in next.h.
ADDED = {
    "lapse/disk/v1/command.proto": [("in C.\n  oneof type {", f"UnlockCommand note = {NUMBER};")],
    "lapse/v1/grant.proto": [
        ("EVENT_TYPE_UNSPECIFIED = 0;", f"EVENT_NOTED = {NUMBER};"),
        ("message Event {", f"string noted_by = {NUMBER};"),
    ],
}
# The new fields reuse existing struct members, because a changed struct would require a separate build.
MEMBERS = [
    ("model.ini", "lapse.v1.Event", "noted_by = actor"),
    ("command/commands.ini", "lapse.disk.v1.Command", "note = unlock"),
]


def add(text, where, line):
    assert text.count(where) == 1, where
    return text.replace(where, f"{where}\n  {line}")


def main():
    root, protoc, descriptors, *next_configs = sys.argv[1:]
    files = [
        "lapse/disk/v1/command.proto",
        "lapse/disk/v1/snapshot.proto",
        "lapse/v1/grant.proto",
        "lapse/v1/objects.proto",
    ]
    with tempfile.TemporaryDirectory() as temporary:
        protos = pathlib.Path(temporary) / "proto"
        shutil.copytree(
            root,
            protos,
            ignore=lambda _, names: [name for name in names if "." in name and not name.endswith(".proto")],
        )
        for name, lines in ADDED.items():
            text = (protos / name).read_text()
            for where, line in lines:
                text = add(text, where, line)
            (protos / name).write_text(text)
        subprocess.run(
            [protoc, "-I", protos, "--include_imports", f"--descriptor_set_out={descriptors}", *files], check=True
        )
    for (config, section, line), next_config in zip(MEMBERS, next_configs):
        text = (pathlib.Path(root) / config).read_text().replace("../model.ini", pathlib.Path(next_configs[0]).name)
        assert text.count(f"[{section}]") == 1, section
        pathlib.Path(next_config).write_text(text.replace(f"[{section}]", f"[{section}]\n{line}"))


main()
