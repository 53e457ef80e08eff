#!/usr/bin/python3
"""Usage: check_includes.py [ROOT]

Checks every #include against the dependency tables in docs/ARCHITECTURE.md and in the README.md of each top-level
directory and of the integrations. Also checks that the tables list exactly the directories that contain C files, and
that docs/ARCHITECTURE.md stays short. Whatever the tables allow, the core and its tests may neither include nor import
an integration."""

import pathlib
import re
import sys

ARCHITECTURE = "docs/ARCHITECTURE.md"
INTEGRATIONS = "client/integrations"
ARCHITECTURE_WORDS_MAX = 2100
# The C files of these directories are generated, and may exist only in the build directory.
GENERATED_DIRECTORIES = {
    "proto",
    "proto/lapse/v1",
}
# The integrations, their tests, and the suites that test a complete installation. Everything else is the core.
OUTSIDE_CORE = (
    INTEGRATIONS,
    *(
        f"tests/{name}"
        for name in ("integrations", "chaos", "sessions", "archive", "containers", "kubernetes", "machines")
    ),
)
IMPORT = re.compile(r"^\s*(?:from ([\w.]+) )?import \(?\s*([\w., ]+)", re.M)
INCLUDE = re.compile(r'^\s*#\s*include\s*([<"])([^>"]+)[>"]', re.M)


def read_table(path, first_title, is_required=True):
    """Returns the rows of the table whose first column is `first_title`. Each cell is the list of its names in
    backticks."""
    table = re.search(rf"^\| {re.escape(first_title)} \|.*\n.*\n((?:\|.*\n?)+)", path.read_text(encoding="utf-8"), re.M)
    if not table and is_required:
        sys.exit(f'{path} has no table whose first column is "{first_title}"')
    return [
        [[name.rstrip("/") for name in re.findall(r"`([^`]+)`", cell)] for cell in line.strip("|").split("|")]
        for line in (table[1].splitlines() if table else [])
    ]


def is_within(name, directory):
    return name == directory or name.startswith(directory + "/")


def top_of(directory):
    return directory.split("/")[0]


def readme_of(directory):
    """Returns the path of the README.md that lists `directory`."""
    return f"{INTEGRATIONS if is_within(directory, INTEGRATIONS) else top_of(directory)}/README.md"


class Rules:
    def __init__(self, root):
        self.root = root
        overview = root / ARCHITECTURE
        # Both dictionaries map a directory to the directories that it may include, in the order of the tables.
        self.top_directories = {row[0][0]: row[-1] for row in read_table(overview, "Directory")}
        self.directories = {}
        for top in self.top_directories:
            has_subdirectories = any((root / top).glob("*/**/*.[ch]"))
            self.directories |= {
                row[0][0]: row[-1] for row in read_table(root / readme_of(top), "Directory", has_subdirectories)
            }
        integrations = root / readme_of(INTEGRATIONS)
        self.directories |= {row[0][0]: row[-1] for row in read_table(integrations, "Directory")}
        self.library_users = {
            row[0][0]: row[1] for page in (overview, integrations) for row in read_table(page, "Library header")
        }
        self.forbidden_headers = {path: row[1] for row in read_table(overview, "Code without I/O") for path in row[0]}

    def allows(self, directory, target, header):
        """Returns whether a file in `directory` may include `header`, which is in the directory `target`."""
        top, listed = top_of(directory), self.directories.get(directory, [])
        if target in self.top_directories and not (self.root / header).exists():
            # A header that a top-level meson.build generates is available to all users of any part of that directory.
            return any(is_within(name, target) for name in [top, *self.top_directories[top], *listed])
        if directory == target:
            return True
        if header == f"{target}/limits.h" and is_within(directory, target):
            return True
        if is_within(target, top):
            return target in listed
        return any(is_within(target, name) for name in self.top_directories[top] + listed)


def check_order(rules):
    """Yields an error for each row that refers to a later row. If every row refers only to earlier rows, the
    dependencies have no cycle."""
    for rows in rules.top_directories, rules.directories:
        seen = set()
        for name, allowed in rows.items():
            page = ARCHITECTURE if rows is rules.top_directories else readme_of(name)
            for other in allowed:
                if other in rows and other not in seen:
                    yield f"{page}: `{name}` may include `{other}`, so `{other}` must be listed before it"
            seen.add(name)


def check_file(rules, name, directory):
    for delimiter, header in INCLUDE.findall((rules.root / name).read_text(encoding="utf-8")):
        if delimiter == '"':
            target = header.rpartition("/")[0] or directory
            if not rules.allows(directory, target, header):
                yield f'{name} includes "{header}": {directory}/ may not include {target}/'
            continue
        if not any(is_within(directory, user) for user in rules.library_users.get(header, [directory])):
            yield f"{name} includes <{header}>: it is allowed only in {', '.join(rules.library_users[header])}"
        if any(header in headers and is_within(name, path) for path, headers in rules.forbidden_headers.items()):
            yield f"{name} includes <{header}>: the file must be free of I/O"


def check_sources(rules):
    found = set()
    for top in rules.top_directories:
        for path in sorted((rules.root / top).rglob("*.[ch]")):
            name, directory = path.relative_to(rules.root).as_posix(), path.parent.relative_to(rules.root).as_posix()
            found.add(directory)
            if directory in rules.directories or directory == top:
                yield from check_file(rules, name, directory)
            else:
                yield f"{name}: {directory}/ is not listed; add it to the table in {readme_of(top)}"
    for directory in sorted(set(rules.directories) - found - GENERATED_DIRECTORIES):
        yield f"{readme_of(directory)} lists {directory}/, which has no C files"


def find_dependencies(path):
    """Yields the path of each header that a C file includes, or of each module that a Python file imports."""
    source = path.read_text(encoding="utf-8")
    if path.suffix != ".py":
        yield from (header for _, header in INCLUDE.findall(source))
        return
    for package, names in IMPORT.findall(source):
        yield from (f"{package}.{name}".strip(".").replace(".", "/") for name in re.findall(r"[\w.]+", names))


def is_core(name):
    return not any(is_within(name, directory) for directory in OUTSIDE_CORE)


def check_core(rules):
    for top in *rules.top_directories, "tests":
        for path in sorted((rules.root / top).rglob("*")):
            name = path.relative_to(rules.root).as_posix()
            if path.suffix in (".c", ".h", ".py") and is_core(name):
                for dependency in find_dependencies(path):
                    if not is_core(dependency):
                        yield f"{name} uses {dependency}: the core and its tests may not depend on an integration"


def check_length(root):
    count = len((root / ARCHITECTURE).read_text(encoding="utf-8").split())
    if count > ARCHITECTURE_WORDS_MAX:
        yield (
            f"{ARCHITECTURE} has {count} words, and the limit is {ARCHITECTURE_WORDS_MAX}; "
            "move details to a README.md or to docs/design/"
        )


def main():
    root = pathlib.Path(sys.argv[1]).resolve() if len(sys.argv) > 1 else pathlib.Path(__file__).resolve().parents[2]
    rules = Rules(root)
    errors = [*check_order(rules), *check_sources(rules), *check_core(rules), *check_length(root)]
    if errors:
        sys.exit("\n".join(errors))
    print("all includes follow the layering")


if __name__ == "__main__":
    main()
