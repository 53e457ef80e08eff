"""Tests the Python package's ASGI middleware with the latest release of each server and framework.

Each framework runs on each server, and each server runs on Debian's Python and on the python3 in PATH."""

import http.client
import os
import sys

import pytest

from tests.e2e.agent.packages import PYTHON
from tests.e2e.frameworks import asgi_scenarios as scenarios
from tests.support import documents, pypi
from tests.support.harness import BUILD, ROOT, WAIT_TIMEOUT_S, eventually, run
from tests.support.proxies import fetch

pytestmark = pytest.mark.external

PACKAGES = "daphne", "django", "fastapi", "httptools", "hypercorn", "uvicorn", "uvloop", "websockets", "wsproto"
FRAMEWORKS = "fastapi", "django", "starlette"
# Each server has its command and its further scenarios.
SERVERS = {
    "uvloop": ("uvicorn --port {port} --loop uvloop --http httptools", [scenarios.UvicornScenarios]),
    "uvicorn": ("uvicorn --port {port} --loop asyncio --http h11 --ws wsproto", [scenarios.UvicornScenarios]),
    "hypercorn": ("hypercorn --bind 127.0.0.1:{port}", [scenarios.WorkerScenarios]),
    "daphne": ("daphne --port {port}", []),
}


def define_cases():
    for row, (server, (command, further)) in enumerate(SERVERS.items()):
        for column, framework in enumerate(FRAMEWORKS):
            version, python = ("debian", sys.executable) if (row + column) % 2 else ("latest", "python3")
            bases = [scenarios.Scenarios, scenarios.RandomScenarios]
            if column == row % len(FRAMEWORKS):
                bases += [scenarios.ProcessScenarios, *further]
            fields = dict(python=python, packages=PACKAGES, framework=framework, server=command)
            if server == "daphne":  # It accepts a whole response into its buffer, so these handlers finish at once.
                fields["transfers"] = "/stream", "/socket"
            name = f"{framework}_on_{server}_with_{version}_python"
            yield name, type(name, tuple(bases), fields)


globals().update(define_cases())


def test_G5_a_proxy_behind_the_middleware_passes_the_conformance_test():
    path = f"{PYTHON}:{pypi.fetch('asgi', 'python3', PACKAGES)}"
    proxy = "env", f"PYTHONPATH={path}", "python3", "-B", scenarios.HERE / "asgi_proxy.py", "{port}", "{upstream}"
    run(ROOT / "scripts/conformance", *proxy, env=os.environ | {"LAPSE_BUILD": str(BUILD)})


class OuterMiddleware(scenarios.AsgiCase):
    python, packages, framework = "python3", PACKAGES, "fastapi"

    def test_G5_a_connection_is_reset_behind_middleware_with_a_queue(self):
        with self.run_server("queue", OUTER="queue") as server:
            grant, headers = self.create_user(port=server.port)
            clients = [self.start_transfer(path, headers, server.port) for path in ("/stream", "/download")]
            self.assertIn("ENFORCED", self.revoke(grant))
            for client in clients:
                self.assert_is_reset(client)

    def test_a_response_is_aborted_if_its_connection_cannot_be_reset(self):
        with self.run_server("hidden", OUTER="opaque") as server:
            grant, headers = self.create_user(port=server.port)
            client = http.client.HTTPConnection("127.0.0.1", server.port, timeout=WAIT_TIMEOUT_S)
            self.addCleanup(client.close)
            client.request("GET", "/stream", headers=headers)
            response = client.getresponse()
            output = self.revoke(grant)
            self.assertRegex(output, "(?s)ENFORCED.*Not supervised: .* buffered data unless the server resets")
            self.assertRaises(http.client.IncompleteRead, response.read)
            self.assertEqual(server.log().count("cannot reset connections"), 1)


class Readme(scenarios.AsgiCase):
    python, packages = "python3", PACKAGES

    def test_the_example_protects_its_route(self):
        source = documents.block("client/python/README.md", "FastAPI()")
        (self.cluster.dir / "asgi_application.py").write_text(source)
        grant = self.cluster.request_active(resource="web/reports", actions=["read"])
        headers = {"Authorization": "Bearer " + self.cluster.output("dev1", "token", grant.id).strip()}
        with self.run_server("readme", PYTHONPATH=f"{PYTHON}:{self.cluster.dir}:{self.libraries}") as server:
            eventually("the token is admitted", lambda: grant.subject in fetch(server.port, "/reports", headers)[2])
            self.assertEqual([fetch(server.port, path)[0] for path in ("/healthz", "/reports")], [200, 401])
            self.assertIn("ENFORCED", self.revoke(grant))
            self.assertIn(fetch(server.port, "/reports", headers)[0], (401, 403))
