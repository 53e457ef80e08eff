"""Tests the pytest plugins and the discovery of tests/support on planted test files."""

import os
import subprocess
import sys
import types

import pytest

from tests.support.discover import list_meson_tests
from tests.support.harness import ROOT, Node
from tests.support.namespaces import require_own_network

HEADER = """import contextlib, os, subprocess, tempfile, unittest, pytest
from tests.support import harness, namespaces, sandbox

@contextlib.contextmanager
def child():
    yield ["env", "IS_CHILD=1"]

@contextlib.contextmanager
def unavailable():
    raise unittest.SkipTest("no namespaces")
    yield

"""


@pytest.fixture
def run_planted(tmp_path):
    """A function that runs pytest on files with the given sources, and returns its exit code and output."""
    (tmp_path / "pyproject.toml").write_text((ROOT / "pyproject.toml").read_text())
    (tmp_path / "conftest.py").write_text((ROOT / "tests/conftest.py").read_text())

    def run(*sources, **variables):
        for number, source in enumerate(sources):
            (tmp_path / f"test_{number}.py").write_text(HEADER + source)
        env = os.environ | {"PYTHONPATH": os.pathsep.join(map(str, [ROOT, *sys.path])), "LAPSE_LONG": ""}
        env |= {"LAPSE_TEST_LOGS": "", "TMPDIR": str(tmp_path), "PYTHONUNBUFFERED": "1"} | variables
        done = subprocess.run(
            [sys.executable, "-m", "pytest", "."], cwd=tmp_path, env=env, capture_output=True, text=True
        )
        return done.returncode, done.stdout + done.stderr

    return run


def test_the_results_of_isolated_tests_reach_the_parent(run_planted):
    code, output = run_planted(
        """pytestmark = pytest.mark.isolated(by=child)
class Cases(unittest.TestCase):
    def test_a_passes(self): assert os.environ["IS_CHILD"]
    def test_b_skips(self): self.skipTest("planted skip")
    def test_c_fails_a_subtest(self):
        with self.subTest(key=b"bytes"): self.fail("planted failure")
    def test_d_exits(self): os._exit(0)
""",
        "pytestmark = pytest.mark.isolated(by=unavailable)\ndef test_is_skipped(): assert False",
        'def test_runs_in_the_parent(): assert "IS_CHILD" not in os.environ',
    )
    assert code == 1 and " 2 failed, " in output and " 2 skipped" in output, output
    for expected in "planted skip", "planted failure", "exited 0 before it completed this test", "no namespaces":
        assert expected in output


def test_each_file_has_its_own_network_unless_it_is_shared(run_planted, tmp_path):
    require_own_network()
    source = """def test_changes_its_network():
    namespaces.require_own_network()
    assert os.environ["OPENSSL_CONF"] == os.devnull
    harness.run("ip", "address", "add", "192.0.2.99/32", "dev", "lo")  # This fails if the address exists.
"""
    assert " 2 passed in " in run_planted(source, source, LAPSE_NETWORK="", OPENSSL_CONF="")[1]
    assert " 2 skipped in " in run_planted(source, source, LAPSE_NETWORK="shared")[1]
    (tmp_path / "unshare").symlink_to("/bin/false")
    assert " 2 skipped in " in run_planted(source, source, LAPSE_NETWORK="", PATH=f"{tmp_path}:{os.environ['PATH']}")[1]


STARTS_PROCESSES = """
sandbox.npm.fetch_mcp = lambda: None
class Cases(unittest.TestCase):
    def test_starts_processes(self):
        directory = self.enterContext(tempfile.TemporaryDirectory())
        def log(word, target="&2", **streams):
            subprocess.run(f"echo $WORD-line >{target}", shell=True, env={"WORD": word}, cwd=directory, **streams)
        for word in "first", "restarted":
            with open(f"{directory}/server", "a") as file:
                log(word, stdout=file, stderr=subprocess.STDOUT)
        assert open(f"{directory}/server").read().split() == ["first-line", "restarted-line"]
        log("discarded", stderr=subprocess.DEVNULL)
        log("captured", stderr=subprocess.PIPE)
        log("indirect", "own.log")
        """


