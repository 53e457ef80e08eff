#!/usr/bin/python3
"""The console's pages need no build step, so this looks at what a build would: client/console/pages is complete, loads nothing from elsewhere,
has the library that it says it has, and shows hidden characters as base/text.c does."""

import hashlib
import json
import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else __file__).resolve()
ROOT = ROOT if ROOT.is_dir() else ROOT.parents[2]
PAGES = ROOT / "client/console/pages"
# preact.js is htm 3.1.1's preact/standalone.module.js, byte by byte: docs/design/tooling.md#pages-without-a-build-step.
PREACT = "72284e8e9079c87817145df1110f74e8a2aa040b2fc384922e18dfcb46fc1fd7"
# All modules in one process, which takes longer to start than to parse them.
PARSE = """for (const [name, text] of Object.entries(JSON.parse(require('fs').readFileSync(0, 'utf8'))))
  try { new (require('vm').SourceTextModule)(text); } catch (error) { console.log(`${name}: ${error.message}`); }"""


def ranges(text, name):
    """Pairs of hexadecimal numbers in the table `name`."""
    table = re.search(name + r".*?=\s*[\[{](.*?)[\]}];", text, re.S)[1]
    return [(int(first, 16), int(last, 16)) for first, last in re.findall(r"0x(\w+), 0x(\w+)", table)]


def faults():
    files = {file.name: file.read_text(encoding="utf-8") for file in PAGES.iterdir()}
    scripts = {name: text for name, text in files.items() if name.endswith(".js")}
    listed = set(re.findall(r"'([\w.-]+)'", files["meson.build"]))
    if listed != set(files) - {"meson.build"}:
        yield f"meson.build: lists {sorted(listed ^ set(files) - {'meson.build'})} wrongly"
    if hashlib.sha256(files["preact.js"].encode()).hexdigest() != PREACT:
        yield "preact.js: isn't what was published"
    if ranges(files["text.js"], "HIDDEN") != ranges((ROOT / "base/text.c").read_text(), r"hidden\[\]"):
        yield "text.js: hides other characters than base/text.c"
    if set(re.findall(r'modulepreload" href="([\w.]+)"', files["index.html"])) != set(scripts) - {"app.js"}:
        yield "index.html: doesn't preload every module but app.js"
    for name, text in files.items():
        if name not in ("licences.txt", "preact.js") and re.search(r"https?://(?!www\.w3\.org/2000/svg)", text):
            yield f"{name}: names an address elsewhere"
    checked = subprocess.run(["node", "--experimental-vm-modules", "--no-warnings", "-e", PARSE], input=json.dumps(scripts), capture_output=True, text=True, check=True)
    yield from checked.stdout.splitlines()


wrong = list(faults())
print("\n".join(wrong) or "the pages are complete")
sys.exit(1 if wrong else 0)
