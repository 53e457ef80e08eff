#!/usr/bin/python3
"""Usage: check_words.py [PATH...]

Checks that documents, comments, messages and identifiers use standard technical terms instead of retired words.
Further words are retired only in the names of the product's C files and in their identifiers.
Also checks that documents, examples and help mark each mention of Envoy as untested.
Without arguments, it checks every tracked file. With arguments, it checks those files and directories."""

import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
# Regular expressions for retired words, and their replacements.
RETIRED = {
    r"anew": "again, restart, from scratch",
    r"mend(s|ed|ing)?": "fix",
    r"doors?": "enforcement point, probe target, listener",
    r"knock(s|ed|ing)?": "access attempt",
    r"strangers?": "unauthenticated connection",
    r"crowds?": "reconnect burst",
    r"patience": "timeout, backoff",
    r"wait(s|ed|ing)?( \w+){0,2} out": "wait until its lease expires",
    r"(lets?|letting|gets?|got)( \w+)? in"
    r"(?=[.,;:]| (by|any|again|there|before|without|at|until|and|while|now))": "admit, allow",
    r"(goes|go|going|went) on(?= *[.,;:(]| (after|until|at|under|with|while|\w+ing))": "continue",
    r"(its|their|whose|\w+'s) word(?! (is|of|for|order|list))": "report, confirmation",
    r"(for|so) so long|so (long|many|much) (it|the|a|as are)": "the name of the quantity: maximum, timeout",
    r"(?<=[.:;*] )(?-i:Who) (has|is|asks|leaves|wants|comes|takes|knows|can|may|holds|works|gets)\b[^.?|\n]{3,80}"
    r"(,| (is|are|gets|has|loses|can|may|works))": "a user who",
    r"any more": "no longer",
    r"small letters": "lower case",
    r"processor time": "CPU time",
    r"for good": "permanently",
    r"under way|at work": "in progress",
    r"a text(?! (file|editor|format|string|form))|texts": "string",
}
# Correct uses: for each file, the phrases in which a match is accepted. A phrase that no longer occurs is an error.
ALLOWED = {
    # The former names in the list of renames.
    "CHANGELOG.md": [
        "`#/doors`",
        "`DOOR_TESTED`",
        "`DoorReport.door`",
        "`Event.door`",
        "`Refusal.stranger`",
        "`[door NAME]`",
        "`door`",
        "`doors`",
        "`scim_strangers_total`",
        "Doors (",
    ],
    # SQL column definitions.
    "tests/integrations/proxy/test_connect.py": ["(a text)"],
    "tests/integrations/proxy/test_proxy_attacks.py": ["(a text)"],
}
# Words that are correct in prose but replace a standard term in a name, and their replacements.
RETIRED_IN_NAMES = {
    "ask asks asked asker askers asking question questions inquiry survey": "request, query, search",
    "answer answers answered": "response, reply",
    "tell tells told say says said heard": "send, report, receive",
    "why trouble obstacle complaint": "reason, cause, error",
    "good": "ok, is_valid",
    "turn turns": "iteration, deferred, round_robin",
    "kept": "stored, retained",
    "shown": "escaped, displayed, presented",
    "aside": "retired, quarantined",
    "cut": "suspended, truncated",
    "place places": "item, slot, position",
    "looked": "checked, examined",
    "life lives living born": "incarnation, lifetime, live, started",
    "news": "update, event",
    "tie ties tied": "binding, link",
    "greeting welcome goodbye": "handshake, accepted, deregister",
    "visitor visitors": "connection",
    "conversation conversations": "session",
    "closer keeper": "helper, supervisor",
    "desk desks clerk clerks": "pool, worker",
    "checkup": "check",
    "company": "sso",
}
NAME_REPLACEMENTS = {word: replacement for words, replacement in RETIRED_IN_NAMES.items() for word in words.split()}
ALLOWED_NAMES = re.compile(
    # Names that the public API determines.
    r"lapse_v1_\w+|kept_until_ms|leavers_kept_ms|(schema_)?backup_place|METRIC_REFUSALS_KEPT"
    # The command `lapse why`.
    r"|(cmd|command)_why|why_(examples|flags)"
    # A tie in an election.
    r"|resolve_pre_vote_tie"
)
PRODUCT = re.compile(r"(base|client(?!/lib/include/)|net|node|proto|raft|store)/.*\.[ch]")
# Group 1 is an identifier. The other alternatives skip comments, literals and members of nanopb's oneofs.
C_TOKEN = re.compile(r"""/\*.*?\*/|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|\bkind\.\w+|(\w+)""", re.S)
# Files that users read. The help of a setting can be in any C file.
USER_FACING = re.compile(r"(debian|dist|docs|client/cli/commands)/.*|.*\.md")
# These files list retired words.
WORD_LISTS = ["tests/house/check_names.py", "tests/house/check_words.py"]
PATTERNS = {re.compile(rf"\b(?:{words})(?!\w)", re.I): replacement for words, replacement in RETIRED.items()}


