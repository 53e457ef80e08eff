"""Runs pip for a test, which otherwise has no network."""

import unittest

from tests.support.harness import ROOT, run


def run_online(*command, **options):
    """Runs a command that downloads from PyPI. Skips the test if PyPI is unreachable."""
    script = '. "$0"; with_machine_network "$@"'
    done = run("bash", "-c", script, ROOT / "scripts/lib.sh", *command, check=False, **options)
    if done.returncode != 0 and "Retrying" in done.stderr:
        raise unittest.SkipTest("pip could not reach PyPI; without root, set LAPSE_NETWORK=shared")
    assert done.returncode == 0, done.stdout + done.stderr
