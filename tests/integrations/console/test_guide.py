"""Runs the commands of docs/guides/console.md, as written."""

import pathlib
import unittest

import pytest

from tests.support.harness import eventually, free_ports
from tests.support.reader import Reader

pytestmark = pytest.mark.no_sanitizer


class Guide(unittest.TestCase):
    def test_console_commands_work(self):
        reader, port = Reader(self, "docs/guides/console.md"), free_ports(1)[0]
        browser = reader.work / "browser"
        browser.write_text(f'#!/bin/sh\necho "$1" >{reader.work}/opened\n')
        browser.chmod(0o700)
        reader.values["BROWSER"] = str(browser)
        reader.commands[0] += f" --listen 127.0.0.1:{port}"
        output = reader.start_command("lapse console", "dev1")
        opened = eventually(
            "the browser opens",
            lambda: (reader.work / "opened").exists() and (reader.work / "opened").read_text().strip(),
        )
        self.assertIn(opened.removeprefix("file://"), output())
        self.assertIn(f"http://127.0.0.1:{port}/#login=", pathlib.Path(opened.removeprefix("file://")).read_text())
        reader.assert_all_commands_ran()
