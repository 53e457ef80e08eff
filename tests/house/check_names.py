#!/usr/bin/python3
"""Checks that permanent names use standard terms: the API's schema, metrics, alerts and settings.

Usage: check_names.py SOURCE-ROOT
"""
import pathlib
import re
import sys

RETIRED = set(
    """anew asked asks authorities authority began crowd door doors doubt doubted knock lapsed nobody outlook patience
                 promise promises prospect sender senders stranger strangers sweep""".split()
)

# For each kind of name: the files that declare it, and a pattern whose first group is the name.
DECLARATIONS = [
    ("API name", ["proto/lapse/v1/*.proto"], r"(?m)^ *(?:message|enum|service|rpc|oneof) (\w+)"),
    ("API field", ["proto/lapse/v1/*.proto"], r"(?m)^ +(?:[\w.]+ )*(\w+) = \d+;"),
    (
        "metric",
        ["node/shared/metrics.h", "client/point/*.c", "client/agent/**/*.c", "client/integrations/**/*.c"],
        r'"(lapse_\w+)",',
    ),
    ("alert", ["dist/monitoring/lapse-alerts.yml"], r"alert: (\w+)"),
    ("setting", ["node/config/config.c", "client/**/config.c"], r'\{(?:NULL|"\w+"), "([a-z.-]+)"'),
]


def find_problems(root):
    for kind, globs, pattern in DECLARATIONS:
        names = [
            (path, name) for glob in globs for path in root.glob(glob) for name in re.findall(pattern, path.read_text())
        ]
        if not names:
            yield f"found no {kind} in {', '.join(globs)}; update DECLARATIONS"
        for path, name in names:
            words = re.sub(r"(?<=[a-z])(?=[A-Z])|[_.-]", " ", name).lower().split()
            for word in RETIRED.intersection(words):
                yield f'{path.relative_to(root)}: the {kind} {name} contains "{word}"; use a standard term'


sys.exit("\n".join(find_problems(pathlib.Path(sys.argv[1]))) or None)
