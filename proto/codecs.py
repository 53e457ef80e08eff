#!/usr/bin/python3
"""Generates C functions that encode and decode protobuf messages as plain structs
(docs/design/store.md#schemas-and-codecs).

  codecs.py DESCRIPTORS MESSAGES.ini OUTPUT.h OUTPUT.c

Each section of MESSAGES.ini names a message of the descriptors. For each one, the script generates these functions,
which do not allocate memory:

  void NAME_write(struct wire_writer *out, const struct STRUCT *value)
      Encodes the fields in ascending order, and omits empty fields.
  void NAME_put(struct wire_writer *out, uint32_t number, const struct STRUCT *value)
      Encodes the message as a field of an outer message. Writes nothing if `value` is NULL.
  bool NAME_read(struct slice bytes, struct STRUCT *value)
      Decodes into a zeroed struct. Returns false unless the bytes are exactly as NAME_write encodes them; the struct's
      contents are then undefined.

A field maps to the struct member of the same name. A repeated field maps to an array, whose size is the limit, and to
the count n_MEMBER. A number in a oneof also has the flag has_MEMBER, because it can be present and 0.

MESSAGES.ini has one section for the whole file, and one for each message:

  [codec]
  include = HEADERS          The headers that declare the structs.
  header = HEADERS           The headers that OUTPUT.c includes, among them OUTPUT.h.
  uses = OTHER.ini           Another file whose codecs may be used for fields. The path is relative to MESSAGES.ini.
  numbers = lapse.v1:FIELD   Declares constants for a package's field numbers, such as FIELD_EVENT_GRANT for
                             Event.grant.

  [lapse.disk.v1.GrantTerms]
  prefix = terms             The prefix of the functions. The default is the message's name, such as grant_terms.
  struct = grant             The name of the struct; the default is the prefix. With "new" or "new:grant", OUTPUT.h
                             declares the struct.
  only = write               Generates only the encoder (write) or only the decoder (read). The default is both.
  clear = yes                Also generates NAME_clear(value), which resets the struct as if it had been decoded from an
                             empty message. It does not clear the elements of lists.
  parts = own:1 shared:8     Also generates NAME_write_own for fields 1 to 7, and NAME_write_shared for the other
                             fields.
  check = yes                NAME_read also validates the result with a hand-written function, bool NAME_check(value).
  union = FIELD              Makes the struct a tagged union. FIELD is an enum that determines which other fields may be
                             present. Add the following line for each enum value that has such fields.
  VALUE = FIELD FIELD        Puts these fields into the member `value`, of type struct NAME_value. Their numbers must be
                             greater than those of the fields that all enum values share. The word member:MEMBER
                             replaces `value` in both names.
  hash = yes                 Also generates uint64_t NAME_hash(hash, value). Each nested message needs this option, too.
  oneof = ONEOF              With struct = new, declares a tagged union of the messages in this oneof, exactly one of
                             which is required. It generates `enum NAME_ONEOF`, the member ONEOF, NAME_ONEOF_name(), and
                             a `struct NAME_ALTERNATIVE` for each alternative. NAME_read zeroes the alternative that it
                             decodes. In an alternative, a message of another package gets the option `encoded`.
  ALTERNATIVE.FIELD = OPTIONS
                             Sets the options of a field of an alternative. *.FIELD applies to all alternatives.
  accessors = FIELD FIELD    Generates NAME_has_FIELD, NAME_get_FIELD and NAME_set_FIELD for fields that have the same
                             meaning in several alternatives. The name `object` selects the message of another package.
  layout = yes               Generates a `struct message_layout` for this message and for each message that it can
                             contain.

A line FIELD = OPTIONS in a message's section sets these options for one field:

  MEMBER          The member's name, or a path such as binding.spiffe_id, if it differs from the field's name. "."
                  stores the fields of a nested message in the same struct.
  -               The struct has no such member. The field is never encoded, and the decoder rejects it.
  max:N           The maximum value of a number, length of a string, or count of a repeated message.
  required        The decoder rejects a message without this field.
  always:N        The field always has the value N, and the struct has no member for it.
  text            The decoder rejects a value for which slice_is_text() is false.
  ahead           The field is a time from a caller, which may be negative (time_of_caller). Other numbers may not be
                  negative.
  pointer         The member points to the nested message, and is NULL if the message is absent.
  encoded         The member is a slice of the encoded nested message. The code that decodes it must validate it.
  list            The member points to an array of any length. NAME_read allocates it in `arena`, its third argument.
  count:MEMBER    The member that holds the count of a repeated field, if it is not n_MEMBER.
  walk            The member is a slice of a repeated field's items, each encoded by NAME_put. NAME_read validates the
                  items without storing them, so that ITEM_next(&slice, &item) later returns false only at the end.
  write:FUNCTION  FUNCTION(out, number, value) encodes the field.
  type:STRUCT     With struct = new, sets the type of a member that is not a slice, or is a smaller number
                  (type:uint8_t).
  enum:ENUM       With struct = new, gives the member this enum type.
  unhashed        NAME_hash omits the field.
"""
import configparser
import pathlib
import re
import sys

