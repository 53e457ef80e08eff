"""Checks the JSON of `lapse`: member names are in snake_case, and revisions are strings.

As a program, it checks a transcript, in which the line "+ ARGUMENTS" precedes the output of each command.
"""

import json
import re
import sys

NAME = re.compile(r"[a-z][a-z0-9]*(_[a-z0-9]+)*")
# The version of a policy and the IDs of barriers and exposures are revisions too.
REVISION = re.compile(r"(.*_)?revision|(policy_)?version|signed_to|barrier(_id)?|id|record|first|last|epoch")
# The keys of these objects are data, such as the names of enforcement points.
MAPS = ".use.points", ".evidence.missing"
COMMANDS_MIN = 100


def find_violations(value, path=""):
    """Yields a description of each member of `value`, at any depth, that breaks a convention."""
    if isinstance(value, list):
        for item in value:
            yield from find_violations(item, f"{path}[]")
    elif isinstance(value, dict):
        for name, member in value.items():
            if not NAME.fullmatch(name) and not path.endswith(MAPS):
                yield f"{path}.{name} is not in snake_case"
            if REVISION.fullmatch(name) and type(member) is int:
                yield f"{path}.{name} is a number"
            yield from find_violations(member, f"{path}.{name}")


def check_transcript(lines):
    commands, violations = set(), set()
    for line in lines:
        if line.startswith("+ "):
            command = line[2:].strip()
        elif line.startswith('{"') and "--format ocsf" not in command:  # OCSF has its own schema.
            commands.add(command)
            violations.update(f"lapse {command}: {each}" for each in find_violations(json.loads(line)))
    assert not violations, "\n".join(sorted(violations))
    assert len(commands) >= COMMANDS_MIN, f"only {len(commands)} commands printed JSON"


if __name__ == "__main__":
    with open(sys.argv[1]) as transcript:
        check_transcript(transcript)
