"""Derives the stable interfaces (docs/reference/compatibility.md) from the built programs and the sources.

    /usr/bin/python3 -m tests.releases.stable

writes them to stable.txt, and prints their number. Each line of that file is one fact that 1.x must keep, so a
compatible change only adds lines."""

import json
import re
import tempfile

from tests.releases import interfaces
from tests.releases.recording import HERE, SUPPORTED_RELEASES, RecordedCluster
from tests.support.harness import LAPSE, LAPSED, ROOT, free_ports, prepare_process, run
from tests.support.proxies import fetch

RECORDING = HERE / "stable.txt"
REGENERATE = "/usr/bin/python3 -m tests.releases.stable"

# Each describe_* function returns a dictionary with all interfaces of one kind. It maps the name of a stable interface
# to a list of facts about it, and the name of a changeable interface to None.


def list_flags(help_text):
    """Returns the flags in a help text, with "=" after those that require a value, and their environment variables."""
    flags = re.findall(r"^  (--[a-z0-9-]+)( [A-Z])?", help_text, re.MULTILINE)
    return [name + "=" * bool(value) for name, value in flags] + re.findall(r"\[(LAPSE_\w+)\]", help_text)


def describe_command(name):
    text = run(LAPSE, "help", *name.split()).stdout
    if re.search(r"^(Stable|Changeable): ", text, re.MULTILINE)[1] == "Changeable":
        return None
    operands = re.search(f"^Usage: lapse {name}(.*)", text, re.MULTILINE)[1].replace("[FLAGS]", "").strip()
    # A command that accepts several IDs also accepts one.
    forms = [operands.removesuffix("..."), operands] if operands.endswith("-ID...") else [operands] * bool(operands)
    return list_flags(text) + [f"operands {form}" for form in forms]


def describe_commands():
    names = re.findall(r"^  ([a-z][a-z -]*?)  ", run(LAPSE, "help", "--all").stdout, re.MULTILINE)
    return {f"lapse {name}": describe_command(name) for name in names}


def describe_programs():
    """Describes the common flags and the exit codes of `lapse`, and the command line of `lapsed`."""
    client, node = run(LAPSE, "help", "--all").stdout, run(LAPSED, "--help").stdout
    codes = re.search(r"enum cli_exit {.*?};", (ROOT / "client/cli/cli.h").read_text(), re.DOTALL)[0]
    meanings = {code: name for name, code in re.findall(r"CLI_(\w+) = (\d+)", codes)}
    exits = [f"exit {code} {meanings[code]}" for code in re.findall(r"^  (\d+) ", client, re.MULTILINE)]
    facts = [f"exit {code}" for code in re.findall(r"\d+", re.search(r"Exit codes:.*?\n\n", node, re.DOTALL)[0])]
    for name in re.search(r"Stable in every 1.x release: (.*)\.", node)[1].split(", "):
        if name.startswith("--"):
            facts += [flag for flag in list_flags(node) if flag.rstrip("=") == name]
        else:
            facts += [f"{name} {flag}" for flag in list_flags(run(LAPSED, name, "--help").stdout)]
    return {"lapse": list_flags(client) + exits, "lapsed": facts}


def describe_node_settings():
    found = {}
    for section, body in re.findall(r"^\[(\w+)\]\n((?:  .*\n)+)", run(LAPSED, "--help").stdout, re.MULTILINE):
        for key, flag, variable, marker in re.findall(r"  (\S+)  \((\S+), (\w+)\)\n.*\n.*\n +(\w+)", body):
            found[f"[{section}] {key}"] = [f"{flag} {variable}"] if marker == "Stable" else None
    return found


def has_setting(command, section, key):
    with tempfile.NamedTemporaryFile("w") as config:
        print(f"{section.lower()}\n{key} = 1", file=config, flush=True)
        message = run(LAPSE, command, "--config", config.name, "--check-config", check=False).stderr
    return "unknown setting" not in message and "there is no section" not in message


def describe_point_settings(command):
    """Describes the settings in the manual of an enforcement point. The program must know each stable setting."""
    assert not has_setting(command, "[point]", "absent") and not has_setting(command, "[absent]", "id")
    page = (ROOT / f"docs/man/lapse-{command}.5").read_text().replace(". Ns Ar ", ".")
    parts = dict(part.split("\n", 1) for part in page.split("\n.Sh "))
    found = {
        f"{title} {key}": None
        for title, body in parts.items()
        if title.startswith("[")
        for key in re.findall(r"^\.It Ic (\S+)", body, re.MULTILINE)
    }
    for section, keys in re.findall(r"^\.It (.*)\n((?:\w.*\n)+)", parts["STABILITY"], re.MULTILINE):
        for key in keys.replace(",", "").split():
            assert has_setting(command, section, key), f"lapse {command} has no setting {section} {key}"
            found[f"{section} {key}"] = []
    return found


