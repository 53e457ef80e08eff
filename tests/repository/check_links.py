#!/usr/bin/python3
"""Checks that each link in the Markdown files points to an existing file and heading, using GitHub's rules for anchors.
Also checks the references to documents in source files, the files and functions in docs/ARCHITECTURE.md, and that an
index lists every page."""

import pathlib
import re
import sys

ROOT = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else __file__).resolve()
ROOT = ROOT if ROOT.is_dir() else ROOT.parents[2]
README_DIRECTORIES = ("base", "bench", "dist", "net", "node", "proto", "raft", "scripts", "store")
PAGES = ("*.md", "docs/**/*.md", "client/**/README.md", "tests/*.md", *(f"{d}/README.md" for d in README_DIRECTORIES))
INDEXED_PAGES = ("docs/**/*.md", "client/*/README.md", "client/*/*/README.md")
SOURCE_DIRECTORIES = ("base", "bench", "client", "docs", "net", "node", "proto", "raft", "store", "tests")
SOURCE_SUFFIXES = (".c", ".h", ".proto", ".py", ".pml", ".build")


def without_code_blocks(page):
    return re.sub(r"^ *```.*?^ *```", "", page.read_text(encoding="utf-8"), flags=re.M | re.S)


def anchors(page):
    found = set()
    for heading in re.findall(r"^#+ +(.*?)\s*$", without_code_blocks(page), flags=re.M):
        text = re.sub(r"\[(.*?)\]\(.*?\)", r"\1", heading)
        slug = re.sub(r"[^\w\- ]", "", text.lower()).replace(" ", "-")
        found.add(next(name for name in (slug, *(f"{slug}-{i}" for i in range(1, 100))) if name not in found))
    return found


def faults(page):
    for link in re.findall(r"\]\(([^)\s]+)\)", re.sub(r"`[^`\n]+`", "", without_code_blocks(page))):
        name, _, anchor = link.partition("#")
        target = page.parent / name if name else page
        if re.match(r"\w+:", link):
            continue
        if not target.exists():
            yield f"{page.relative_to(ROOT)}: {link}: file not found"
        elif anchor and anchor not in anchors(target):
            yield f"{page.relative_to(ROOT)}: {link}: heading not found"


def expand_path_macros(code):
    """Replaces `DOCS "page.md"` with the whole path, for each macro that the file defines as a path under docs/."""
    for macro, prefix in re.findall(r'^#define (\w+) +"(docs/[^"]*)"', code, flags=re.M):
        code = re.sub(rf'(?<!#define )\b{macro}\s+"', f'"{prefix}', code)
    return code


def source_faults(source):
    code = expand_path_macros(source.read_text(encoding="utf-8", errors="replace"))
    for name, anchor in re.findall(r"((?:docs/\w+|client)/[\w/-]+\.md)(?:#([\w-]+))?", code):
        if not (ROOT / name).exists():
            yield f"{source.relative_to(ROOT)}: {name}: file not found"
        elif anchor and anchor not in anchors(ROOT / name):
            yield f"{source.relative_to(ROOT)}: {name}#{anchor}: heading not found"


def architecture_faults():
    """Yields an error for each missing file, and for each `function()` that the preceding file does not define."""
    page, path, code = "docs/ARCHITECTURE.md", None, ""
    for name, function in re.findall(r"`(\w+/[\w/]+\.\w+)`|`(\w+)\(\)`", without_code_blocks(ROOT / page)):
        if function and not re.search(rf"^\w[^\n;(]*\b{function}\([^;{{]*\)\n{{", code, flags=re.M):
            yield f"{page}: {path} does not define {function}"
        elif name.partition("/")[0] in SOURCE_DIRECTORIES:
            path, code = name, (ROOT / name).read_text(encoding="utf-8") if (ROOT / name).exists() else ""
            if not code:
                yield f"{page}: {name}: file not found"


def index_faults():
    """Yields an error for each page that the site's menu would lack, because the packages then fail to build."""
    indexes = {ROOT / "docs/README.md", ROOT / "docs/design/README.md"}
    listed = {
        (index.parent / name).resolve()
        for index in indexes
        for name in re.findall(r"^- \[.*?\]\(([^)#]+)\)", without_code_blocks(index), flags=re.M)
    }
    pages = {page for pattern in INDEXED_PAGES for page in ROOT.glob(pattern)}
    for page in sorted(pages - listed - indexes):
        yield f"{page.relative_to(ROOT)}: the page is not listed in docs/README.md or docs/design/README.md"


sources = sorted(
    path for directory in SOURCE_DIRECTORIES for path in (ROOT / directory).rglob("*") if path.suffix in SOURCE_SUFFIXES
)
wrong = [fault for pattern in PAGES for page in sorted(ROOT.glob(pattern)) for fault in faults(page)]
wrong += [fault for source in sources for fault in source_faults(source)]
wrong += architecture_faults()
wrong += index_faults()
print("\n".join(wrong) or "all links are valid")
sys.exit(1 if wrong else 0)
