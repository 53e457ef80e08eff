"""The stable interfaces are those in stable.txt, and include those of every release from 1.0.0."""

import pytest

from tests.releases import stable
from tests.support.harness import is_built

pytestmark = pytest.mark.no_sanitizer

RECORDED = stable.RECORDING.read_text().splitlines()
REMOVED_BEFORE_1_0 = {"type StatusResponse: warnings repeated TYPE_STRING = 36"}
# These fields have moved into a oneof of their own.
REMOVED_BEFORE_1_0 |= {
    f"type {name}Request: wait WaitLevel = {number}"
    for name, number in (("BulkRevoke", 4), ("End", 4), ("Lock", 3), ("Offboard", 4))
}


@pytest.mark.parametrize("kind", [kind for kind in stable.KINDS if kind != "proxy-setting" or is_built("proxy")])
def test_the_stable_interfaces_are_recorded(kind):
    current = set(stable.format_lines(kind, stable.KINDS[kind]()))
    assert current
    assert current == {line for line in RECORDED if line.startswith(f"{kind} ")}, f"run {stable.REGENERATE}"


def test_the_recording_keeps_every_released_line():
    for released in stable.HERE.glob("*/stable.txt"):
        lines = released.read_text().replace(": LAPSE_5\n", ": LAPSE_6\n").splitlines()  # The soname has changed.
        removed = stable.find_removed_lines(lines, RECORDED)
        assert set(removed) <= REMOVED_BEFORE_1_0, released


def test_only_additions_keep_a_released_line():
    released = ["# Comment", "", "command a:", "command b: --flag"]
    assert stable.find_removed_lines(released, ["command a: --new", "command b: --flag", "command c:"]) == []
    assert stable.find_removed_lines(released, ["command b: --flag="]) == released[2:]
