"""Tests the JSON API with third-party programs. tests/e2e/json_clients/run.sh installs them from npm and runs this
file."""

import json
import pathlib
import shutil
import sys
import unittest

HERE = pathlib.Path(__file__).resolve().parent
sys.path.append(str(HERE.parent))

from harness import BUILD, Cluster, generated, run

MODULES = BUILD / "json-clients"
VALIDATE = (
    'require("@apidevtools/swagger-parser").validate(process.argv[1]).catch(why => { console.error(why.message); '
    "process.exit(1) })"
)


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


if __name__ == "__main__":
    generated()
    unittest.main(verbosity=2)
