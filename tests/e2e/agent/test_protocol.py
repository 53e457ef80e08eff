"""Checks docs/reference/agent-openapi.yaml and the errors of docs/reference/agent-protocol.md against real agents."""

import http.client
import json
import re
import types
import unittest

import jsonschema
import pytest
import yaml

from tests.support import documents, harness
from tests.support.agent import Agent
from tests.support.harness import ROOT, Cluster, eventually, free_ports, principal
from tests.support.proxies import fetch

pytestmark = pytest.mark.no_sanitizer

REFERENCE = "docs/reference/agent-protocol.md"
SPEC = yaml.safe_load((ROOT / "docs/reference/agent-openapi.yaml").read_text())
CONNECTIONS, CHECK, EVALUATION = "/v1/connections", "/v1/check", "/access/v1/evaluation"
ACCESS = {"subject": principal("dev1"), "resource": "db/prod/orders", "action": "read"}
MAX_PROGRAMS = 256
KEEPALIVE = b'data: {"connections":[]}\n'


def resolve(node):
    """Returns a copy of a part of the OpenAPI file, with each reference replaced by its target."""
    if isinstance(node, list):
        return [resolve(item) for item in node]
    if not isinstance(node, dict):
        return node
    resolved = {key: resolve(value) for key, value in node.items() if key != "$ref"}
    if "$ref" not in node:
        return resolved
    _, _, kind, name = node["$ref"].split("/")
    target = resolve(SPEC["components"][kind][name])
    return {"allOf": [target, resolved]} if resolved else target


def forbid_other_fields(schema):
    """Returns a schema that also rejects undocumented fields, which the published schemas allow for later releases."""
    if "allOf" in schema:
        return {"allOf": [forbid_other_fields(part) for part in schema["allOf"]]}
    if schema.get("type") != "object":
        return schema
    properties = {name: forbid_other_fields(field) for name, field in schema["properties"].items()}
    return schema | {"properties": properties, "additionalProperties": False}


PATHS, SCHEMAS = resolve(SPEC["paths"]), resolve(SPEC["components"]["schemas"])


