"""Tests a large fleet with lapse-bench. All points share one thread, which times out their handshakes if it lacks CPU
time, so no other test may run."""

import json
import os

import pytest

from tests.support.harness import BUILD, run

pytestmark = [pytest.mark.long, pytest.mark.no_sanitizer, pytest.mark.slow, pytest.mark.alone]


def test_G8_a_fleet_under_one_principal_starts_and_survives_a_node_failure(tmp_path):
    """The lease is long, because the nodes and all points share this machine."""
    fleet = "--points", 3000, "--lease", "14s", "--writes", 1, "--duration", "1s"
    report = tmp_path / "report.json"
    # An OpenSSL configuration that prefers P-384 more than doubles the cost of a handshake.
    env = {**os.environ, "TMPDIR": str(tmp_path)}
    run(BUILD / "bench/lapse-bench", "points", *fleet, "--fault", "kill", "--json", report, env=env)
    assert list(tmp_path.iterdir()) == [report], "the benchmark left files behind"
    values = {name: entry["value"] for name, entry in json.loads(report.read_text())["values"].items()}
    assert values["moved"] > 0
    assert (values["denied_before"], values["denied"]) == (0, 0)
