"""Runs pip for a test, which otherwise has no network."""

import fcntl
import hashlib
import unittest

from tests.support.harness import BUILD, ROOT, run


def run_online(*command, **options):
    """Runs a command that downloads from PyPI. Skips the test if PyPI is unreachable."""
    script = '. "$0"; with_machine_network "$@"'
    done = run("bash", "-c", script, ROOT / "scripts/lib.sh", *command, check=False, **options)
    if done.returncode != 0 and "Retrying" in done.stderr:
        raise unittest.SkipTest("pip could not reach PyPI; without root, set LAPSE_NETWORK=shared")
    assert done.returncode == 0, done.stdout + done.stderr


def fetch(name, python, packages):
    """Installs packages once per build directory, and returns their directory for PYTHONPATH."""
    digest = hashlib.sha256(" ".join([run(python, "--version").stdout, *packages]).encode()).hexdigest()
    directory = BUILD / f"{name}-{digest[:8]}"
    with open(BUILD / f"{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (directory / "installed").exists():
            run_online(python, "-m", "pip", "install", "--quiet", "--upgrade", "--target", directory, *packages)
            (directory / "installed").touch()
    return directory
