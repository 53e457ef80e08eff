"""Describes the protobuf schema and the ABI of liblapse, and compares them with those of a release. Additions are
compatible."""

import re
import shutil
import tempfile
from xml.etree import ElementTree

from google.protobuf import descriptor_pb2, descriptor_pool, text_format

from tests.support.harness import BUILD, ROOT, run

LIBRARY = BUILD / "client" / "liblapse.so"
HEADERS = [*sorted((ROOT / "client/lib/include").glob("*.h")), ROOT / "base/result.h", BUILD / "client/lapse_types.h"]
# The definitions that the changelog has removed. No program of the previous release uses them, and no stored data
# contains them.
REMOVED = (
    "lapse.handover.v1.Binding.is_sequential",
    "lapse.handover.v1.Guard.has_had_failure",
    "lapse.handover.v1.Guard.is_scope_reduced",
    "lapse.v1.FindOfferResponse.ignores_bindings",
    "lapse.v1.Grants.RevokeAndFollow",
    "lapse.v1.RevokeAndFollowRequest",
    "lapse.v1.RevokeProgress",
    "lapse.v1.StatusResponse.warnings",
    "lapse.v1.SupervisedUnit.UNIT_DATABASE_ACCOUNT",
)
# The fields that have moved into a oneof of their own, which adds presence and keeps their encoding.
GAINED_PRESENCE = " in oneof optional_wait"


def compile_schema():
    """Returns the FileDescriptorSet of the API, the peer protocol and the disk formats."""
    files = sorted(file.relative_to(ROOT / "proto") for file in (ROOT / "proto/lapse").rglob("*.proto"))
    with tempfile.NamedTemporaryFile() as output:
        run("protoc", "-I", ROOT / "proto", f"--descriptor_set_out={output.name}", "--include_imports", *files)
        return descriptor_pb2.FileDescriptorSet.FromString(output.read())


def write_schema(release, schema):
    """Records a FileDescriptorSet in protobuf's text format, with one field, enum value or method per line."""
    definition = re.compile(r"^( +)(field|value|method) {$.*?^\1}$", re.MULTILINE | re.DOTALL)
    text = definition.sub(lambda match: re.sub(r"\n +", " ", match[0]), text_format.MessageToString(schema))
    (release / "schema.txtpb").write_text(text)


def read_schema(release):
    """Returns the FileDescriptorSet that write_schema has recorded."""
    return text_format.Parse((release / "schema.txtpb").read_text(), descriptor_pb2.FileDescriptorSet())


def list_event_members(schema):
    """Returns the names of the fields or values of each type that an event can contain, by the type's full name."""
    pool, members = descriptor_pool.DescriptorPool(), {}
    for file in schema.file:
        pool.Add(file)
    messages = [pool.FindMessageTypeByName("lapse.v1.Event")]
    for message in messages:
        members[message.full_name] = sorted(message.fields_by_name)
        for field in message.fields:
            if field.message_type:
                messages.append(field.message_type)
            if field.enum_type:
                members[field.enum_type.full_name] = sorted(field.enum_type.values_by_name)
    return members


def list_definitions(schema):
    """Returns the properties of each definition of a FileDescriptorSet that must not change, by its full name.

    Names must not change either, because JSON and generated code use them."""
    found = {}

    def add_types(scope, messages, enums):
        for enum in enums:
            found.update({f"{scope}.{enum.name}.{value.name}": f"value {value.number}" for value in enum.value})
        for message in messages:
            name = f"{scope}.{message.name}"
            found[name] = "message"
            for field in message.field:
                label = "repeated " if field.label == field.LABEL_REPEATED else ""
                kind = field.type_name or descriptor_pb2.FieldDescriptorProto.Type.Name(field.type)
                oneof = (
                    f" in oneof {message.oneof_decl[field.oneof_index].name}" if field.HasField("oneof_index") else ""
                )
                packed = f" packed={field.options.packed}" if field.options.HasField("packed") else ""
                found[f"{name}.{field.name}"] = f"{label}{kind} = {field.number}{oneof}{packed}"
            add_types(name, message.nested_type, message.enum_type)

    for file in schema.file:
        add_types(file.package, file.message_type, file.enum_type)
        for service in file.service:
            for method in service.method:
                found[f"{file.package}.{service.name}.{method.name}"] = (
                    f"({'stream ' * method.client_streaming}{method.input_type}) returns "
                    f"({'stream ' * method.server_streaming}{method.output_type})"
                )
    return found


