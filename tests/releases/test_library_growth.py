"""The structs of liblapse can grow without a new soname.

The tests add members to a grant and to the guard's options, as docs/internals/add-a-field.md describes, and compile the
library again. Programs of both versions then run with both libraries against a cluster."""

import json
import re
import shlex
import shutil
import subprocess
import sys

import pytest
from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorSet

from tests.releases import interfaces
from tests.support.harness import BUILD, LONG_LEASES, ROOT, Cluster, run

pytestmark = pytest.mark.no_sanitizer

INCLUDE = "client/lib/include"
SONAME = interfaces.LIBRARY.resolve().name
RESOURCES = "db/orders", "db/member", "db/outcome"
NEW_OPTION = "; bool added; uint8_t added_padding[7]"


def grow(text, start, words, members):
    """Shortens the first `reserved` after `start` by `words`, and inserts `members` after it."""
    found = re.compile(r"reserved\[(\d+)\]").search(text, text.index(start))
    return f"{text[:found.start()]}reserved[{int(found[1]) - words}]{members}{text[found.end():]}"


def generate_with_new_fields(tree, ini):
    """Runs the client's generator for a Grant with two more fields, and returns the completed process."""
    schema = FileDescriptorSet.FromString((BUILD / "proto/described.binpb").read_bytes())
    (grant,) = (message for file in schema.file for message in file.message_type if message.name == "Grant")
    # The new string gets the number of `ticket`, so that the nodes of this build send a value for it.
    (ticket,) = (field for field in grant.field if field.name == "ticket")
    grant.field.add(name="change", number=ticket.number, type=FieldDescriptorProto.TYPE_STRING)
    grant.field.add(name="urgent", number=998, type=FieldDescriptorProto.TYPE_BOOL)
    ticket.number = 999
    (tree / "schema").write_bytes(schema.SerializeToString())
    (tree / "ini").write_text(ini)
    outputs = f"{INCLUDE}/lapse_types.h", "client/rpc.h", "client/rpc.c"
    return run(sys.executable, ROOT / "proto/client_tables.py", "schema", "ini", *outputs, cwd=tree, check=False)


def copy_headers(tree):
    (tree / INCLUDE).mkdir(parents=True)
    for header in interfaces.HEADERS:
        shutil.copy(header, tree / INCLUDE)
    return tree


def add_guard_option(tree, words, members):
    header = tree / INCLUDE / "lapse_guard.h"
    header.write_text(grow(header.read_text(), "struct lapse_guard_options {", words, members))


def build_library(tree):
    """Compiles all sources of the client library with the headers in `tree`, without optimization."""
    entries = json.loads((BUILD / "compile_commands.json").read_text())
    entries = [entry for entry in entries if entry["output"].startswith("client/lib/liblapse-client.a.p/")]
    sources = [tree / entry["file"] if entry["file"] == "client/rpc.c" else entry["file"] for entry in entries]
    command = entries[0]["command"].replace("-isystem ", "-isystem")
    flags = [word for word in shlex.split(command) if re.match("-I|-isystem|-D(?!_FORTIFY)", word)]
    flags += [f"-iquote{directory}" for directory in (tree, ROOT, BUILD)]
    link = re.search(rf"LINK_ARGS = (.*-soname,{SONAME} .*)", (BUILD / "build.ninja").read_text())[1]
    link = [word for word in shlex.split(link) if word != "client/lib/liblapse-client.a"]
    run("cc", *flags, *sources, *link, "-o", tree / SONAME, cwd=BUILD)


def build_probe(tree, *flags):
    source = ROOT / "tests/releases/growth_probe.c"
    run("cc", *flags, f"-I{tree / INCLUDE}", f"-iquote{ROOT}", source, tree / SONAME, "-o", tree / "probe")


def describe_structs(tree):
    """Returns the path of the ABI description of a library that uses the two structs that grow."""
    source = '#include "lapse_guard.h"\nvoid use(struct lapse_guard_options *a, struct lapse_mutation *b) {}\n'
    (tree / "use.c").write_text(source)
    run("cc", "-g", "-shared", f"-I{INCLUDE}", f"-iquote{ROOT}", "use.c", "-o", "use.so", cwd=tree)
    interfaces.write_abi(tree / "abi", tree / "use.so")
    return tree / "abi"


@pytest.fixture(scope="module")
def older(tmp_path_factory):
    tree = copy_headers(tmp_path_factory.mktemp("older"))
    (tree / SONAME).symlink_to(interfaces.LIBRARY)
    build_probe(tree)
    return tree