def describe_metrics():
    """Describes the metrics of a running node and agent."""
    release, found = SUPPORTED_RELEASES[-1], {}
    with RecordedCluster(json.loads((release / "expected.json").read_text())["time_s"]) as cluster:
        cluster.unpack(release)
        cluster.start_node()
        (port,) = free_ports(1)
        cluster.start_agent(cluster.node.endpoint, f"[metrics]\nlisten = 127.0.0.1:{port}\n")
        page = cluster.node.http("/metrics")[1] + fetch(port, "/metrics")[2]
    for name, marker, kind in re.findall(r"# HELP (\w+) \[(\w+)\] .*\n# TYPE \1 (\w+)", page):
        samples = " ".join(re.findall(f"^{name}(?:_count)?{{(.*)}}", page, re.MULTILINE))
        labels = sorted(set(re.findall(r'(\w+)="', samples)))
        found[name] = [" by ".join([kind, *labels])] if marker == "STABLE" else None
    return found


def describe_functions():
    """Describes the exported functions of liblapse. test_interfaces.py compares their types with those of a release."""
    headers = "".join(header.read_text() for header in interfaces.HEADERS)
    changeable = re.findall(r"Changeable[:.][^/]*/\n[^(]*?(\w+)\(", headers)
    symbols = re.findall(r" T (\w+)@@(\w+)", run("nm", "--dynamic", interfaces.LIBRARY).stdout)
    return {name: None if name in changeable else [version] for name, version in symbols}


def describe_rpcs():
    definitions, found = interfaces.list_definitions(interfaces.compile_schema()), {}
    for file in (ROOT / "proto/lapse/v1").glob("*.proto"):
        for service, body in re.findall(r"^service (\w+) {(.*?)^}", file.read_text(), re.MULTILINE | re.DOTALL):
            for method, rest in re.findall(r"^ +rpc (\w+)(.*)", body, re.MULTILINE):
                name = f"{service}.{method}"
                assert rest.endswith(("// Stable.", "// Changeable.")), f"mark {name} as stable or changeable"
                found[name] = [definitions[f"lapse.v1.{name}"]] if rest.endswith("// Stable.") else None
    return found


def describe_types():
    """Describes the messages and enums that the stable RPCs use, directly or indirectly."""
    definitions, found = interfaces.list_definitions(interfaces.compile_schema()), {}
    facts = [fact for signature in describe_rpcs().values() for fact in signature or []]
    facts.append("lapse.v1.OutcomeDetail")  # Errors contain this message.
    for fact in facts:
        for name in set(re.findall(r"lapse\.v1\.([\w.]+)", fact)) - found.keys():
            found[name] = [
                f"{member.rpartition('.')[2]} {definition}"
                for member, definition in definitions.items()
                if member.rpartition(".")[0] == f"lapse.v1.{name}"
            ]
            facts += found[name]
    return found


KINDS = {
    "program": describe_programs,
    "command": describe_commands,
    "node-setting": describe_node_settings,
    "agent-setting": lambda: describe_point_settings("agent"),
    "proxy-setting": lambda: describe_point_settings("proxy"),
    "metric": describe_metrics,
    "function": describe_functions,
    "rpc": describe_rpcs,
    "type": describe_types,
}


def format_lines(kind, described):
    lines = []
    for name, facts in sorted(described.items()):
        if facts is not None:
            lines += [f"{kind} {name}: {fact}".replace(".lapse.v1.", "") for fact in facts] or [f"{kind} {name}:"]
    return lines


def find_removed_lines(released, current):
    """Returns the lines of a release's recording that the lines `current` do not keep."""
    kept = {*current, *(line.partition(":")[0] + ":" for line in current)}
    return [line for line in released if line not in kept and line and not line.startswith("#")]


def main():
    prepare_process()
    lines = [f"# The interfaces that every 1.x release keeps. Generated by: {REGENERATE}"]
    for kind, describe in KINDS.items():
        described = describe()
        print(f"{kind}: {sum(facts is not None for facts in described.values())} of {len(described)} are stable")
        lines += ["", *format_lines(kind, described)]
    RECORDING.write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    main()
