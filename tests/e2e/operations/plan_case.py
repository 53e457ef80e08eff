"""The base class of tests that read the files of `lapse cluster plan`."""

import pathlib
import tempfile
import unittest

from tests.support.harness import LAPSE, run

NODES = ["lapse1.example.org", "[2001:DB8:0::2]:7500", "2001:db8::3"]


class PlanCase(unittest.TestCase):
    def setUp(self):
        self.work = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.dir = self.work / "prod"

    def plan(self, *args):
        run(LAPSE, "cluster", "plan", "--out", self.dir, *args)

    def read(self, name):
        return (self.dir / name).read_text()

    def evaluate(self, words):
        """Expands shell words with the variables that run.sh derives from plan.conf."""
        definitions = self.read("run.sh").split("\nannounce()")[0]
        return run("bash", "-c", f'{definitions}\necho "{words}"', self.dir / "run.sh").stdout.strip()