@pytest.fixture(scope="module")
def newer(tmp_path_factory):
    tree = copy_headers(tmp_path_factory.mktemp("newer"))
    ini = grow((ROOT / "client/lib/schema.ini").read_text(), "\nlapse_grant =", 2, " urgent change")
    assert generate_with_new_fields(tree, ini).stderr == ""
    add_guard_option(tree, 1, NEW_OPTION)
    build_library(tree)
    build_probe(tree, "-DNEXT_RELEASE")
    return tree


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1, settings=LONG_LEASES) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def grants(cluster):
    return [cluster.request_active(resource=resource, ticket="CHG-7") for resource in RESOURCES]


def environment(cluster, library):
    return cluster.environment("proxy1") | {"LD_LIBRARY_PATH": str(library)}


def test_a_program_runs_with_a_newer_library(cluster, grants, older, newer):
    def use(program, library):
        return set(run(program / "probe", "use", env=environment(cluster, library)).stdout.splitlines())

    expected = {*(f"{grant.id} {grant.resource}" for grant in grants), "read: ALLOWS", "drop: OTHER_ACTION"}
    assert use(older, older) == expected
    assert use(older, newer) == expected
    assert use(newer, newer) == expected | {"change: CHG-7"}


def test_an_older_library_clears_a_new_result_and_rejects_a_new_option(cluster, grants, older, newer):
    done = run(newer / "probe", "use", env=environment(cluster, older), check=False)
    assert done.stdout.count("change: unknown") == len(grants)
    assert done.returncode == 1 and "options: a member is set that this version" in done.stderr


def test_no_argument_with_an_unknown_member_is_accepted(older):
    with Cluster(nodes=1, settings=LONG_LEASES) as cluster:
        grants = [cluster.request_active(resource=resource) for resource in RESOURCES]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        with subprocess.Popen([older / "probe", "unknown"], env=environment(cluster, older), **pipes) as probe:
            assert probe.stdout.readline() == b"ready\n"
            # A session that was closed with an unknown member or outcome does not count as terminated.
            for grant, code in zip(grants, (0, 5, 5)):
                cluster.lapse("operator", "revoke", grant.id, "--reason", "laptop lost", code=code)
        assert probe.returncode == 0


def test_a_new_field_is_not_published_automatically(tmp_path):
    tree, ini = copy_headers(tmp_path), (ROOT / "client/lib/schema.ini").read_text()
    done = generate_with_new_fields(tree, ini)
    assert done.returncode == 1 and "is neither listed nor ignored" in done.stderr
    assert generate_with_new_fields(tree, ini + "[lapse.v1.Grant]\nchange = -\nurgent = -\n").returncode == 0
    assert (tree / INCLUDE / "lapse_types.h").read_text() == (BUILD / "client/lapse_types.h").read_text()


def test_every_public_struct_has_reserved_space():
    text = "".join(header.read_text() for header in interfaces.HEADERS)
    structs = re.findall(r"^struct (\w+) \{(.*?)^\}", text, flags=re.M | re.S)
    fixed = {name for name, members in structs if "uint64_t reserved[" not in members}
    assert fixed == {"lapse_bytes", "lapse_guard_history"}


def test_the_abi_check_accepts_new_members_but_not_their_removal(older, newer):
    before, after = describe_structs(older), describe_structs(newer)
    assert interfaces.find_abi_breaks(before, after) == ""
    assert interfaces.find_abi_breaks(after, before) != ""


@pytest.mark.parametrize(
    "words, members", [(0, NEW_OPTION), (2, NEW_OPTION), (1, "; bool added")], ids=["larger", "smaller", "unpadded"]
)
def test_the_abi_check_rejects_a_wrong_addition(older, tmp_path, words, members):
    add_guard_option(copy_headers(tmp_path), words, members)
    assert "lapse_guard_options" in interfaces.find_abi_breaks(describe_structs(older), describe_structs(tmp_path))


def test_the_abi_check_rejects_a_member_in_the_padding_of_a_struct(older, tmp_path):
    header = copy_headers(tmp_path) / INCLUDE / "lapse_guard.h"
    header.write_text(header.read_text().replace("bool incomplete_usage;", "bool incomplete_usage, added;"))
    assert "added" in interfaces.find_abi_breaks(describe_structs(older), describe_structs(tmp_path))
