#!/usr/bin/python3
"""Usage: check_calls.py BUILD

Checks the layering of the object files in BUILD, which must be built completely:

- An object may only refer to symbols of its own directory, or of one that is listed earlier. docs/ARCHITECTURE.md lists
  the top-level directories, and the README.md of each lists its subdirectories.
- In store/, node/ and client/, only a few files may refer to one another in a cycle (CYCLE_MAX).

check_includes.py cannot see these dependencies if one header declares the functions of several directories."""

import collections
import json
import pathlib
import subprocess
import sys

from check_includes import ARCHITECTURE, Rules, readme_of

ROOT = pathlib.Path(__file__).resolve().parents[2]
# client/cli/ and bench/ are not checked, because their tables of commands and of systems refer to directories that come
# later in the layering order.
DIRECTORIES = "base", "net", "proto", "store", "raft", "node", "client"
CYCLE_MAX = {"store": 5, "node": 10, "client": 7, "client/lib": 5}


def find_sources(build):
    """Returns a dictionary from each object file in DIRECTORIES to its source file. Generated code is omitted."""
    sources = {}
    for entry in json.loads((build / "compile_commands.json").read_text(encoding="utf-8")):
        path = (build / entry["file"]).resolve()
        if (
            entry["output"].split("/")[0] in DIRECTORIES
            and path.is_relative_to(ROOT)
            and not path.is_relative_to(build)
            and not path.is_relative_to(ROOT / "client/cli")
        ):
            sources[entry["output"]] = path.relative_to(ROOT)
    return sources


def find_references(build, sources):
    """Returns (source file, symbol, defining source files) for each reference to a function or variable in
    `sources`."""
    missing = [output for output in sources if not (build / output).exists()]
    if missing:
        sys.exit(
            f"cannot check the calls: {len(missing)} objects are missing, such as {missing[0]}; run ninja -C {build}"
        )
    definitions, uses = collections.defaultdict(set), set()
    for line in subprocess.check_output(["nm", "-A", "-P", "-g", *sources], cwd=build, text=True).splitlines():
        output, symbol, kind = line.split()[:3]
        if kind == "U":
            uses.add((sources[output[:-1]], symbol))
        elif kind in "TDRB":
            definitions[symbol].add(sources[output[:-1]])
    return [(source, symbol, definitions[symbol]) for source, symbol in sorted(uses) if symbol in definitions]


def check_layers(references, rules):
    top_directories, directories = list(rules.top_directories), list(rules.directories)

    def rank(source):
        directory = source.parent.as_posix()
        return top_directories.index(source.parts[0]), directories.index(directory) if directory in directories else -1

    for source, symbol, targets in references:
        target = min(targets, key=rank)
        if rank(target) > rank(source):
            page = readme_of(source.parts[0]) if source.parts[0] == target.parts[0] else ARCHITECTURE
            yield f"{source} refers to {symbol} in {target}, but {page} lists {target.parent}/ after {source.parent}/"


def find_cycles(references):
    """Returns the strongly connected components with several files, the largest first."""
    graph = collections.defaultdict(set)
    for source, _, targets in references:
        graph[source] |= targets
    reachable = collections.defaultdict(set)
    for source in list(graph):
        pending = [source]
        while pending:
            found = graph[pending.pop()] - reachable[source]
            reachable[source] |= found
            pending += found
    cycles = {frozenset(other for other in reachable[source] if source in reachable[other]) for source in graph}
    return sorted((cycle for cycle in cycles if len(cycle) > 1), key=len, reverse=True)


def main():
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    build = pathlib.Path(sys.argv[1]).resolve()
    rules = Rules(ROOT)
    references = find_references(build, find_sources(build))
    errors, largest = list(check_layers(references, rules)), []
    for directory, limit in CYCLE_MAX.items():
        within = [reference for reference in references if reference[0].is_relative_to(directory)]
        if not within:
            sys.exit(f"cannot check the calls: nm found no references in the objects of {directory}/ in {build}")
        cycles = find_cycles(within)
        largest.append(f"{max(map(len, cycles), default=0)} files in {directory}/")
        errors += [
            f"{len(cycle)} files form a cycle, and the limit is {limit}: {' '.join(sorted(map(str, cycle)))}"
            for cycle in cycles
            if len(cycle) > limit
        ]
    if errors:
        sys.exit("\n".join(errors) + "\nMove the shared function to a lower layer, or its caller to a higher one.")
    print(f"{len(references)} references follow the layering; the largest cycles have {', '.join(largest)}")


if __name__ == "__main__":
    main()
