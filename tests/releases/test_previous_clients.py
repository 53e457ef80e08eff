"""Runs scripts/conformance with the current agent and the unmodified clients of the previous release.

upgrade.sh sets LAPSE_PREVIOUS_BUILD to a directory in that release's source tree."""

import os
import pathlib
import sys

import pytest

from tests.e2e.agent.packages import build_go_example
from tests.support.harness import BUILD, ROOT, run

pytestmark = pytest.mark.external

COMMANDS = {
    "python": lambda source, _: [source / "docs/examples/http_proxy.py"],
    "go": lambda source, directory: [build_go_example("httpproxy", directory, source / "client/go")],
    "nodejs": lambda source, _: ["node", source / "client/nodejs/examples/http-proxy.js"],
}
# The Python and Node.js clients of 1.0.0-rc.4 leave an upload to the kernel, which this scenario detects.
OMITTED_SCENARIOS = {"python": "revoke_queued_upload", "go": "", "nodejs": "revoke_queued_upload"}
RUN_WITHOUT_SCENARIO = """
import importlib.machinery, sys, types
_, path, omitted, *command = sys.argv
module = sys.modules["conformance"] = types.ModuleType("conformance")
module.__file__ = path
importlib.machinery.SourceFileLoader("conformance", path).exec_module(module)
module.SCENARIOS = [each for each in module.SCENARIOS if each.__name__ != omitted]
sys.exit(module.main(command))
"""


@pytest.mark.parametrize("language", COMMANDS)
def test_the_previous_client_works_with_the_current_agent(language, tmp_path):
    command = COMMANDS[language](pathlib.Path(os.environ["LAPSE_PREVIOUS_BUILD"]).parent, tmp_path)
    environment = os.environ | {"LAPSE_BUILD": str(BUILD), "PYTHONDONTWRITEBYTECODE": "1"}
    conformance = sys.executable, "-c", RUN_WITHOUT_SCENARIO, ROOT / "scripts/conformance", OMITTED_SCENARIOS[language]
    run(*conformance, *command, "127.0.0.1:{port}", "127.0.0.1:{upstream}", env=environment)
