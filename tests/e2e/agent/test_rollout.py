"""Follows docs/guides/rollout.md with nginx, and tests the script that installs a stage."""

import re

import pytest

from tests.e2e.agent.rollout import roll_out
from tests.support import reverse_proxies
from tests.support.harness import ROOT, run

STAGES = ROOT / "dist/rollout"


def test_a_rollout_at_nginx_fails_only_the_requests_that_it_must():
    roll_out(reverse_proxies.Nginx)


@pytest.mark.parametrize(
    ("stage", "paths", "message"),
    [
        ("enforce-path", [], "no path is specified"),
        ("observe", ["/admin"], "applies to all paths"),
        *(
            ("enforce-path", ["/admin", path], "cannot enforce")
            for path in ("", "/", "admin", "/a//b", "/a/../b", "/admin/*", '/a"b', "/a\nb", "/a%2Fb")
        ),
    ],
)
def test_invalid_arguments_leave_the_installed_stage_unchanged(tmp_path, stage, paths, message):
    target = tmp_path / "stage"
    target.write_text("installed")
    done = run(STAGES / "install-stage", STAGES / f"nginx/{stage}.conf", target, *paths, check=False)
    assert (done.returncode, target.read_text(), list(tmp_path.iterdir())) == (64, "installed", [target])
    assert message in done.stderr


def test_a_stage_that_is_copied_without_its_paths_enforces_all_paths():
    files = list(STAGES.glob("*/enforce-path.*"))
    assert len(files) == 5
    for file in files:
        assert re.match(re.search(r"\(\w+_PATHS\)\??", file.read_text())[0], "/shop"), file
