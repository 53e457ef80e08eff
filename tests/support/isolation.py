"""A pytest plugin that runs a module's tests in a child process, under isolate.sh.

Meson starts pytest under isolate.sh, so its tests need a child only for further namespaces:

    pytestmark = pytest.mark.isolated(by=namespaces.mounts)

`by` returns a context manager that yields the prefix of the child's command, or raises unittest.SkipTest. The child is
another pytest, which sends its reports through a pipe. The parent presents them as its own."""

import contextlib
import json
import os
import signal
import subprocess
import sys
import unittest

import pytest

from tests.support import sandbox
from tests.support.namespaces import ISOLATE


def pytest_addoption(parser):
    parser.addoption("--report-fd", type=int, help="internal: run isolated tests, and send the reports to this file")


def pytest_configure(config):
    descriptor = config.getoption("report_fd")
    config.pluginmanager.register(Parent() if descriptor is None else Child(config, descriptor))


class Child:
    def __init__(self, config, descriptor):
        os.set_inheritable(descriptor, False)
        self.config, self.pipe = config, open(descriptor, "w", encoding="utf-8")

    def pytest_runtest_logreport(self, report):
        fields = self.config.hook.pytest_report_to_serializable(config=self.config, report=report)
        print(json.dumps(fields, default=repr, skipkeys=True), file=self.pipe, flush=True)

    @pytest.hookimpl(tryfirst=True)
    def pytest_report_teststatus(self):
        return "", "", ""  # Only the parent prints results.

    def pytest_sessionfinish(self, exitstatus):
        self.exit_code = exitstatus

    @pytest.hookimpl(trylast=True)
    def pytest_unconfigure(self):
        if sandbox.is_inside():
            sandbox.leave(self.exit_code)


class Parent:
    def __init__(self):
        self.cleanups, self.module, self.child, self.pipe = contextlib.ExitStack(), None, None, None

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item, nextitem):
        marker = item.get_closest_marker("isolated")
        if marker is None and os.environ.get("LAPSE_NETWORK"):
            return None
        if item.module is not self.module:
            try:
                prefix = self.cleanups.enter_context(marker.kwargs["by"]()) if marker else []
                self.start_child(item, [ISOLATE, *prefix])
            except unittest.SkipTest as reason:
                item.add_marker(pytest.mark.skip(reason=str(reason)))
                return None
        item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
        for report in self.receive_reports(item):
            item.ihook.pytest_runtest_logreport(report=report)
        item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
        if nextitem is None or nextitem.module is not self.module or item.session.shouldfail:
            self.child.wait()
            self.close()
        return True

    def start_child(self, first, prefix):
        """Starts a child for `first` and the tests of the same module that follow it."""
        items, option, cases = first.session.items, first.config.option, []
        for item in items[items.index(first) :]:
            if item.module is not first.module:
                break
            cases.append(f"{item.path}::{item.nodeid.partition('::')[2]}")
        # Handle SIGTERM like Ctrl-C, so that the cleanups run.
        self.cleanups.callback(signal.signal, signal.SIGTERM, signal.signal(signal.SIGTERM, signal.default_int_handler))
        reader, writer = os.pipe()
        self.pipe = self.cleanups.enter_context(open(reader, encoding="utf-8"))
        options = [f"--report-fd={writer}", "-m", "enumeration or long or not long", "-qq", "--no-summary"]
        options += [f"--capture={option.capture}", f"--tb={option.tbstyle}", f"--maxfail={option.maxfail or 0}"]
        command = [*prefix, sys.executable, "-u", "-m", "pytest", *options, "-oconsole_output_style=classic", *cases]
        self.module, self.child = first.module, subprocess.Popen(command, pass_fds=[writer])
        os.close(writer)
        self.cleanups.callback(self.stop_child)

    def receive_reports(self, item):
        """Yields the reports of one test, or a failure if the child exits before the test's teardown."""
        for line in self.pipe:
            report = item.config.hook.pytest_report_from_serializable(config=item.config, data=json.loads(line))
            assert report.nodeid == item.nodeid, f"received a report of {report.nodeid} instead of {item.nodeid}"
            if isinstance(report.longrepr, list):  # pytest requires a tuple as the reason for a skip.
                report.longrepr = tuple(report.longrepr)
            yield report
            if report.when == "teardown":
                return
        error = f"the isolated pytest process exited {self.child.wait()} before it completed this test"
        yield pytest.TestReport(item.nodeid, item.location, {}, "failed", error, "call")

    def stop_child(self):
        """After an interruption, gives the child a few seconds for its own cleanups."""
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.child.wait(5)
        self.child.kill()
        self.child.wait()

    def close(self):
        self.module = None
        self.cleanups.close()

    def pytest_sessionfinish(self):
        self.close()
