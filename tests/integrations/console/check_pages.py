#!/usr/bin/python3
"""Checks the console's pages, which have no build step. They must be complete, load no external
resources, contain the unmodified Preact release, and escape the same hidden characters as base/text.c."""

import hashlib
import json
import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else __file__).resolve()
ROOT = ROOT if ROOT.is_dir() else ROOT.parents[3]
PAGES = ROOT / "client/integrations/console/pages"
# The checksums of the published files. See client/integrations/console/README.md#pages-without-a-build-step.
PUBLISHED = {
    "preact_core.js": "b22e046561288e38b13931d72b6bc01b09618a5b991891841b901c58166716ba",
    "preact_hooks.js": "13e8fd9527cbcfd50925c67de26d90dc06a33d755ed92e75481c30401f67345b",
    "htm.js": "ab33dd3f38059b9be4d5f5350128eefb2356639c4e0bbe9d9e8b3ba75847e9e4",
}
# Parse all modules in one process, because starting Node.js takes longer than parsing them.
PARSE = """for (const [name, text] of Object.entries(JSON.parse(require('fs').readFileSync(0, 'utf8'))))
  try { new (require('vm').SourceTextModule)(text); } catch (error) { console.log(`${name}: ${error.message}`); }"""


def ranges(text, name):
    """Returns the pairs of hexadecimal numbers in the table `name`."""
    table = re.search(name + r".*?=\s*[\[{](.*?)[\]}];", text, re.S)[1]
    return [(int(first, 16), int(last, 16)) for first, last in re.findall(r"0x(\w+), 0x(\w+)", table)]


def faults():
    files = {file.name: file.read_text(encoding="utf-8") for file in PAGES.iterdir()}
    scripts = {name: text for name, text in files.items() if name.endswith(".js")}
    listed = set(re.findall(r"'([\w.-]+)'", files["meson.build"]))
    if listed != set(files) - {"meson.build"}:
        yield f"meson.build: the file list and the directory differ in {sorted(listed ^ set(files) - {'meson.build'})}"
    for name, checksum in PUBLISHED.items():
        published = files[name].replace('from"./preact_core.js"', 'from"preact"')
        if hashlib.sha256(published.encode()).hexdigest() != checksum:
            yield f"{name}: the checksum differs from that of the published file"
    if ranges(files["text.js"], "HIDDEN") != ranges((ROOT / "base/text.c").read_text(), r"hidden\[\]"):
        yield "text.js: the table of hidden characters differs from that in base/text.c"
    if set(re.findall(r'modulepreload" href="([\w.]+)"', files["index.html"])) != set(scripts) - {"app.js"}:
        yield "index.html: must preload every module except app.js"
    for name, text in files.items():
        if name not in ("licences.txt", *PUBLISHED) and re.search(r"https?://(?!www\.w3\.org/2000/svg)", text):
            yield f"{name}: contains an external URL"
    checked = subprocess.run(
        ["node", "--experimental-vm-modules", "--no-warnings", "-e", PARSE],
        input=json.dumps(scripts),
        capture_output=True,
        text=True,
        check=True,
    )
    yield from checked.stdout.splitlines()


wrong = list(faults())
print("\n".join(wrong) or "the pages are complete")
sys.exit(1 if wrong else 0)
