"""Installs packages from npm for a test, once per build directory."""

import fcntl
import subprocess
import unittest

from tests.support.harness import BUILD, ROOT

EXIT_SKIPPED = 77


def fetch(name, packages):
    """Returns the directory that contains the packages' node_modules. Skips the test if npm cannot download them."""
    with open(BUILD / f"{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        command = ["bash", "-c", '. "$0"; npm_fetch "$@"', ROOT / "scripts/lib.sh", BUILD, name, *packages]
        code = subprocess.run(command).returncode
    if code == EXIT_SKIPPED:
        raise unittest.SkipTest(f"npm could not fetch {' '.join(packages)}; without root, set LAPSE_NETWORK=shared")
    assert code == 0, f"npm_fetch exited {code}"
    return BUILD / name


def fetch_mcp():
    """Fetches the official MCP clients and servers."""
    sdk = "client@2.6.0", "server@2.6.0", "node@2.1.3", "sdk@1.32.3"
    return fetch("mcp-peers", [*(f"@modelcontextprotocol/{name}" for name in sdk), "zod@4", "undici@8"])