from google.protobuf import descriptor_pb2

Field = descriptor_pb2.FieldDescriptorProto
NUMBERS = {
    Field.TYPE_UINT32: "uint32_t",
    Field.TYPE_UINT64: "uint64_t",
    Field.TYPE_INT64: "int64_t",
    Field.TYPE_BOOL: "bool",
    Field.TYPE_ENUM: "uint32_t",
    Field.TYPE_FIXED64: "uint64_t",
}
FLAGS = {"ahead", "encoded", "list", "pointer", "required", "text", "unhashed", "walk"}


def snake(name):
    return re.sub(r"(?<!^)(?=[A-Z])", "_", name).lower()


def read_case(member, test, required):
    counted = "            missing--;\n" if required else ""
    return (
        f"        case {member.number}: /* {member.field.name} */\n            ok = {test};\n"
        f"{counted}            break;\n"
    )


class Schema:
    """All messages and the values of all enums, indexed by full name."""

    def __init__(self, path):
        self.messages, self.enums = {}, {}
        with open(path, "rb") as file:
            for proto in descriptor_pb2.FileDescriptorSet.FromString(file.read()).file:
                self.add(f".{proto.package}", proto.message_type, proto.enum_type)

    def add(self, scope, messages, enums):
        self.enums.update({f"{scope}.{e.name}": {v.name: v.number for v in e.value} for e in enums})
        for message in messages:
            self.messages[f"{scope}.{message.name}"] = message
            self.add(f"{scope}.{message.name}", message.nested_type, message.enum_type)


class Member:
    """A field and the struct member that stores its value."""

    def __init__(self, field, words):
        self.field, self.number, self.name = field, field.number, field.name
        self.repeated = field.label == Field.LABEL_REPEATED
        self.optional = field.HasField("oneof_index") and field.type in NUMBERS
        self.options = {}
        for word in words.split():
            key, colon, value = word.partition(":")
            if colon or word in FLAGS:
                self.options[key] = value
            else:
                self.name = word
        self.is_message = field.type == Field.TYPE_MESSAGE and "encoded" not in self.options
        self.left_out = self.name == "-"
        self.required = "required" in self.options or "always" in self.options
        self.at = "value" if self.name == "." else f"&value->{self.name}"
        path, _, last = self.name.rpartition(".")
        self.count = "value->" + self.options.get("count", f"{path}.n_{last}" if path else f"n_{last}")

    def __contains__(self, option):
        return option in self.options


