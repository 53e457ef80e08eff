"""Generates the API reference from lapse/v1/*.proto and their comments."""

import pathlib
import re
import subprocess
import tempfile

from google.protobuf import descriptor_pb2

ABOUT = """Every node serves the gRPC API over mutual TLS on port 7400, and supports server reflection. The package
`liblapse-dev` installs the `.proto` files in `/usr/share/lapse/proto`. Clients without gRPC can use the
[JSON API](../../../docs/reference/json-api.md). The [error reference](../../../docs/reference/errors.md) explains the
status codes."""
MESSAGES, ENUMS, SERVICES = 4, 5, 6  # Field numbers in FileDescriptorProto, which identify the locations of comments.
NUMBERS = {kind: name[5:].lower() for name, kind in descriptor_pb2.FieldDescriptorProto.Type.items()}


def descriptors(folder):
    with tempfile.TemporaryDirectory() as scratch:
        out = pathlib.Path(scratch) / "set"
        subprocess.run(
            [
                "protoc",
                f"-I{folder}",
                "--include_source_info",
                f"--descriptor_set_out={out}",
                *sorted(folder.glob("lapse/v1/*.proto")),
            ],
            check=True,
        )
        return descriptor_pb2.FileDescriptorSet.FromString(out.read_bytes()).file


class Page:
    def __init__(self, file, homes):
        self.file, self.homes = file, homes
        self.comments = {
            tuple(place.path): place.leading_comments + place.trailing_comments
            for place in file.source_code_info.location
        }

    def comment(self, *path):
        """Returns the comment at `path` as Markdown, with its wrapped lines joined."""
        text = self.comments.get(path, "").strip()
        return re.sub(r"([<>*_|^])", r"\\\1", re.sub(r"\n(?! ?\n)\s*", " ", text))

    def link(self, type_name):
        name = type_name.rsplit(".", 1)[-1]
        home = self.homes.get(name)
        return f"[{name}]({home}.md#{name.lower()})" if home else f"`{name}`"

    def service(self, i, service):
        yield f"## {service.name}\n\n{self.comment(SERVICES, i)}"
        for j, method in enumerate(service.method):
            stream = "a stream of " if method.server_streaming else ""
            yield f"### {service.name}.{method.name}\n\n{self.comment(SERVICES, i, 2, j)}"
            yield f"{self.link(method.input_type)} → {stream}{self.link(method.output_type)}"

    def message(self, i, message):
        yield f"## {message.name}\n\n{self.comment(MESSAGES, i)}"
        rows = [
            f"| {field.number} | `{field.name}` | {self.type(field)} | {self.comment(MESSAGES, i, 2, j)} |"
            for j, field in enumerate(message.field)
        ]
        if rows:
            yield "\n".join(["| Number | Field | Type | Description |", "|---|---|---|---|", *rows])

    def type(self, field):
        many = "list of " if field.label == field.LABEL_REPEATED else ""
        return many + (self.link(field.type_name) if field.type_name else NUMBERS[field.type])

    def enum(self, i, enum):
        yield f"## {enum.name}\n\n{self.comment(ENUMS, i)}"
        rows = [
            f"| {value.number} | `{value.name}` | {self.comment(ENUMS, i, 2, j)} |"
            for j, value in enumerate(enum.value)
        ]
        yield "\n".join(["| Number | Value | Description |", "|---|---|---|", *rows])

    def text(self):
        name = pathlib.Path(self.file.name).stem
        about = re.sub(r"^// ?", "", self.head, flags=re.M).strip()
        parts = [f"# {name}.proto", about]
        for i, service in enumerate(self.file.service):
            parts += self.service(i, service)
        for i, message in enumerate(self.file.message_type):
            parts += self.message(i, message)
        for i, enum in enumerate(self.file.enum_type):
            parts += self.enum(i, enum)
        return "\n\n".join(parts) + "\n"


def pages(folder):
    """Returns a dictionary that maps the name of each .proto file to its Markdown page."""
    files = descriptors(folder)
    homes = {
        thing.name: pathlib.Path(file.name).name for file in files for thing in [*file.message_type, *file.enum_type]
    }
    markdown = {}
    for file in files:
        page = Page(file, homes)
        page.head = re.match(r"(//.*\n)*", (folder / file.name).read_text())[0]
        markdown[pathlib.Path(file.name).name] = page.text()
    return markdown
