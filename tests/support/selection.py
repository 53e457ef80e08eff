"""A pytest plugin that omits cases because of their markers, which pyproject.toml describes.

It deselects these cases instead of skipping them, because a skip reports a missing prerequisite and fails in CI."""

import re

from tests.support.discover import read_file_markers
from tests.support.harness import IS_LONG, LAPSE, ROOT, is_built, is_sanitized

INTEGRATION_TESTS = ROOT / "tests/integrations", ROOT / "tests/chaos"


def lacks_an_integration():
    """Returns whether there is a build, and it lacks the program of an integration."""
    return LAPSE.exists() and not all(map(is_built, ("console", "mcp", "probe", "proxy")))


def pytest_ignore_collect(collection_path):
    """Omits the files of external suites, whose imports may be missing, and the tests of integrations that are not
    built. pytest does not call this hook for a file that the command line names."""
    if any(map(collection_path.is_relative_to, INTEGRATION_TESTS)) and lacks_an_integration():
        return True
    if collection_path.match("test_*.py") and "external" in read_file_markers(collection_path.read_text("utf-8")):
        return True
    return None


def pytest_collection_modifyitems(config, items):
    includes_long = IS_LONG or re.search(r"\blong\b", config.option.markexpr)
    # The suite "enumerations" uses only the optimized build, so a long run with sanitizers includes its cases.
    includes_enumerations = "enumeration" in config.option.markexpr or (IS_LONG and is_sanitized())

    def is_omitted(item):
        enumeration = item.get_closest_marker("enumeration")
        if enumeration and not includes_enumerations and not enumeration.kwargs.get("has_sample"):
            return True
        long = item.get_closest_marker("long")
        if long and not includes_long and item.name != long.kwargs.get("except_for"):
            return True
        return item.get_closest_marker("no_sanitizer" if is_sanitized() else "sanitizer_only") is not None

    if omitted := [item for item in items if is_omitted(item)]:
        config.hook.pytest_deselected(items=omitted)
        items[:] = [item for item in items if not is_omitted(item)]
