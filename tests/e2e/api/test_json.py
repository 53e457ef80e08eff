"""Tests the JSON API over HTTP/2 with clients that do not support gRPC: httpx, and curl for invalid requests."""

import collections
import json
import re
import subprocess
import unittest

import jsonschema
import pytest

from tests.e2e.api.json_api import Api
from tests.support.harness import Cluster, eventually, principal, run

pytestmark = pytest.mark.no_sanitizer


class Calls(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(settings={"limits-event-buffer-size": 200})
        cls.cluster.__enter__()
        cls.document = Api(cls.cluster, "dev1").send("GET", "/openapi.json").json()

    @classmethod
    def tearDownClass(cls):
        cls.cluster.__exit__(None, None, None)

    def request(self, resource):
        return Api(self.cluster, "dev1").call(
            "Grants/Request",
            request_id=f"json-{resource}",
            subject=principal("dev1"),
            resource=resource,
            actions=["read"],
            justification="look at order 4711",
            duration_ms=600_000,
        )["grant"]

    def active(self, resource):
        grant = self.request(resource)
        return Api(self.cluster, "oncall").call(
            "Grants/Approve", grant_id=grant["id"], request_id=f"approve-{resource}"
        )["grant"]

    def allows(self, resource):
        return self.cluster.grants(
            "proxy1", "Check", subject=principal("dev1"), resource=resource, action="read"
        ).allowed

    # --- Calls --------------------------------------------------------------------------------------------------------

    def test_access_is_requested_approved_listed_and_revoked(self):
        dev1, oncall, operator = (Api(self.cluster, user) for user in ("dev1", "oncall", "operator"))
        asked = self.request("json/orders")
        self.assertEqual((asked["state"], asked["requester"]), ("PENDING", "user:dev1"))
        self.assertEqual(self.request("json/orders")["id"], asked["id"], "the same request_id is the same request")
        self.assertFalse(self.allows("json/orders"))
        oncall.call("Grants/Approve", grant_id=asked["id"], request_id="json-approve")
        self.assertTrue(self.allows("json/orders"))
        listed = dev1.call("Grants/List", filter={"resource": "json/orders"})["grants"]
        self.assertEqual(
            [(grant["id"], grant["state"], grant["duration_ms"]) for grant in listed],
            [(asked["id"], "ACTIVE", "600000")],
        )
        revoked = operator.call("Grants/Revoke", grant_id=asked["id"], reason="found it", request_id="json-revoke")
        self.assertEqual(revoked["grant"]["state"], "REVOKED")
        self.assertFalse(self.allows("json/orders"))

    def test_an_error_has_the_same_message_as_in_grpc(self):
        grant = self.request("json/own")
        response = Api(self.cluster, "dev1").post("Grants/Approve", grant_id=grant["id"], request_id="own")
        self.assertEqual((response.status_code, response.json()["code"]), (403, "permission_denied"))
        self.assertIn(response.json()["message"], self.cluster.output("dev1", "approve", grant["id"], code=2))
        self.assertTrue(response.headers["x-request-id"])
        log = eventually(
            "the refusal is in the log",
            lambda: re.search(r".*Grants/Approve.*PERMISSION_DENIED.*", self.cluster.nodes[0].log()),
        )
        self.assertIn("user:dev1", log[0])

    # --- Invalid requests ---------------------------------------------------------------------------------------------

    def curl(self, path, *args):
        """Sends a request with curl as dev1, and returns (status, body)."""
        certificate, key, ca = self.cluster.pki.files("dev1")
        done = subprocess.run(
            [
                "curl",
                "-sS",
                "--http2",
                "--cert",
                certificate,
                "--key",
                key,
                "--cacert",
                ca,
                "-w",
                "\n%{http_code}",
                f"https://{self.cluster.nodes[0].endpoint}{path}",
                *args,
            ],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            check=True,
        )
        body, _, status = done.stdout.rpartition("\n")
        return int(status), json.loads(body)

    def test_curl_can_make_many_fast_calls_on_one_connection(self):
        certificate, key, ca = self.cluster.pki.files("dev1")
        options = "-sS", "--cert", certificate, "--key", key, "--cacert", ca, "--json", "{}"
        output = "-w", "%{stderr}status %{http_code}, new connections %{num_connects}\n"
        # The node rejects an unknown method before it has read the body.
        for method, status in ("Cluster/ListMembers", 200), ("Cluster/Unknown", 404):
            url = f"https://{self.cluster.nodes[0].endpoint}/lapse.v1.{method}"
            self.assertEqual(
                collections.Counter(run("curl", *options, *output, *[url] * 1500).stderr.splitlines()),
                {f"status {status}, new connections 1": 1, f"status {status}, new connections 0": 1499},
            )

    def test_every_invalid_request_gets_a_specific_error(self):
        get, sends_json = "/lapse.v1.Grants/Get", ["-H", "Content-Type: application/json"]
        large = self.cluster.dir / "large.json"
        large.write_text('{"grant_id": "' + "x" * 600_000 + '"}')
        for path, args, status, word in (
            (get, [], 405, "accepts only POST"),
            ("/lapse.v1.Cluster/Standby", [], 405, "accepts only POST"),
            (get, ["-d", "{}"], 415, "application/json"),
            (get, [*sends_json, "-d", "{"], 400, "invalid JSON"),
            (get, [*sends_json, "-d", '{"grant": 1}'], 400, 'no field "grant"'),
            (get, [*sends_json, "-d", "{}", "-H", "Origin: https://evil.example"], 403, "a web page"),
            (get, [*sends_json, "-d", "{}", "-H", "Sec-Fetch-Site: same-site"], 403, "a web page"),
            (get, [*sends_json, "-d", "{}", "-H", "Connect-Timeout-Ms: soon"], 400, "Connect-Timeout-Ms"),
            (get, [*sends_json, "-d", f"@{large}"], 429, "larger than the server accepts"),
            ("/lapse.v1.Grants/Grow", [*sends_json, "-d", "{}"], 404, "/openapi.json"),
            ("/lapse.v1.Enforcement/Subscribe", [*sends_json, "-d", "{}"], 501, "use gRPC"),
            ("/lapse.v1.Grants/Watch?mesage=%7B%7D", [], 400, "message=JSON"),
            ("/lapse.v1.Grants/Watch", ["-H", "Last-Event-ID: 7"], 400, "Last-Event-ID"),
        ):
            with self.subTest(path, args=args[:4]):
                answered, body = self.curl(path, *args)
                self.assertEqual(answered, status, body)
                self.assertIn(word, body["message"])

    # --- Streams ------------------------------------------------------------------------------------------------------

    def test_G7_gapless_an_interrupted_watch_resumes_at_another_node(self):
        resources, seen = [f"json/watch/{i}" for i in range(6)], []
        with Api(self.cluster, "proxy1").events("Grants/Watch") as events:
            last_id, _ = next(events)
        for i, resource in enumerate([*resources, None]):
            if resource:
                self.active(resource)  # No watch is open at this time.
            with Api(self.cluster, "proxy1", self.cluster.nodes[i % 3]).events(
                "Grants/Watch", last_id, scope={"resource": "json/watch/*"}
            ) as events:
                while len(seen) < min(3 * i + 2, 3 * len(resources)):  # Disconnect between two events of one grant.
                    event_id, data = next(events)
                    self.assertNotIn("resync", data)
                    last_id = event_id or last_id
                    seen += [(data["event"]["grant"]["resource"], data["event"]["type"])] if "event" in data else []
        self.assertEqual(
            seen,
            [
                (resource, f"EVENT_{event}")
                for resource in resources
                for event in ("REQUESTED", "APPROVED", "ACTIVATED")
            ],
        )

    def test_watch_with_an_expired_cursor_receives_a_resync(self):
        with Api(self.cluster, "proxy1").events("Grants/Watch") as events:
            last_id, created = next(events)
        self.assertIn("created", created)
        kept = self.active("json/kept")
        for _ in range(80):  # Each iteration emits three events, which overflows the node's buffer of 200 events.
            self.cluster.request_active(resource="noise/x")
        with Api(self.cluster, "proxy1").events("Grants/Watch", last_id, scope={"resource": "json/kept"}) as events:
            (created_id, _), (resync_id, resync), (grant_id, grant), (end_id, end) = (next(events) for _ in range(4))
        self.assertIn("resync", resync)
        self.assertEqual(grant["snapshot_grant"]["id"], kept["id"])
        self.assertEqual(
            (created_id, resync_id, grant_id),
            (None, None, None),
            "an interrupted snapshot must restart from the beginning",
        )
        self.assertEqual(end_id, f"{end['epoch']}-{end['snapshot_end']['revision']}")

    def test_records_are_followed_without_a_gap(self):
        self.active("json/records")
        with Api(self.cluster, "auditor").events("Audit/Tail", from_revision=1) as events:
            records = [next(data["record"] for _, data in events if "record" in data) for _ in range(4)]
        with Api(self.cluster, "auditor", self.cluster.nodes[1]).events(
            "Audit/Tail", records[-1]["revision"], to_revision=9
        ) as events:
            *rest, (end, status) = events
        records += [data["record"] for _, data in rest if "record" in data]
        self.assertEqual([int(record["revision"]) for record in records], list(range(1, 10)))
        self.assertEqual(
            [record["readable"]["revision"] for record in records], [record["revision"] for record in records]
        )
        self.assertEqual((end, status), ("end", {"code": "ok", "message": ""}))

    def test_an_idle_stream_sends_keepalives(self):
        with Api(self.cluster, "auditor").lines("GET", "/lapse.v1.Audit/Tail") as lines:
            self.assertIn(":", (line.strip() for line in lines))

    # --- The OpenAPI document -----------------------------------------------------------------------------------------

    def test_every_call_in_the_document_is_served(self):
        operator = Api(self.cluster, "operator")
        for path, item in self.document["paths"].items():
            with self.subTest(path):
                # No message has this field, so each method is found but has no effect.
                response = operator.send("POST", path, json={"?": 1})
                self.assertIn('has no field "?"', response.json()["message"])
                self.assertEqual("get" in item, operator.send("GET", path + "?message=[]").status_code == 400)
        metrics = self.cluster.nodes[0].http("/metrics")[1]
        served = set(re.findall(r'grpc_service="(lapse[^"]*)",grpc_method="([^"]*)"', metrics)) - {
            ("lapse.v1.Enforcement", "Subscribe"),
            ("lapse.v1.Enforcement", "OpenSecondStream"),
        }
        self.assertEqual({tuple(path[1:].split("/")) for path in self.document["paths"]}, served)

    def test_the_document_requires_request_bodies_and_accepts_new_enum_values(self):
        self.assertEqual(
            {item["post"]["requestBody"].get("required") for item in self.document["paths"].values()}, {True}
        )
        enums = [schema for schema in self.document["components"]["schemas"].values() if "properties" not in schema]
        self.assertTrue(enums)
        for schema in enums:
            validator = jsonschema.Draft202012Validator(schema)
            self.assertEqual([validator.is_valid(value) for value in ("OF_A_LATER_RELEASE", {})], [True, False])

    def test_responses_match_the_openapi_schema(self):
        grant = self.active("json/described")
        for user, method, message in (
            ("operator", "Cluster/Status", {}),
            ("operator", "Cluster/ListRoles", {}),
            ("auditor", "Grants/List", {}),
            ("auditor", "Audit/Query", {}),
            ("dev1", "Grants/Get", {"grant_id": grant["id"]}),
            ("auditor", "Audit/Head", {}),
            ("operator", "Enforcement/ListPoints", {}),
        ):
            with self.subTest(method):
                schema = self.document["paths"][f"/lapse.v1.{method}"]["post"]["responses"]["200"]["content"][
                    "application/json"
                ]["schema"]
                strict = {
                    "$schema": "https://json-schema.org/draft/2020-12/schema",
                    **schema,
                    "unevaluatedProperties": False,
                    "components": self.document["components"],
                }
                jsonschema.Draft202012Validator.check_schema(strict)
                jsonschema.validate(
                    Api(self.cluster, user).call(method, **message), strict, cls=jsonschema.Draft202012Validator
                )


class WithoutAMajority(unittest.TestCase):
    def test_a_deadline_ends_a_call_and_a_stale_read_is_served(self):
        with Cluster() as cluster:
            grant = cluster.request_active(resource="json/kept")
            cluster.assert_one_history()
            last, *others = cluster.nodes
            for node in others:
                node.kill()
            api = Api(cluster, "dev1", last)
            response = api.post("Grants/Get", {"Connect-Timeout-Ms": "1000"}, grant_id=grant.id)
            self.assertIn(
                (response.status_code, response.json()["code"]), [(504, "deadline_exceeded"), (503, "unavailable")]
            )
            self.assertEqual(
                api.call("Grants/Get", {"lapse-stale": "1"}, grant_id=grant.id)["grant"]["state"], "ACTIVE"
            )