def list_deprecated(schema):
    """Returns the full names of the deprecated methods, messages and enums of the API, each followed by a dot."""
    names = []
    for file in (file for file in schema.file if file.package == "lapse.v1"):
        names += [each.name for each in (*file.message_type, *file.enum_type) if each.options.deprecated]
        for service in file.service:
            names += [f"{service.name}.{method.name}" for method in service.method if method.options.deprecated]
    return tuple(f"lapse.v1.{name}." for name in names)


def find_schema_breaks(released, current):
    """Returns one sentence for each definition of the FileDescriptorSet `released` that `current` has removed or
    changed. The release's programs call changeable RPCs during a rolling upgrade, so only the definitions that the
    release has deprecated, and those in REMOVED, are exempt. test_stable.py protects the stable RPCs beyond that."""
    now, exempt = list_definitions(current), (*list_deprecated(released), *(f"{name}." for name in REMOVED))
    return [
        f"{name} was {was}, and is now {now.get(name, 'missing')}"
        for name, was in list_definitions(released).items()
        if not f"{name}.".startswith(exempt) and now.get(name) not in (was, was + GAINED_PRESENCE)
    ]


def write_abi(path, library=LIBRARY):
    """Writes the exported functions of liblapse and the public types that they use. The file has no paths or line
    numbers."""
    with tempfile.TemporaryDirectory() as installed:
        for header in HEADERS:
            shutil.copy(header, installed)
        run(
            "abidw",
            "--headers-dir",
            installed,
            "--exported-interfaces-only",
            "--drop-private-types",
            "--drop-undefined-syms",
            "--no-corpus-path",
            "--no-comp-dir-path",
            "--no-show-locs",
            "--short-locs",
            "--no-elf-needed",
            "--no-parameter-names",
            "--out-file",
            path,
            library,
        )
    # Without debug information, abidw lists only the symbols, and a comparison would miss every change of a type.
    assert (
        ElementTree.parse(path).find(".//class-decl[@name='lapse_client_options'][@size-in-bits]") is not None
    ), f"{library} has no debug information; configure the build with -Ddebug=true"


class Abi:
    """A file of write_abi. Offsets and sizes are in bits."""

    def __init__(self, path):
        self.xml = ElementTree.parse(path)
        self.types = {element.get("id"): element for element in self.xml.iterfind(".//*[@id]")}
        self.structs = self.xml.findall(".//class-decl[data-member]")

    def size_of(self, declaration):
        found = self.types[declaration.get("type-id")]
        if found.tag == "pointer-type-def":  # abidw 2.6 omits the size of a pointer.
            return int(self.xml.find("abi-instr").get("address-size"))
        return int(found.get("size-in-bits") or self.size_of(next(found.iter("underlying-type"), found)))

    def bits_of(self, member):
        offset = int(member.get("layout-offset-in-bits"))
        return range(offset, offset + self.size_of(member[0]))

    def find_reserved(self):
        """Returns the range that `reserved` occupies, by the name of its struct."""
        return {
            struct.get("name"): self.bits_of(member)
            for struct in self.structs
            for member in struct.findall("data-member/var-decl[@name='reserved']/..")
        }

    def write_without(self, reserved, path):
        """Writes the description without the members in the ranges of find_reserved, provided that they fill their
        range. Implicit padding would be uninitialized, and an older library would reject it as an unknown member."""
        for struct in self.structs:
            bits = reserved.get(struct.get("name"), ())
            members = [member for member in struct.findall("data-member") if bits and self.bits_of(member)[0] in bits]
            if sum(len(self.bits_of(member)) for member in members) == len(bits):
                for member in members:
                    struct.remove(member)
        # abidiff recognizes the format by its first bytes.
        self.xml.write(path, xml_declaration=False)


def find_abi_breaks(released, current):
    """Compares two files of write_abi. Returns the report of abidiff, or "" if the ABI is compatible. New members are
    compatible only in the space that `released` has reserved."""
    released, current = Abi(released), Abi(current)
    reserved = released.find_reserved()
    with tempfile.TemporaryDirectory() as directory:
        released.write_without(reserved, f"{directory}/old")
        current.write_without(reserved, f"{directory}/new")
        done = run("abidiff", "--no-default-suppression", "--no-added-syms", "old", "new", cwd=directory, check=False)
    return f"abidiff exited with code {done.returncode}:\n{done.stdout}{done.stderr}" if done.returncode else ""
