#!/usr/bin/python3
"""Generates the OpenAPI 3.1 description of the JSON API of lapse.v1: openapi.py DESCRIPTORS VERSION OUTPUT.json

DESCRIPTORS is a FileDescriptorSet with source info, so the comments of the .proto files become descriptions. The
top-level description states the rules that apply to all methods, which proto/api/json_call.h implements."""

import json
import sys

from google.protobuf.descriptor_pb2 import FieldDescriptorProto as Field
from google.protobuf.descriptor_pb2 import FileDescriptorSet, MethodOptions

PACKAGE = "lapse.v1"
# The services of the login port, whose callers have no certificate yet. The document omits them.
LOGIN_SERVICES = {"Authentication"}

DESCRIPTION = """The API for requesting, approving, checking and revoking temporary access. It has the same methods and
port as the gRPC API. The client certificate identifies the caller.

Send a request message as JSON with POST. An error response has a code and a message. The header `Connect-Timeout-Ms`
sets a timeout. With the header `lapse-stale`, the node serves a read-only request from its local state, without
contacting a quorum. A request that changes state can safely be retried with the same `request_id`.

Streams use server-sent events. Each `data` field contains a message, and the event `end` contains the final status. To
resume a stream after an event, repeat the request with that event's ID in the header `Last-Event-ID`."""

# The JSON API returns these responses in a readable form (proto/api/json_record.h).
WRITTEN_AS = {"QueryResponse": "ReadableQueryResponse", "TailResponse": "ReadableTailResponse"}

# SourceCodeInfo identifies a declaration by a path of these field numbers of descriptor.proto and of indexes.
MESSAGE, ENUM, SERVICE = 4, 5, 6
MESSAGE_FIELD, MESSAGE_NESTED, MESSAGE_ENUM, ENUM_VALUE, SERVICE_METHOD = 2, 3, 4, 2, 2

SCALARS = {
    Field.TYPE_INT64: {"type": "string", "format": "int64", "pattern": "^-?[0-9]{1,19}$"},
    Field.TYPE_UINT64: {"type": "string", "format": "uint64", "pattern": "^[0-9]{1,20}$"},
    Field.TYPE_UINT32: {"type": "integer", "minimum": 0, "maximum": 2**32 - 1},
    Field.TYPE_BOOL: {"type": "boolean"},
    Field.TYPE_STRING: {"type": "string"},
    Field.TYPE_BYTES: {"type": "string", "contentEncoding": "base64"},
}


def short_name(name):
    """Returns a name without its package, such as Grant for .lapse.v1.Grant."""
    return name.removeprefix(f".{PACKAGE}.")


def reference(name):
    return {"$ref": f"#/components/schemas/{WRITTEN_AS.get(short_name(name), short_name(name))}"}


def add_description(schema, text):
    return {**schema, "description": text} if text else schema


class Comments:
    """The comments of a file's declarations, each joined into one line."""

    def __init__(self, file):
        self.by_path = {
            tuple(location.path): location.leading_comments + location.trailing_comments
            for location in file.source_code_info.location
        }

    def of(self, *path):
        return " ".join(line.strip() for line in self.by_path.get(path, "").splitlines()).strip()


def field_schema(field):
    one = reference(field.type_name) if field.type in (Field.TYPE_MESSAGE, Field.TYPE_ENUM) else SCALARS[field.type]
    return {"type": "array", "items": one} if field.label == Field.LABEL_REPEATED else one


def message_schema(message, comments, path):
    properties = {
        field.name: add_description(field_schema(field), comments.of(*path, MESSAGE_FIELD, i))
        for i, field in enumerate(message.field)
    }
    text = [comments.of(*path)]
    for i in range(len(message.oneof_decl)):
        members = [field.name for field in message.field if field.HasField("oneof_index") and field.oneof_index == i]
        text += [f"At most one of {', '.join(members)}."] if len(members) > 1 else []
    return add_description({"type": "object", "properties": properties}, "\n\n".join(filter(None, text)))


def enum_schema(enum, comments, path):
    values = [(value.name, comments.of(*path, ENUM_VALUE, i)) for i, value in enumerate(enum.value)]
    text = [comments.of(*path)] + [f"{name}: {about}" for name, about in values if about]
    # A later release may add values, which a client that is generated from a closed enum would reject.
    known = {"type": "string", "enum": [name for name, _ in values]}
    return add_description({"anyOf": [known, {"type": "string"}]}, "\n\n".join(filter(None, text)))