class Protocol(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster(settings=harness.LONG_LEASES))
        self.responses, self.errors = set(), set()
        self.agent = self.start_agent("sessions", self.cluster.nodes, "termination = sessions")
        self.check_only = self.start_agent("check-only", self.cluster.nodes)

    def start_agent(self, name, seeds, point=""):
        agent = Agent(self.cluster, name, seeds, stores_state=True, point=f"lease-ms = 60000\n{point}").launch()
        self.addCleanup(agent.stop)
        eventually("the agent listens", lambda: fetch(agent.port, "/healthz")[0] == 200)
        return agent

    def call(self, status, method, target, body=None, headers=None, agent=None):
        """Sends a request, and validates both messages. Returns the body, or the response if that is a stream."""
        connection = http.client.HTTPConnection("127.0.0.1", (agent or self.agent).port, harness.WAIT_TIMEOUT_S)
        self.addCleanup(connection.close)
        data = None if body is None else json.dumps(body)
        connection.request(method, target, data, {"Content-Type": "application/json"} | (headers or {}))
        response, path = connection.getresponse(), target.partition("?")[0]
        self.assertEqual(response.status, status, f"{method} {target} {body}")
        operation = PATHS.get(path, {}).get(method.lower())
        if operation is None:
            content = {"application/json": {"schema": SCHEMAS["Error"]}}
        else:
            content = operation["responses"][str(status)]["content"]
            self.responses.add((path, method.lower(), str(status)))
        if body is not None and status in (200, 400):
            validator = jsonschema.Draft202012Validator(
                operation["requestBody"]["content"]["application/json"]["schema"]
            )
            self.assertEqual(validator.is_valid(body), status == 200, f"the schema and the agent disagree on {body}")
        kind = response.headers.get_content_type()
        self.assertIn(kind, content)
        if kind == "text/event-stream":
            return response
        result = json.load(response) if kind == "application/json" else response.read().decode()
        jsonschema.validate(result, forbid_other_fields(content[kind]["schema"]))
        if kind == "application/json" and status != 200:
            self.errors.add((str(status), result["code"]))
        return result

    def read_event(self, stream, schema):
        line = next(line for line in stream if line.startswith(b"data: ") and line != KEEPALIVE)
        event = json.loads(line.removeprefix(b"data: "))
        jsonschema.validate(event, forbid_other_fields(SCHEMAS[schema]))
        return event

    def open_stream(self, query, headers=None):
        stream = self.call(200, "GET", f"{CONNECTIONS}?version=2&{query}", headers=headers)
        return stream, self.read_event(stream, "Greeting")["program"]

    def exercise_a_session(self):
        grant = self.cluster.request_active(subject=ACCESS["subject"], resource=ACCESS["resource"], actions=["read"])
        _, run = self.open_stream("draining=gateway")
        self.call(200, "POST", CONNECTIONS, {"program": run, "drained": True})
        stream, resumed = self.open_stream("program=gateway", {"Last-Event-ID": run})
        self.assertEqual(resumed, run)
        check = ACCESS | {"program": run, "connection": "c17", "spiffe_id": ACCESS["subject"], "address": "192.0.2.7"}
        eventually("the agent permits", lambda: self.call(200, "POST", CHECK, check)["permit"])
        self.assertEqual(self.call(200, "POST", CHECK, check)["reason"], "NO_CONNECTION")
        self.call(200, "POST", CONNECTIONS, {"program": run, "record": "c17"})
        self.call(410, "POST", CONNECTIONS, {"program": run, "record": "c18"})

        evaluation = {
            "subject": {"type": "user", "id": ACCESS["subject"]},
            "resource": {"type": "database", "id": ACCESS["resource"]},
            "action": {"name": "read"},
            "context": {"spiffe_id": ACCESS["subject"]},
        }
        eventually(
            "the check-only agent permits",
            lambda: self.call(200, "POST", EVALUATION, evaluation, agent=self.check_only)["decision"],
        )
        self.assertFalse(self.call(200, "POST", EVALUATION, evaluation)["decision"])

        # --until received ignores both the check-only agent and the connection, which is not reported yet.
        self.cluster.lapse("oncall", "revoke", grant.id, "--reason", "laptop lost", "--until", "received")
        event = self.read_event(stream, "Termination")
        self.assertEqual(
            event, {"connections": ["c17"], "reason": "REVOKED", "detail": "laptop lost", "grant": grant.id}
        )
        for ended in ["c17", "unknown"], "c17":
            self.call(200, "POST", CONNECTIONS, {"program": run, "ended": ended})
        grant = self.cluster.request_active(resource=ACCESS["resource"])
        self.cluster.lapse("oncall", "revoke", grant.id, "--reason", "a check-only agent is running", code=7)

    def exercise_errors(self):
        stream = f"{CONNECTIONS}?version=2&program="
        report = {"program": "unknown", "ended": ["c17"]}
        for path in CONNECTIONS, CHECK, EVALUATION:
            self.call(400, "POST", path, {"unknown": 1})
            self.call(403, "POST", path, {}, {"Origin": "https://example.org"})
            self.call(413, "POST", path, {"program": "x" * 16384})
            self.call(415, "POST", path, {}, {"Content-Type": "text/plain"})
            self.call(405, "PUT", path)
        for fields in {"program": "run"}, {"token": "lps_short"}, {"revision": -1}, {"address": None}:
            self.call(400, "POST", CHECK, ACCESS | fields)
        for fields in {"record": "c17"}, {"ended": [1]}:
            self.call(400, "POST", CONNECTIONS, report | fields)
        self.call(404, "POST", CONNECTIONS, report, agent=self.check_only)
        self.call(410, "POST", CONNECTIONS, report)
        self.call(400, "GET", CONNECTIONS)
        self.call(400, "GET", stream + ".hidden")
        self.call(403, "GET", stream + "other", headers={"Host": "example.org"})
        self.call(404, "GET", stream + "other", agent=self.check_only)
        self.call(409, "GET", stream + "gateway")
        # The message quotes this name, which is not UTF-8.
        self.call(410, "GET", stream + "%FF%22", headers={"Last-Event-ID": "unknown"})
        for number in range(MAX_PROGRAMS - 1):
            self.open_stream(f"program=gateway{number}")
        self.call(503, "GET", stream + "other")

    def exercise_status(self):
        self.call(200, "GET", "/healthz")
        self.call(200, "GET", "/readyz")
        unreachable = types.SimpleNamespace(endpoint=f"127.0.0.1:{free_ports(1)[0]}")
        self.call(503, "GET", "/readyz", agent=self.start_agent("starting", [unreachable]))

    def test_the_agent_and_its_documents_agree(self):
        self.exercise_a_session()
        self.exercise_errors()
        self.exercise_status()

        # The agent's own errors list its paths and fields.
        paths = re.findall(r"/[\w/]+", self.call(404, "GET", "/unknown")["message"])
        self.assertEqual(set(paths), set(PATHS) | {"/auth", "/denial", "/observe", "/observe/dropped"})
        fields = self.call(400, "POST", CHECK, {"unknown": 1})["message"].partition("accepted: ")[2].split(", ")
        self.assertEqual(set(fields), set(SCHEMAS["Check"]["properties"]))
        page = (ROOT / REFERENCE).read_text()
        self.assertEqual([name for name in paths + fields if f"{name}`" not in page], [])

        # The two exceptions need a hung thread, and an agent in the last moment before its exit.
        specified = {
            (path, method, status)
            for path in PATHS
            for method, operation in PATHS[path].items()
            for status in operation["responses"]
        }
        self.assertEqual(self.responses, specified - {("/healthz", "get", "503")})
        rows = re.findall(r"^\| ([\d, ]+) \| `(\w+)` \|", documents.section(page, "## Errors"), re.M)
        listed = {(status, code) for statuses, code in rows for status in statuses.split(", ")}
        self.assertEqual(self.errors, listed - {("503", "unavailable")})

        examples = [json.loads(line) for line in re.findall(r"^(?:data: )?(\{.*\})$", page, re.M)]
        names = "Greeting", "Keepalive", "Termination", "Warning", "Check", "Decision", "Report", "Error"
        for example, name in zip(examples, names, strict=True):
            jsonschema.validate(example, forbid_other_fields(SCHEMAS[name]))