class Codec:
    def __init__(self, full_name, section, schema, codecs):
        if "." + full_name not in schema.messages:
            sys.exit(f"{full_name}: message not found in the descriptors")
        self.full_name, self.schema, self.codecs = full_name, schema, codecs
        self.message = schema.messages["." + full_name]
        words = dict(section)
        self.name = words.pop("prefix", snake(self.message.name))
        self.struct = words.pop("struct", self.name)
        self.only = words.pop("only", "")
        self.clears = words.pop("clear", "") == "yes"
        self.parts = [
            (part, int(first)) for part, first in (word.split(":") for word in words.pop("parts", "").split())
        ]
        self.declares, _, declared = (
            self.struct.partition(":") if self.struct.startswith("new") else ("", "", self.struct)
        )
        self.struct = declared or self.name
        self.checks = words.pop("check", "") == "yes"
        self.hashes = words.pop("hash", "") == "yes"
        self.walked = False
        self.linkage = ""
        self.union = words.pop("union", "")
        fields = sorted(self.message.field, key=lambda f: f.number)
        if "fields" in words:
            wanted = words.pop("fields").split()
            fields = [field for field in fields if field.name in wanted]
        self.variants = self.take_variants(fields, words) if self.union else []
        elsewhere = {m.field.name for variant in self.variants for m in variant.members}
        words = {field: words[field] for field in words if field not in elsewhere}
        self.members = [Member(field, words.pop(field.name, "")) for field in fields if field.name not in elsewhere]
        if words:
            sys.exit(f"{full_name} has no field {', '.join(words)}")
        if self.only != "write" and any(m.optional for m in self.members):
            sys.exit(f"{full_name}: decoding a number in a oneof is not supported")

    def take_variants(self, fields, words):
        """Returns a codec for each value of the union's tag that has fields."""
        tag = next(field for field in fields if field.name == self.union)
        variants = []
        for value, number in self.schema.enums[tag.type_name].items():
            names, _, member = words.pop(value, "").partition(" member:")
            if names:
                member = member or value.lower()
                section = {field: words[field] for field in names.split() if field in words}
                section.update(prefix=f"{self.name}_{member}", struct="new", fields=names)
                variant = Codec(self.full_name, section, self.schema, self.codecs)
                variant.full_name, variant.value, variant.tag = f"{self.full_name} {value}", value, number
                variant.member = member
                self.codecs[variant.full_name] = variant
                variants.append(variant)
        return variants

    def inner(self, member):
        """Returns the codec of a field that is a message."""
        name = member.field.type_name[1:]
        if name not in self.codecs:
            sys.exit(f"{self.full_name}.{member.field.name} needs a section [{name}]")
        return self.codecs[name]

    def needs_arena(self):
        return any(
            not m.left_out and ("list" in m or (m.is_message and self.inner(m).needs_arena())) for m in self.members
        )

    # --- Header -------------------------------------------------------------------------------------------------------

    def c_type(self, m):
        if "walk" in m:
            return "struct slice"
        if m.is_message:
            return f"struct {self.inner(m).struct}"
        if "enum" in m:
            return f"enum {m.options['enum']}"
        if "type" in m:
            return m.options["type"] if m.options["type"].endswith("_t") else f"struct {m.options['type']}"
        return NUMBERS.get(m.field.type, "struct slice")

    def member_lines(self):
        lines = []
        for m in self.members:
            if m.left_out or "always" in m:
                continue
            kind = self.c_type(m)
            size = f"[{m.options['max']}]" if m.repeated and "walk" not in m else ""
            kind = f"const {kind} *" if "pointer" in m else kind + " "
            lines.append(f"    {kind}{m.name}{size};" + (f"\n    uint32_t n_{m.name};" if m.repeated else ""))
        return lines

    def declaration(self):
        return f"struct {self.struct} {{\n" + "\n".join(self.member_lines()) + "\n};\n"

    def writer(self, part=""):
        return f"{self.linkage}void {self.name}_write{part}(struct wire_writer *out, const struct {self.struct} *value)"

    def reader(self):
        arena = ", struct arena *arena" if self.needs_arena() else ""
        return f"{self.linkage}bool {self.name}_read(struct slice bytes, struct {self.struct} *value{arena})"

    def hasher(self):
        return f"{self.linkage}uint64_t {self.name}_hash(uint64_t hash, const struct {self.struct} *value)"

    def walker(self):
        return f"bool {self.name}_next(struct slice *list, struct {self.struct} *value)"

    def prototypes(self):
        text = f"/* {self.full_name} */\n" + (self.declaration() if self.declares else f"struct {self.struct};\n")
        if self.only != "read":
            text += "".join(self.writer(part) + ";\n" for part in ["", *("_" + part for part, _ in self.parts)])
            text += (
                f"void {self.name}_put(struct wire_writer *out, uint32_t number, const struct {self.struct} *value);\n"
            )
        text += self.reader() + " LAPSE_MUST_USE;\n" if self.only != "write" else ""
        text += self.hasher() + ";\n" if self.hashes else ""
        text += self.walker() + ";\n" if self.walked else ""
        text += f"bool {self.name}_check(const struct {self.struct} *value);\n" if self.checks else ""
        text += f"void {self.name}_clear(struct {self.struct} *value);\n" if self.clears else ""
        return text

    # --- Encoding -----------------------------------------------------------------------------------------------------

    def put(self, m):
        if "write" in m:
            return f"    {m.options['write']}(out, {m.number}, value);\n"
        if "always" in m:
            return f"    wire_put_uint(out, {m.number}, {m.options['always']});\n"
        if "walk" in m:
            return f"    write_items(out, value->{m.name});\n"
        if m.repeated:
            item = f"value->{m.name}[i]"
            return f"    for (uint32_t i = 0; i < {m.count}; i++)\n" + self.put_one(
                m, item, f"&{item}", "        ", True
            )
        if "pointer" in m:
            return f"    if (value->{m.name} != NULL)\n" + self.put_one(m, "", f"value->{m.name}", "        ", True)
        if m.optional:
            return (
                f"    if (value->has_{m.name})\n"
                f"        wire_put_present_uint(out, {m.number}, (uint64_t)value->{m.name});\n"
            )
        return self.put_one(m, f"value->{m.name}", m.at, "    ", False)

    def put_one(self, m, value, address, indent, always):
        kind = m.field.type
        if m.is_message:
            macro = "WRITE_MESSAGE" if always else "WRITE_MESSAGE_FILLED"
            return f"{indent}{macro}(out, {m.number}, {self.inner(m).name}_write(out, {address}));\n"
        if kind == Field.TYPE_FIXED64:
            return f"{indent}wire_put_fixed64(out, {m.number}, {value});\n"
        if kind in NUMBERS:
            return f"{indent}wire_put_uint(out, {m.number}, (uint64_t){value});\n"
        return f"{indent}{'WRITE_STRING' if kind == Field.TYPE_STRING else 'WRITE_BYTES'}(out, {m.number}, {value});\n"

    def write_body(self):
        put = f"""void {self.name}_put(struct wire_writer *out, uint32_t number, const struct {self.struct} *value)
{{
    if (value != NULL)
        WRITE_MESSAGE(out, number, {self.name}_write(out, value));
}}
"""
        if not self.parts:
            return self.write_range("", 0, 1 << 29) + "\n" + put
        ends = [first for _, first in self.parts[1:]] + [1 << 29]
        bodies = [self.write_range("_" + part, first, end) for (part, first), end in zip(self.parts, ends)]
        calls = "".join(f"    {self.name}_write_{part}(out, value);\n" for part, _ in self.parts)
        return "\n".join(bodies + [f"{self.writer()}\n{{\n{calls}}}\n", put])

    def write_fields(self, first, end):
        return "".join(self.put(m) for m in self.members if not m.left_out and first <= m.number < end)

    def write_range(self, part, first, end):
        fields = self.write_fields(first, end)
        if self.variants:
            cases = (
                f"    case {v.tag}: /* {v.value} */\n        {v.name}_write(out, &value->{v.member});\n"
                "        break;\n"
                for v in self.variants
            )
            fields += f"    switch ((uint32_t)value->{self.tag()}) {{\n{''.join(cases)}    }}\n"
        return f"{self.writer(part)}\n{{\n{fields}}}\n"

    # --- Decoding -----------------------------------------------------------------------------------------------------

    def tag(self):
        return next(m.name for m in self.members if m.field.name == self.union)

    def read_variant(self):
        """Returns the C function that decodes the fields that depend on the tag."""
        cases = (
            f"    case {v.tag}: /* {v.value} */\n"
            f"        return {v.name}_read(rest, READ_PART(value->{v.member}));\n"
            for v in self.variants
        )
        return f"""static bool {self.name}_read_variant(struct slice rest, struct {self.struct} *value)
{{
    switch ((uint32_t)value->{self.tag()}) {{
{''.join(cases)}    default:
        return rest.len == 0;
    }}
}}

"""

    def walk_body(self):
        return f"""{self.walker()}
{{
    struct wire_field field;
    if (!wire_take(list, &field))
        return false;
    bool ok = {self.name}_read(field.bytes, READ_PART(*value));
    CHECK(ok); /* The items were validated when the list was decoded. */
    return true;
}}
"""

    def walk(self, m):
        inner = (
            f"{self.inner(m).name}_read(field.bytes, &(struct {self.inner(m).struct}){{0}})"
            if m.is_message
            else "field.value > 0"
        )
        wire = "WIRE_BYTES" if m.is_message else "WIRE_VARINT"
        return (
            f"{m.count} < {m.options.get('max', 'UINT32_MAX')} && field.type == {wire} && {inner} && "
            f"read_item(&value->{m.name}, &{m.count}, at, in.at)"
        )

    def take(self, m):
        if "walk" in m:
            return self.walk(m)
        if "always" in m:
            return f"field.type == WIRE_VARINT && field.value == {m.options['always']}"
        if not m.repeated:
            return self.take_one(m, f"value->{m.name}", m.at)
        item = f"value->{m.name}[{m.count}++]"
        if m.is_message:
            item = f"*READ_ITEM(value->{m.name}, {m.count})"
        if "list" in m:
            return f"READ_LIST(arena, &in, {m.number}, value->{m.name}, {m.count}) && " + self.take_one(
                m, item, item.removeprefix("*") if m.is_message else "&" + item
            )
        return f"{m.count} < ARRAY_LEN(value->{m.name}) && " + self.take_one(
            m, item, item.removeprefix("*") if m.is_message else "&" + item
        )

    def take_one(self, m, value, address):
        kind, most = m.field.type, m.options.get("max")
        if m.is_message:
            inner = self.inner(m)
            filled = "" if m.repeated else " && field.bytes.len > 0"
            return (
                f"field.type == WIRE_BYTES{filled} && {inner.name}_read(field.bytes, "
                f"{address}{', arena' if inner.needs_arena() else ''})"
            )
        if "ahead" in m:
            return f"read_moment(&field, &{value})"
        if kind in NUMBERS:
            most = str(max(self.schema.enums[m.field.type_name].values())) if kind == Field.TYPE_ENUM else most
            wire = "WIRE_FIXED64" if kind == Field.TYPE_FIXED64 else "WIRE_VARINT"
            return f"READ_NUMBER(&field, {wire}, {most or 'UINT64_MAX'}, {value})"
        macro = "READ_STRING" if kind == Field.TYPE_STRING else "READ_BYTES"
        return f"{macro}(&field, {most or 'SIZE_MAX'}, {value})" + (
            " && slice_is_text(field.bytes, false)" if "text" in m else ""
        )

    def read_cases(self):
        """Returns the `case` of each field, and the number of required fields."""
        read = [m for m in self.members if not m.left_out]
        return "".join(read_case(m, self.take(m), m.required) for m in read), sum(m.required for m in read)

    def read_body(self):
        read = [m for m in self.members if not m.left_out]
        again = " || ".join(f"last == {m.number}" for m in read if m.repeated)
        order = f"field.number > last || (field.number == last && ({again}))" if again else "field.number > last"
        cases, required = self.read_cases()
        loop, split, end = "while (wire_next(&in, &field))", "", "!in.failed"
        if self.variants or any("walk" in m for m in read):
            loop = "for (const uint8_t *at = in.at; wire_next(&in, &field); at = in.at)"
        if self.variants:
            first = min(m.number for v in self.variants for m in v.members)
            split = (
                f"        if (field.number >= {first}) {{\n            rest = slice_of(at, (size_t)(in.end - at));\n"
                "            break;\n        }\n"
            )
        end += " && missing == 0" if required else ""
        end += f" && {self.name}_read_variant(rest, value)" if self.variants else ""
        end += f" && {self.name}_check(value)" if self.checks else ""
        return f"""{self.read_variant() if self.variants else ""}{self.reader()}
{{
    struct wire_reader in = wire_reader(bytes);
    struct wire_field field;
    uint32_t last = 0{f", missing = {required}" if required else ""};
{"    struct slice rest = {0};" + chr(10) if self.variants else ""}    {loop} {{
{split}        bool ok = {order};
        switch (ok ? field.number : 0) {{
{cases}        default:
            ok = false;
        }}
        if (!ok)
            return false;
        last = field.number;
    }}
    return {end};
}}
"""

    def clear_body(self):
        members = [m.count if m.repeated else f"value->{m.name}" for m in self.members if not m.left_out]
        lines = "".join(f"    memset(&{member}, 0, sizeof {member});\n" for member in members)
        return f"void {self.name}_clear(struct {self.struct} *value)\n{{\n{lines}}}\n"

    def hash_fields(self):
        lines = []
        for m in self.members:
            if m.repeated:
                sys.exit(f"{self.full_name}.{m.field.name}: a repeated field cannot be hashed")
            if "unhashed" in m:
                continue
            if m.is_message:
                lines.append(f"{self.inner(m).name}_hash(hash, {m.at})")
            elif m.field.type in NUMBERS:
                lines.append(f"hash_number_field(hash, {m.number}, (uint64_t)value->{m.name})")
            else:
                lines.append(f"HASH_BYTES(hash, {m.number}, value->{m.name})")
        return "".join(f"    hash = {line};\n" for line in lines)

    def hash_body(self):
        return f"{self.hasher()}\n{{\n{self.hash_fields()}    return hash;\n}}\n"

    def bodies(self):
        parts = [
            (self.only != "read", self.write_body),
            (self.only != "write", self.read_body),
            (self.walked, self.walk_body),
            (self.clears, self.clear_body),
            (self.hashes, self.hash_body),
        ]
        return "\n".join(body() for wanted, body in parts if wanted)


