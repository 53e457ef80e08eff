"""The pytest fixtures and hooks that every test file can use."""

import contextlib
import os
from unittest import mock

import pytest

from tests.support import harness


@pytest.fixture(scope="session", autouse=True)
def prepared_process():
    harness.prepare_process()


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
