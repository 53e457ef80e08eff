"""Usage: lint_go.py FILE...

Runs "go vet" on the packages of the given files, for scripts/lint. A finding counts only if it is located in one of
these files. An error of the compiler counts in any file, because it prevents the analysis.
"""

import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[1]
# A file is checked for the first of these platforms that its build constraints allow.
PLATFORMS: list[dict[str, str]] = [{}, {"GOARCH": "amd64"}, {"GOARCH": "arm64"}, {"GOARCH": "386"}, {"GOOS": "darwin"}]
# This module compiles only with generated gRPC stubs.
CHECKER = ROOT / "tests/linearizability/checker"


def run_go(directory: pathlib.Path, environment: dict[str, str], *arguments: str) -> str:
    """Returns the output of a go command. Exits if the command fails."""
    result = subprocess.run(["go", *arguments], cwd=directory, env=environment, stdout=subprocess.PIPE, text=True)
    if result.returncode != 0:
        sys.exit(f"{result.stdout}go {arguments[0]} failed in {directory}")
    return result.stdout


def copy_checker(work: pathlib.Path) -> pathlib.Path:
    """Returns a copy of CHECKER with its dependencies and stubs, as tests/linearizability/run.sh creates it."""
    copy = work / "checker"
    if not copy.exists():
        shutil.copytree(CHECKER, copy)
        shutil.copytree(ROOT / "proto", copy / "proto")
        script = "go mod download && sed -n '/^module=/,/^protoc /p' \"$0\" | bash -eu"
        subprocess.run(["sh", "-c", script, ROOT / "docs/guides/integrate-a-proxy.md"], cwd=copy, check=True)
    return copy


def select_target(source: pathlib.Path, work: pathlib.Path) -> tuple[str, dict[str, str]]:
    """Returns the argument and the environment with which "go vet" checks a file."""
    environment = dict(os.environ)
    if not any((directory / "go.mod").exists() for directory in source.parents):
        # The tests build such files with Debian's libraries, and keep several programs in one directory.
        environment |= {"GO111MODULE": "off", "GOPATH": f"{work}:/usr/share/gocode", "GOFLAGS": "-tags=nomsgpack"}
        if re.search(r"(?m)^func main\(", source.read_text()):
            return source.name, environment
    for platform in PLATFORMS:
        package = json.loads(run_go(source.parent, environment | platform, "list", "-e", "-find", "-json", "."))
        if source.name not in package.get("IgnoredGoFiles", []):
            return ".", environment | platform
    return source.name, environment  # Go ignores the constraints of a file that the command line names.


def list_findings(report: str) -> list[tuple[str, str]]:
    """Returns the position and the message of each finding in the output of "go vet -json"."""
    findings = []
    while report := report.lstrip():
        packages, end = json.JSONDecoder().raw_decode(report)
        report = report[end:]
        for analyzers in packages.values():
            for name, results in analyzers.items():
                if isinstance(results, dict):
                    sys.exit(f"the analyzer {name} failed: {results}")
                findings += [(result["posn"], f"{result['message']} [{name}]") for result in results]
    return findings


def check_file(file: str, work: pathlib.Path) -> list[str]:
    """Returns the findings in a file. Go caches its results, so it analyzes each package only once."""
    source = ROOT / file
    if source.is_relative_to(CHECKER):
        source = copy_checker(work) / source.relative_to(CHECKER)
    target, environment = select_target(source, work)
    return [
        f"{file}{position.removeprefix(str(source))}: {message}"
        for position, message in list_findings(run_go(source.parent, environment, "vet", "-json", target))
        if position.startswith(f"{source}:")
    ]


def main(*files: str) -> int:
    with tempfile.TemporaryDirectory() as directory:
        work = pathlib.Path(directory).resolve()
        (work / "src").mkdir()
        (work / "src/lapse").symlink_to(ROOT / "client/go")
        findings = [finding for file in files for finding in check_file(file, work)]
    print(*findings, sep="\n")
    return int(bool(findings))


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