def find_matches(name):
    """Yields an error for each retired word in a file, and for each of its ALLOWED phrases that is unused."""
    try:
        original = (ROOT / name).read_text(encoding="utf-8")
    except (UnicodeDecodeError, FileNotFoundError):
        return
    text = original
    for phrase in ALLOWED.get(name, []):
        if phrase not in text:
            yield f'{name}: "{phrase}" no longer occurs; remove it from ALLOWED'
        text = text.replace(phrase, "#" * len(phrase))
    # Underscores become spaces, so that the words of identifiers are checked.
    text = text.replace("_", " ")
    for pattern, replacement in PATTERNS.items():
        for match in pattern.finditer(text):
            line = text.count("\n", 0, match.start()) + 1
            yield f'{name}:{line}: "{original[match.start():match.end()]}" is retired; use instead: {replacement}'


def find_retired_names(name):
    """Yields an error for each retired word in the path or in the identifiers of one of the product's C files."""
    if not PRODUCT.fullmatch(name) or not (ROOT / name).exists():
        return
    text = (ROOT / name).read_text(encoding="utf-8")
    offsets = dict.fromkeys(re.findall(r"\w+", name), 0)
    for token in C_TOKEN.finditer(text):
        offsets.setdefault(token[1] or "", token.start())
    for identifier, offset in offsets.items():
        for word in identifier.lower().split("_"):
            if word in NAME_REPLACEMENTS and not ALLOWED_NAMES.fullmatch(identifier):
                line = text.count("\n", 0, offset) + 1
                yield f'{name}:{line}: "{word}" in {identifier} is retired; use instead: {NAME_REPLACEMENTS[word]}'


def find_unmarked_envoy(name):
    """Yields an error for each line that mentions Envoy to users and does not mark it as untested."""
    if not (ROOT / name).is_file():
        return
    for number, line in enumerate((ROOT / name).read_bytes().lower().splitlines(), 1):
        if b"envoy" in line and b"untested" not in line and (USER_FACING.fullmatch(name) or b".help = " in line):
            yield f'{name}:{number}: Envoy is mentioned without "untested" (docs/reference/compatibility.md#maturity)'


def list_files(*pathspecs):
    listing = subprocess.run(
        ["git", "ls-files", "-z", "--", *pathspecs], cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True
    )
    return [name for name in listing.stdout.split("\0") if name and name not in WORD_LISTS]


def main():
    if not (ROOT / ".git").exists():
        print(f"skipped: {ROOT} is not a git checkout")
        sys.exit(77)
    names = list_files(*sys.argv[1:])
    checks = find_matches, find_retired_names, find_unmarked_envoy
    errors = [error for name in names for check in checks for error in check(name)]
    if not names:
        errors.append("no tracked file matches; specify paths relative to the repository's root")
    if errors:
        sys.exit("\n".join(errors))
    print(f"{len(names)} files contain no retired word")


if __name__ == "__main__":
    main()
