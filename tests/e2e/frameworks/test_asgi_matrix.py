"""Tests the Python package's ASGI middleware with the latest release of each server and framework.

Each framework runs on each server, and each server runs on Debian's Python and on the python3 in PATH."""

import os
import sys

import pytest

from tests.e2e.agent.packages import PYTHON
from tests.e2e.frameworks import asgi_scenarios as scenarios
from tests.support import documents, pypi
from tests.support.harness import BUILD, ROOT, eventually, run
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
