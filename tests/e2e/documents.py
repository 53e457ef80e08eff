"""The examples in the documents, so that tests run what people read: code blocks of Markdown and of manual pages, and their commands."""

import re
import shlex

from harness import ROOT


def section(text, heading):
    """What stands below a heading, up to the next one of its level or above."""
    level = len(heading.split()[0])
    return re.search(rf"^{re.escape(heading)}$.*?(?=^#{{1,{level}}} |\Z)", text, flags=re.M | re.S)[0]


def blocks(path, language=None, heading=None):
    """The text of each code block: of those in ```language, if one is named. Those within steps only where a heading is named, and below it."""
    text = (ROOT / path).read_text()
    if path.endswith(".md"):
        text, indents = (section(text, heading), " *") if heading else (text, "")
        found = re.findall(rf"^({indents})```(\w*)\n(.*?)^\1```$", text, flags=re.M | re.S)
        return [re.sub(f"^{indent}", "", body, flags=re.M) for indent, kind, body in found if language in (None, kind)]
    found = re.findall(r"^\.Bd -literal.*?\n(.*?)^\.Ed$", text, flags=re.M | re.S)
    return [block.replace(r"\e", "\\").replace(r"\&", "").replace(r"\-", "-") for block in found]


def block(path, *words, heading=None):
    """The one code block that has all these words."""
    found = [text for text in blocks(path, heading=heading) if all(word in text for word in words)]
    assert len(found) == 1, f"{path}: {len(found)} code blocks have {words}"
    return found[0]


def commands(text):
    """Each as a shell takes it: one that goes on in the next line is whole."""
    whole = ""
    for line in text.splitlines():
        whole += line
        here = re.match(r"[^\n]*<<'?(\w+)'?(\n|$)", whole)  # goes on until a line that is this word alone
        if here and line != here[1]:
            whole += "\n"
            continue
        try:
            words = shlex.split(whole, comments=True) if not whole.endswith("\\") else None
        except ValueError:  # within quotes
            words = None
        if words:
            yield whole
        whole = "" if words is not None else whole + "\n"
    assert whole == "", f"this command does not end: {whole}"
