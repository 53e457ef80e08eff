"""The reference of the metrics, from where the source names them: "lapse_revision", maybe its type, and its help."""

import re

ABOUT = """What to watch, and the alerts: [Operating Lapse](operations/overview.md#what-to-watch). A node shows its metrics at port 7402, path `/metrics`; an enforcement
point, and the prober, where `listen` in its section `[metrics]` says."""
TABLE = "node/shared/metrics.h"  # to which docs/README.md links: it has most of them
NAMED = re.compile(r'(?:(\w+), )?"((?:lapse|grpc|process)_\w+)",\s*(?:\d+,\s*)?(?:"(counter|gauge|histogram)",\s*)?((?:"(?:[^"\\]|\\.)*"\s*)+)')
PROGRAMS = (("Nodes", "node"), ("Enforcement points and the prober", "client"), ("All programs", "base"))


def rows(folder):
    found = {}
    for path in sorted([*folder.rglob("*.c"), *folder.rglob("*.h")]):
        code = re.sub(r"\s*\\\n\s*", " ", path.read_text(encoding="utf-8"))  # tables are macros
        for kind, name, explicit, text in NAMED.findall(code):
            words = "".join(re.findall(r'"((?:[^"\\]|\\.)*)"', text)).replace("|", "\\|")
            if " " in words:
                found[name] = f"| `{name}` | {explicit or kind.split('_')[0].lower()} | {words} |"
    return [found[name] for name in sorted(found)]


def page(root):
    parts = ["# Metrics", ABOUT]
    for heading, folder in PROGRAMS:
        table = rows(root / folder)
        parts += [f"## {heading}", "\n".join(["| metric | type | |", "|---|---|---|", *table])] if table else []
    return "\n\n".join(parts) + "\n"