class OneofCodec(Codec):
    """A message with common fields and a oneof of messages, as a tagged union. The oneof has the lower field
    numbers."""

    def __init__(self, full_name, section, schema, codecs):
        words = dict(section)
        self.oneof, self.accessors = words.pop("oneof"), words.pop("accessors", "").split()
        self.layouts = list(self.contained(schema, "." + full_name, set())) if words.pop("layout", "") == "yes" else []
        inner = {key: words.pop(key) for key in list(words) if "." in key}
        super().__init__(full_name, words, schema, codecs)
        self.alternatives = [m for m in self.members if m.field.HasField("oneof_index")]
        self.members = [m for m in self.members if m not in self.alternatives]
        self.enum = f"enum {self.name}_{self.oneof}"
        self.own = {}
        for alternative in self.alternatives:
            if alternative.field.type_name not in self.own:
                self.own[alternative.field.type_name] = self.make_codec(alternative, inner)
            alternative.codec = self.own[alternative.field.type_name]
        known = {f"{owner}.{m.name}" for a in self.alternatives for m in a.codec.members for owner in (a.name, "*")}
        if set(inner) - known:
            sys.exit(f"{full_name} has no field {', '.join(set(inner) - known)}")
        self.filled = [a for a in self.alternatives if a.codec.members]  # C has no empty structs.

    def is_object(self, field):
        return (
            field.type == Field.TYPE_MESSAGE
            and field.type_name[1:].rpartition(".")[0] != self.full_name.rpartition(".")[0]
        )

    def make_codec(self, alternative, inner):
        section = {"prefix": f"{self.name}_{alternative.name}", "struct": "new"}
        for field in self.schema.messages[alternative.field.type_name].field:
            words = [inner.get(f"{owner}.{field.name}", "") for owner in ("*", alternative.name)]
            section[field.name] = " ".join(words + ["encoded"] * self.is_object(field))
        codec = Codec(alternative.field.type_name[1:], section, self.schema, self.codecs)
        codec.linkage = "static "
        return codec

    def switch(self, statement):
        cases = (
            f"    case {a.number}: /* {a.field.name} */\n        {statement(a)};\n        break;\n"
            for a in self.alternatives
            if statement(a)
        )
        return f"    switch ((uint32_t)value->{self.oneof}) {{\n{''.join(cases)}    }}\n"

    # --- Header -------------------------------------------------------------------------------------------------------

    def member_lines(self):
        union = [f"        struct {a.codec.struct} {a.name};" for a in self.filled]
        return [f"    {self.enum} {self.oneof};", *super().member_lines(), "    union {", *union, "    };"]

    def declaration(self):
        values = [(a.name, a.number) for a in self.alternatives] + [("last", self.alternatives[-1].number)]
        enum = "".join(f"    {self.name}_{name} = {number},\n".upper() for name, number in values)
        structs = "".join(codec.declaration() for codec in self.own.values() if codec.members)
        return f"{self.enum} {{\n{enum}}};\n{structs}{super().declaration()}"

    def prototypes(self):
        text = super().prototypes() + "".join(
            f"{signature};\n" for _, functions in self.helpers() for signature, _ in functions
        )
        if self.layouts:
            text += "".join(f"extern const struct message_layout {layout_name(name)};\n" for name in self.layouts)
            text += (
                f"#define {self.name.upper()}_LAYOUT_FIELDS "
                f"{sum(len(self.schema.messages[name].field) for name in self.layouts)}\n"
            )
        return text

    # --- Source -------------------------------------------------------------------------------------------------------

    def write_fields(self, first, end):
        def write(a):
            fields = f"{a.codec.name}_write(out, &value->{a.name})" if a.codec.members else "(void)0"
            return f"WRITE_MESSAGE(out, {a.number}, {fields})"

        return self.switch(write) + super().write_fields(first, end)

    def read_cases(self):
        def read(a):
            fields = (
                f"{a.codec.name}_read(field.bytes, READ_PART(value->{a.name}))"
                if a.codec.members
                else "field.bytes.len == 0"
            )
            return f"READ_ALTERNATIVE(&field, value->{self.oneof}) && {fields}"

        cases, required = super().read_cases()
        return "".join(read_case(a, read(a), True) for a in self.alternatives) + cases, required + 1

    def hash_fields(self):
        tag = f"    hash = hash_number_field(hash, 0, value->{self.oneof});\n"
        return (
            tag
            + self.switch(lambda a: a.codec.members and f"hash = {a.codec.name}_hash(hash, &value->{a.name})")
            + super().hash_fields()
        )

    def helpers(self):
        """Yields a table, and the signature and body of each function that uses the table."""
        tag, struct = self.oneof, f"struct {self.struct}"
        names = "".join(f'    [{a.number}] = "{a.field.name.upper()}",\n' for a in self.alternatives)
        yield f"static const char *const names[] = {{\n{names}}};\n", [
            (
                f"const char *{self.name}_{tag}_name({self.enum} {tag})",
                f'return (size_t){tag} < ARRAY_LEN(names) && names[{tag}] != NULL ? names[{tag}] : "UNKNOWN";',
            )
        ]
        for name in self.accessors:
            found = [
                (a, m)
                for a in self.alternatives
                for m in a.codec.members
                if m.name == name or (name == "object" and self.is_object(m.field))
            ]
            (kind,) = {a.codec.c_type(m) for a, m in found}
            offsets = "".join(f"    [{a.number}] = offsetof({struct}, {a.name}.{m.name}),\n" for a, m in found)
            table, has = f"{name}_offsets", f"{self.name}_has_{name}"
            yield f"static const uint16_t {table}[] = {{\n{offsets}}};\n", [
                (
                    f"bool {has}({self.enum} {tag})",
                    f"return (size_t){tag} < ARRAY_LEN({table}) && {table}[{tag}] != 0;",
                ),
                (
                    f"{kind} {self.name}_get_{name}(const {struct} *value)",
                    f"if (!{has}(value->{tag}))\n        return ({kind}){{0}};\n"
                    f"    return *(const {kind} *)((const char *)value + {table}[value->{tag}]);",
                ),
                (
                    f"void {self.name}_set_{name}({struct} *value, {kind} {name})",
                    f"CHECK({has}(value->{tag}));\n    *({kind} *)((char *)value + {table}[value->{tag}]) = {name};",
                ),
            ]

    def contained(self, schema, name, seen):
        """Yields the full names of a message and of all messages that it can contain."""
        if name not in seen:
            seen.add(name)
            yield name
            for field in schema.messages[name].field:
                if field.type == Field.TYPE_MESSAGE:
                    yield from self.contained(schema, field.type_name, seen)

    def layout_body(self, name):
        fields = self.schema.messages[name].field
        rows = "".join(
            f"{{{f.number}, {'&' + layout_name(f.type_name) if f.type == Field.TYPE_MESSAGE else 'NULL'}}}, "
            for f in fields
        )
        return (
            f"const struct message_layout {layout_name(name)} = {{(const struct field_layout[]){{{rows}{{0, "
            "NULL}}};\n"
        )

    def bodies(self):
        parts = []
        for codec in self.own.values():
            if codec.members:
                parts += [codec.write_range("", 0, 1 << 29), codec.read_body()] + (
                    [codec.hash_body()] if self.hashes else []
                )
        parts.append(super().bodies())
        for table, functions in self.helpers():
            parts += [table, *(f"{signature}\n{{\n    {body}\n}}\n" for signature, body in functions)]
        return "\n".join(parts + [self.layout_body(name) for name in self.layouts])


