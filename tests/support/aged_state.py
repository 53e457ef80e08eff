"""Makes the state of a stopped node look older, for findings that take minutes or days to appear."""

import re
import unittest.mock
import zlib

from tests.support import harness


def age_kept_crls(node, seconds):
    path = node.dir / "kept-crls.pem"
    if path.exists():
        path.write_text(re.sub(r"\d+", lambda time: str(int(time[0]) - seconds), path.read_text(), count=1))


def forget_backups(node, seconds):
    """Removes the record of all backups, and moves the cluster's first day into the past."""
    path = node.dir / "backup"
    seal, body = path.read_text().splitlines()
    sealed = f" {seal.split()[-1]}\nlapse backup 1 0 0 {int(body.split()[-1]) - seconds}\n"
    path.write_text(f"lapse-sealed {zlib.crc32(sealed.encode()):08x}{sealed}")


def init_at_previous_level(cluster, node):
    """Replaces Cluster.init."""
    with unittest.mock.patch.object(harness, "LAPSED", harness.BUILD / "tests/next/lapsed-previous-level"):
        harness.Cluster.init(cluster, node)
