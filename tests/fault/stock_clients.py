"""Makes the same call with Python's grpcio, with Node.js's @grpc/grpc-js, or over the JSON API."""

import base64
import contextlib
import functools
import json
import os
import subprocess
import typing

from google.protobuf import any_pb2, descriptor_pb2, json_format, message_factory

from tests.e2e.api.json_api import Api, read_events
from tests.fault.request_client import MESSAGES, list_methods
from tests.fault.request_variants import encode_json
from tests.support import npm
from tests.support.harness import ROOT, WAIT_TIMEOUT_S, grpc, messages


class Status(typing.NamedTuple):
    code: str
    message: str = ""
    detail: object = None  # The lapse.v1.OutcomeDetail.


@functools.cache
def define_rpc_status():
    """Returns the class google.rpc.Status, which Debian's grpcio lacks."""
    file = descriptor_pb2.FileDescriptorProto(name="status.proto", package="google.rpc", syntax="proto3")
    fields = file.message_type.add(name="Status").field
    fields.add(name="code", number=1, type="TYPE_INT32")
    fields.add(name="message", number=2, type="TYPE_STRING")
    fields.add(name="details", number=3, type="TYPE_BYTES", label="LABEL_REPEATED")
    return message_factory.GetMessages([file])["google.rpc.Status"]


def parse_status(code, message, trailer):
    if not trailer:
        return Status(code, message if code != "OK" else "")
    status, detail = define_rpc_status().FromString(trailer), messages("grants").OutcomeDetail()
    # gRPC's libraries reject details whose code or message differs from the call's.
    assert (status.code, status.message) == (grpc.StatusCode[code].value[0], message)
    (packed,) = status.details
    assert any_pb2.Any.FromString(packed).Unpack(detail)
    return Status(code, message, detail)


class Clients(contextlib.AbstractContextManager):
    def __init__(self, cluster, node):
        self.cluster, self.node = cluster, node
        self.channel = functools.cache(lambda caller: cluster.channel(caller, node))
        modules = npm.fetch("grpc-clients", ["@grpc/grpc-js@1.14", "@grpc/proto-loader@0.8"]) / "node_modules"
        self.process = subprocess.Popen(
            ["node", ROOT / "tests/fault/grpc_client.js", ROOT / "proto"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env=os.environ | {"NODE_PATH": str(modules)},
        )

    def __exit__(self, *_):
        self.process.kill()
        self.process.communicate()

    def call_python(self, method, request, caller="operator"):
        """`request` is a dict, or an encoded message."""
        if isinstance(request, dict):
            request = MESSAGES.GetPrototype(list_methods()[method].input_type)(**request).SerializeToString()
        call = self.channel(caller).unary_stream(f"/lapse.v1.{method}")(request, timeout=WAIT_TIMEOUT_S)
        with contextlib.suppress(grpc.RpcError):
            list(call)
        trailer = dict(call.trailing_metadata()).get("grpc-status-details-bin")
        return parse_status(call.code().name, call.details(), trailer)

    def call_nodejs(self, method, request, caller="operator"):
        service, name = method.split("/")
        tls = [str(path) for path in self.cluster.pki.files(caller)]
        call = dict(address=f"localhost:{self.node.client_port}", tls=tls, service=service, method=name)
        self.process.stdin.write(encode_json(call | {"request": request, "timeout_ms": WAIT_TIMEOUT_S * 1000}) + b"\n")
        self.process.stdin.flush()
        code, message, trailer = json.loads(self.process.stdout.readline())
        return parse_status(code, message, bytes.fromhex(trailer))

    def call_json(self, method, request, caller="operator"):
        headers = {"Connect-Timeout-Ms": str(WAIT_TIMEOUT_S * 1000)}
        response = Api(self.cluster, caller, self.node).post(method, headers, **json.loads(encode_json(request)))
        if response.headers["content-type"] == "text/event-stream":
            body = dict(read_events(response.text.splitlines()))["end"]
        else:
            body = {"code": "ok"} if response.status_code == 200 else response.json()
        detail = None
        for each in body.get("details", ()):
            detail = messages("grants").OutcomeDetail.FromString(base64.b64decode(each["value"] + "=="))
            assert each["type"] == detail.DESCRIPTOR.full_name
            assert json_format.ParseDict(each["debug"], type(detail)()) == detail
        return Status(body["code"].upper(), body.get("message", ""), detail)
