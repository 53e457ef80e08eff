"""Generates the metrics reference from the name, type and help string of each metric in the source code."""

import re

ABOUT = """[Set up monitoring](operations/monitoring.md) explains how to collect these metrics. A node serves them at
`/metrics` on port 7402. An enforcement point or a probe serves them at the `listen` address in its `[metrics]`
section."""
TABLE = "node/shared/metrics.h"  # to which docs/README.md links: it has most of them
NAMED = re.compile(
    r'(?:(\w+), )?"((?:lapse|grpc|process)_\w+)",\s*(?:\d+,\s*)?(?:"(counter|gauge|histogram)",\s*)?((?:"(?:[^"\\]|'
    r'\\.)*"\s*)+)'
)
PROGRAMS = (("Nodes", "node"), ("Enforcement points and the prober", "client"), ("All programs", "base"))


def rows(folder):
    found = {}
    for path in sorted([*folder.rglob("*.c"), *folder.rglob("*.h")]):
        # Joins the continuation lines of the macros that declare metrics.
        code = re.sub(r"\s*\\\n\s*", " ", path.read_text(encoding="utf-8"))
        for kind, name, explicit, text in NAMED.findall(code):
            words = "".join(re.findall(r'"((?:[^"\\]|\\.)*)"', text)).replace("|", "\\|")
            if " " in words:
                found[name] = f"| `{name}` | {explicit or kind.split('_')[0].lower()} | {words} |"
    return [found[name] for name in sorted(found)]


def page(root):
    parts = ["# Metrics", ABOUT]
    for heading, folder in PROGRAMS:
        table = rows(root / folder)
        parts += (
            [f"## {heading}", "\n".join(["| Metric | Type | Description |", "|---|---|---|", *table])] if table else []
        )
    return "\n\n".join(parts) + "\n"