@pytest.mark.parametrize("marker", ["", "pytestmark = pytest.mark.isolated(by=sandbox.create)"], ids=["", "sandbox"])
@pytest.mark.parametrize(
    "outcome",
    ["pass", "self.fail()", "with self.subTest(): self.fail()", "os.kill(os.getpid(), 9)"],
    ids=["success", "failure", "subtest", "killed"],
)
def test_only_a_failed_test_keeps_the_logs_of_its_processes(run_planted, tmp_path, marker, outcome):
    code, output = run_planted(marker + STARTS_PROCESSES + outcome)
    if " 1 skipped" in output:
        pytest.skip("the sandbox requires root")
    directories = list(tmp_path.glob("lapse-logs-*"))
    if outcome == "pass":
        assert code == 0 and not directories, output
        return
    assert code != 0 and f"process logs: {directories[0]}\n" in output, output
    saved = "".join(path.read_text() for path in directories[0].rglob("*") if path.is_file())
    for word in ["first", "restarted", "discarded", "captured"] + ([] if "kill" in outcome else ["indirect"]):
        assert saved.count(f"{word}-line") == 1, saved


def test_an_error_in_a_class_cleanup_fails_the_run(run_planted):
    code, output = run_planted(
        """class Cases(unittest.TestCase):
    @classmethod
    def setUpClass(cls): cls.addClassCleanup(lambda: 1 / 0)
    def test_passes(self): pass
"""
    )
    assert code == 1 and "ZeroDivisionError" in output, output


def test_the_state_of_a_module_does_not_reach_the_next_module(run_planted):
    code, output = run_planted(
        """pytestmark = [pytest.mark.users({"guest": "user/guest"}, roles={"guest": ["requester"]}),
    pytest.mark.usefixtures("default_timing")]
def test_has_state():
    os.environ["PLANTED"] = harness.principal("guest")
    assert harness.ROLES["guest"] and not harness.Cluster.timing
""",
        """def test_has_no_state():
    assert "guest" not in harness.USERS | harness.ROLES and "PLANTED" not in os.environ and harness.Cluster.timing
""",
    )
    assert code == 0 and " 2 passed" in output, output


def test_long_cases_are_deselected_unless_they_are_requested(run_planted):
    sources = (
        '@pytest.mark.long(except_for="test_a")\nclass TestCases:\n  def test_a(self): pass\n  def test_b(self): pass',
        "pytestmark = pytest.mark.external\n\nimport missing_package",
    )
    assert " 1 passed, 1 deselected in " in run_planted(*sources)[1]
    assert " 2 passed in " in run_planted(*sources, LAPSE_LONG="1")[1]


@pytest.mark.parametrize("gauge", ["lapse_revision", "lapse_audit_lag_revisions", "lapse_raft_applied_index"])
def test_a_revision_or_an_index_is_not_read_from_a_gauge(gauge):
    node = Node(types.SimpleNamespace(dir=ROOT), 1, (0, 0, 0))
    node.http = lambda path: (200, f"{gauge} 7\n")
    assert node.has_reached(gauge, 7) and not node.has_reached(gauge, 8)
    with pytest.raises(AssertionError, match="lags"):
        node.metric(gauge)


def test_directories_and_markers_determine_the_meson_tests(tmp_path):
    for path, source in {
        "e2e/api/test_new_call.py": "@pytest.mark.quick\ndef test_a(): pass\n\n@pytest.mark.long\ndef test_b(): pass\n",
        "e2e/api/test_other.py": "pytestmark = pytest.mark.external\n",
        "fault/test_soak.py": "pytestmark = [\n    pytest.mark.no_sanitizer,\n    pytest.mark.long,\n]\n",
        "fault/test_load.py": "pytestmark = pytest.mark.alone\n\n@pytest.mark.enumeration\ndef test_a(): pass\n",
        "releases/test_peer.py": 'pytestmark = [pytest.mark.suite("peers"), pytest.mark.slow]\n',
    }.items():
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_text(source)
    assert [":".join(fields) for fields in list_meson_tests(tmp_path)] == [
        "e2e/api/test_new_call.py:e2e::normal",
        "e2e/api/test_new_call.py:quick:quick:slow",
        "fault/test_load.py:fault,alone::normal",
        "fault/test_load.py:enumerations:enumeration:slow",
        "fault/test_soak.py:fault,no-sanitizer,long:long:normal",
        "releases/test_peer.py:peers::slow",
    ]
