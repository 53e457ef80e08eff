"""The pytest fixtures and hooks that every test file can use."""

import contextlib
import os
import pathlib
import subprocess
from unittest import mock

import pytest

from tests.support import harness
from tests.support.logs import Logs


class LogsPlugin:
    """Keeps the logs of a session's processes unless the session passes."""

    def __init__(self, config):
        self.logs = Logs(pathlib.Path(config.args[0].partition("::")[0]).stem)

    def pytest_report_header(self):
        return self.logs.describe()

    def pytest_runtest_setup(self, item):
        self.logs.record(f"test started: {item.nodeid}")

    def pytest_runtest_logreport(self, report):
        if report.failed and self.logs.is_owner:
            self.logs.record(f"test failed: {report.nodeid}")

    @pytest.hookimpl(trylast=True)
    def pytest_sessionfinish(self, session, exitstatus):
        self.logs.close(has_passed=exitstatus == pytest.ExitCode.OK or not session.testscollected)

    def pytest_terminal_summary(self, terminalreporter):
        if self.logs.dir.exists():
            terminalreporter.write_line(self.logs.describe())


def pytest_sessionstart(session):
    session.config.pluginmanager.register(LogsPlugin(session.config))


@pytest.fixture(scope="session", autouse=True)
def prepared_process():
    harness.prepare_process()


@pytest.fixture(scope="session", autouse=True)
def forbidden_forks():
    """Fails a test that forks its own process. On Debian 13, grpcio's fork handler blocks while a channel is open.
    Popen uses vfork, which runs no handler, unless it has one of the arguments below."""
    start = subprocess.Popen.__init__

    def start_without_fork(*args, **options):
        assert not options.keys() & {"user", "group", "extra_groups", "preexec_fn"}, "use a prefix such as as_user()"
        start(*args, **options)

    fork = mock.patch.object(os, "fork", side_effect=AssertionError("start a new process instead of a fork"))
    with fork, mock.patch.object(subprocess.Popen, "__init__", start_without_fork):
        yield


@pytest.fixture(scope="module", autouse=True)
def module_state(request):
    """Adds the users and roles of a module's `users` marker. After the module's last test, removes them, and restores
    the environment and the working directory."""
    marker = request.node.get_closest_marker("users")
    users, roles = (marker.args[0], marker.kwargs.get("roles", {})) if marker else ({}, {})
    with mock.patch.dict(harness.USERS, users), mock.patch.dict(harness.ROLES, roles):
        with mock.patch.dict(os.environ), contextlib.chdir(os.getcwd()):
            yield


@pytest.fixture(scope="module")
def module_stack():
    """An ExitStack for the clusters and servers that all tests of a module share."""
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture(scope="module")
def default_timing():
    """Gives the module's clusters lapsed's default election timeout and heartbeat interval."""
    with mock.patch.object(harness.Cluster, "timing", {}):
        yield


@pytest.fixture(scope="class", autouse=True)
def checked_class_cleanups(request):
    """Raises the first error of a TestCase's class cleanups, which pytest 7 ignores. A cluster reports the findings of
    sanitizers in its cleanup."""
    yield
    for _, error, _ in getattr(request.cls, "tearDown_exceptions", []):
        raise error


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item, call):
    """After a test has failed, calls its method `print_diagnostics`, if it has one."""
    report = (yield).get_result()
    if call.when == "call" and report.failed and hasattr(item.instance, "print_diagnostics"):
        item.instance.print_diagnostics()
