"""Extracts code blocks and commands from Markdown documents and manual pages, so that tests run the documented
examples."""

import re
import shlex

from tests.support.harness import ROOT


def section(text, heading):
    """Returns the section with this heading, up to the next heading of the same or a higher level."""
    level = len(heading.split()[0])
    return re.search(rf"^{re.escape(heading)}$.*?(?=^#{{1,{level}}} |\Z)", text, flags=re.M | re.S)[0]


def blocks(path, language=None, heading=None):
    """Returns the content of each code block, optionally only of the blocks tagged with `language`.

    With `heading`, only that section is searched, and indented blocks in lists are included."""
    text = (ROOT / path).read_text()
    if path.endswith(".md"):
        text, indents = (section(text, heading), " *") if heading else (text, "")
        found = re.findall(rf"^({indents})```(\w*)\n(.*?)^\1```$", text, flags=re.M | re.S)
        return [re.sub(f"^{indent}", "", body, flags=re.M) for indent, kind, body in found if language in (None, kind)]
    found = re.findall(r"^\.Bd -literal.*?\n(.*?)^\.Ed$", text, flags=re.M | re.S)
    return [block.replace(r"\e", "\\").replace(r"\&", "").replace(r"\-", "-") for block in found]


def block(path, *words, heading=None):
    """Returns the only code block that contains all of `words`."""
    found = [text for text in blocks(path, heading=heading) if all(word in text for word in words)]
    assert len(found) == 1, f"{path}: {len(found)} code blocks have {words}"
    return found[0]


def commands(text):
    """Yields each complete shell command, including its continuation lines."""
    whole = ""
    for line in text.splitlines():
        whole += line
        here = re.match(r"[^\n]*<<'?(\w+)'?(\n|$)", whole)  # A here-document continues until its delimiter line.
        if here and line != here[1]:
            whole += "\n"
            continue
        try:
            words = shlex.split(whole, comments=True) if not whole.endswith("\\") else None
        except ValueError:  # A quoted string is still open.
            words = None
        if words:
            yield whole
        whole = "" if words is not None else whole + "\n"
    assert whole == "", f"this command does not end: {whole}"
