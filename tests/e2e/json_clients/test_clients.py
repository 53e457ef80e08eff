"""Tests the JSON API with third-party programs from npm. An OpenAPI validator reads the API description, and a client
of the Connect protocol makes calls."""

import json
import pathlib
import shutil
import unittest

import pytest

from tests.support import npm
from tests.support.harness import BUILD, Cluster, run

HERE = pathlib.Path(__file__).resolve().parent


pytestmark = pytest.mark.no_sanitizer

MODULES = BUILD / "json-clients"
VALIDATE = (
    'require("@apidevtools/swagger-parser").validate(process.argv[1]).catch(why => { console.error(why.message); '
    "process.exit(1) })"
)


@pytest.fixture(scope="module", autouse=True)
def npm_packages():
    connect = "@connectrpc/connect-node@2.4", "@connectrpc/connect@2.4", "@bufbuild/protobuf@2"
    npm.fetch(MODULES.name, [*connect, "@apidevtools/swagger-parser@13"])


class Clients(unittest.TestCase):
    def test_api_description_is_valid_openapi(self):
        run("node", "-e", VALIDATE, BUILD / "proto" / "openapi.json", cwd=MODULES)

    def test_connect_protocol_client_makes_calls(self):
        program = shutil.copy(HERE / "connect.mjs", MODULES)  # Node.js resolves packages relative to the script.
        with Cluster(1) as cluster:
            response = json.loads(
                run(
                    "node",
                    program,
                    BUILD / "proto" / "descriptors.binpb",
                    f"https://{cluster.nodes[0].endpoint}",
                    *cluster.pki.files("dev1"),
                ).stdout
            )
            self.assertEqual(cluster.grants("dev1", "Get", grant_id=response["id"]).grant.resource, "db/prod/orders")
            self.assertEqual(response["code"], 7, "PERMISSION_DENIED")
            self.assertIn("approvers cannot decide requests for themselves", response["message"])
