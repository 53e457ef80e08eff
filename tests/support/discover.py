"""Prints one line for each Meson test that consists of a Python test file: PATH:SUITES:MARKER:slow|normal.

MARKER selects a part of the file's cases, and may be empty. This program reads the markers from the source text,
because it runs whenever Meson configures a build, possibly without the packages that the tests import."""

import pathlib
import re

TESTS = pathlib.Path(__file__).resolve().parents[1]
# A test belongs to the suite with the name of its top-level directory, except in these directories.
SUITE_OF_DIRECTORY = {"pauses": "repository", "releases": "e2e"}


def read_file_markers(source):
    """Returns the markers in the `pytestmark` statement of a module, each with its string argument or ""."""
    statement = re.search(r"^pytestmark = .*?(\n\n|\Z)", source, re.M | re.S)
    return dict(re.findall(r'pytest\.mark\.(\w+)(?:\("([\w-]+)"\))?', statement[0])) if statement else {}


def list_meson_tests(tests):
    """Yields the fields of each line for the test files under the directory `tests`."""
    for file in sorted(tests.rglob("test_*.py")):
        source, path = file.read_text(encoding="utf-8"), file.relative_to(tests)
        markers = read_file_markers(source)
        if "external" in markers:
            continue
        suite = markers.get("suite") or SUITE_OF_DIRECTORY.get(path.parts[0], path.parts[0])
        labels = [marker.replace("_", "-") for marker in ("no_sanitizer", "long", "alone") if marker in markers]
        speed = "slow" if "slow" in markers else "normal"
        yield str(path), ",".join([suite, *labels]), "long" if "long" in markers else "", speed
        if "quick" in markers or re.search(r"^ *@pytest\.mark\.quick$", source, re.M):
            yield str(path), "quick", "quick", "slow"
        if "enumeration" in markers or re.search(r"^[^'\"#\n]*pytest\.mark\.enumeration\b", source, re.M):
            yield str(path), "enumerations", "enumeration", "slow"


if __name__ == "__main__":
    for fields in list_meson_tests(TESTS):
        print(":".join(fields))