def layout_name(full_name):
    """Returns layout_disk_command for .lapse.disk.v1.Command, and layout_policy for .lapse.v1.Policy."""
    return "_".join(["layout"] + [snake(part) for part in full_name.split(".")[2:] if part != "v1"])


def numbers(schema, package, prefix):
    """Returns a C enum of the field numbers of all messages in a package."""
    for name, message in schema.messages.items():
        if name.rpartition(".")[0] == "." + package and message.field:
            lines = (
                f"    {prefix}_{snake(message.name)}_{field.name} = {field.number},".upper() for field in message.field
            )
            yield "enum {\n" + "\n".join(lines) + "\n};\n"


def read_config(path):
    config = configparser.ConfigParser(interpolation=None)
    config.optionxform = str  # Keys keep their case, because enum values are upper case.
    with open(path) as file:
        config.read_file(file)
    return config


def main():
    descriptors, messages, header, source = sys.argv[1:]
    config = read_config(messages)
    includes = "".join(f'#include "{name}"\n' for name in config["codec"]["include"].split())
    schema, codecs = Schema(descriptors), {}
    used = [read_config(pathlib.Path(messages).parent / name) for name in config["codec"].get("uses", "").split()]
    for sections in [*used, config]:
        elsewhere = set(codecs)
        for name in sections.sections():
            if name != "codec":
                codecs[name] = (OneofCodec if "oneof" in sections[name] else Codec)(
                    name, sections[name], schema, codecs
                )
    written = [codec for name, codec in codecs.items() if name not in elsewhere]
    for codec in codecs.values():
        for member in codec.members:
            if "walk" in member and member.is_message:
                codec.inner(member).walked = True
    with open(header, "w") as file:
        file.write("/* Generated by proto/codecs.py, which documents these functions. */\n#pragma once\n")
        file.write(
            includes
            + "\n"
            + "".join("".join(numbers(schema, *word.split(":"))) for word in config["codec"].get("numbers", "").split())
            + "\n".join(codec.prototypes() for codec in written)
        )
    with open(source, "w") as file:
        file.write("".join(f'#include "{name}"\n' for name in config["codec"]["header"].split()))
        file.write('#include "proto/codec_fields.h"\n\n')
        file.write("\n".join(codec.bodies() for codec in written))


main()