def schemas_of(file, comments):
    """Yields the short name and the schema of each message and enum that a file declares."""

    def walk(scope, message, path):
        name = scope + message.name
        yield name, message_schema(message, comments, path)
        for i, nested in enumerate(message.nested_type):
            yield from walk(f"{name}.", nested, (*path, MESSAGE_NESTED, i))
        for i, enum in enumerate(message.enum_type):
            yield f"{name}.{enum.name}", enum_schema(enum, comments, (*path, MESSAGE_ENUM, i))

    for i, message in enumerate(file.message_type):
        yield from walk("", message, (MESSAGE, i))
    for i, enum in enumerate(file.enum_type):
        yield enum.name, enum_schema(enum, comments, (ENUM, i))


def response_of(method):
    message = reference(method.output_type)
    if not method.server_streaming:
        return {"description": "The response message.", "content": {"application/json": {"schema": message}}}
    events = {"type": "string", "contentMediaType": "application/json", "contentSchema": message}
    return {
        "description": "A stream of events, each with one response message as its data.",
        "content": {"text/event-stream": {"schema": events}},
    }


def build_operation(service, method, text, suffix=""):
    return {
        "operationId": f"{service}.{method.name}{suffix}",
        "tags": [service],
        **({"description": text} if text else {}),
        "responses": {"200": response_of(method), "default": {"$ref": "#/components/responses/Error"}},
    }


def path_item(service, method, text):
    message = {"application/json": {"schema": reference(method.input_type)}}
    item = {"post": {**build_operation(service, method, text), "requestBody": {"required": True, "content": message}}}
    if method.server_streaming and method.options.idempotency_level == MethodOptions.NO_SIDE_EFFECTS:
        last = {
            "name": "Last-Event-ID",
            "in": "header",
            "description": "Resumes the stream after the event with this ID.",
            "schema": {"type": "string"},
        }
        query = {"name": "message", "in": "query", "description": "The request message.", "content": message}
        item["get"] = {**build_operation(service, method, text, ".get"), "parameters": [query, last]}
    return item


def find_references(value):
    """Yields the names of the schemas that a part of the document refers to."""
    if isinstance(value, dict):
        if "$ref" in value:
            yield value["$ref"].rpartition("/")[2]
        for inner in value.values():
            yield from find_references(inner)
    elif isinstance(value, list):
        for inner in value:
            yield from find_references(inner)


def select_schemas(paths, schemas):
    """Returns the schemas that the paths refer to, directly or indirectly."""
    found, waiting = set(), {name for name in find_references(paths) if name in schemas}
    while waiting:
        found |= waiting
        waiting = {inner for name in waiting for inner in find_references(schemas[name])} - found
    return {name: schemas[name] for name in sorted(found)}


def build_document(files, version):
    paths, schemas, tags = {}, {}, []
    for file in files:
        comments = Comments(file)
        schemas.update(schemas_of(file, comments))
        for i, service in enumerate(file.service):
            if service.name in LOGIN_SERVICES:
                continue
            tags.append(add_description({"name": service.name}, comments.of(SERVICE, i)))
            for j, method in enumerate(service.method):
                if not method.client_streaming:
                    text = comments.of(SERVICE, i, SERVICE_METHOD, j)
                    paths[f"/{PACKAGE}.{service.name}/{method.name}"] = path_item(service.name, method, text)
    string = {"type": "string"}
    detail = {
        "type": "object",
        "properties": {"type": string, "value": string, "debug": reference(f".{PACKAGE}.OutcomeDetail")},
    }
    error = {
        "type": "object",
        "required": ["code"],
        "properties": {"code": string, "message": string, "details": {"type": "array", "items": detail}},
    }
    return {
        "openapi": "3.1.0",
        "info": {
            "title": "Lapse",
            "version": version,
            "description": DESCRIPTION,
            "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"},
        },
        "security": [{"certificate": []}],
        "tags": tags,
        "paths": paths,
        "components": {
            "schemas": select_schemas({**paths, "error": error}, schemas),
            "responses": {
                "Error": {"description": "The request failed.", "content": {"application/json": {"schema": error}}}
            },
            "securitySchemes": {"certificate": {"type": "mutualTLS", "description": "The client's certificate."}},
        },
    }


def main():
    descriptors, version, target = sys.argv[1:]
    with open(descriptors, "rb") as file:
        files = [each for each in FileDescriptorSet.FromString(file.read()).file if each.package == PACKAGE]
    with open(target, "w") as file:
        json.dump(build_document(files, version), file, ensure_ascii=False, indent=1)
        file.write("\n")


main()
