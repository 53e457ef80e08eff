#!/usr/bin/python3
"""Usage: sources.py SOURCE MANUAL OUT

Assembles the input for Sphinx in OUT from the Markdown files, the manual pages, and the generated API and metrics
references. README.md becomes the home page, and the lists in docs/README.md become the menu. MANUAL is the generated
lapse.1."""

import html
import os
import pathlib
import re
import shutil
import subprocess
import sys

import api
import metrics

DEBIAN = "https://manpages.debian.org/%N.%S"
DESIGN_INDEX = "docs/design/README.md"
ARCHITECTURE = "docs/ARCHITECTURE.md"
CONTRIBUTORS = "For contributors"  # The heading of the contributors' pages in docs/README.md.


def title(text):
    return re.search(r"^# (.*)$", text, re.M)[1]


def toctree(caption, pages):
    return "\n".join(["```{toctree}", ":hidden:", f":caption: {caption}", "", *pages, "```", ""])


def manual_name(manual):
    return f"{manual.stem}({manual.suffix[1:]})"


def manual_page(path):
    """Converts a manual page. Its headings become Markdown, so that they appear in the menu. The body remains HTML with
    mandoc's anchors."""
    body = subprocess.run(
        ["mandoc", "-T", "html", "-O", f"fragment,man=%N.%S.html;{DEBIAN}", path.name],
        cwd=path.parent,
        check=True,
        capture_output=True,
        text=True,
    ).stdout
    body = re.sub(r"</?section.*?>", "", re.search(r'<div class="manual-text">(.*)</div>', body, re.S)[1])
    parts = re.split(r'<h([12]) class="S[hs]" id="(.*?)">(.*?)</h\1>', body, flags=re.S)
    text = [f"# {manual_name(path)}"]
    for level, anchor, heading, rest in zip(parts[1::4], parts[2::4], parts[3::4], parts[4::4]):
        text += [f'```{{raw}} html\n<span id="{anchor}"></span>\n```'] if f'class="Sx" href="#{anchor}"' in body else []
        words = re.sub(r"([\[\]*_`<])", r"\\\1", html.unescape(re.sub(r"<.*?>", "", heading)))
        words = " ".join(words.split())
        text.append(f"#{'#' * int(level)} {words.capitalize() if words.isupper() else words}")
        text += [f"```{{raw}} html\n{rest.strip()}\n```"] if rest.strip() else []
    return "\n\n".join(text) + "\n"


class Sources:
    def __init__(self, root, generated_manual, out):
        self.root, self.generated_manual, self.out = root, generated_manual, out
        # The top-level directories whose README.md is linked from the architecture overview.
        self.directories = re.findall(r"\]\(\.\./(\w+)/README\.md\)", (root / ARCHITECTURE).read_text())
        self.markdown_files = [
            *root.glob("*.md"),
            *root.glob("docs/**/*.md"),
            root / "tests/guarantees.md",
            root / "tests/sim/coverage.md",
            *(root / name / "README.md" for name in self.directories),
            *root.glob("client/*/README.md"),  # The session packages, and the overview of the integrations.
            *root.glob("client/*/*/README.md"),
        ]

    def write(self, name, text):
        path = self.out / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)

    def link(self, page, target):
        """Rewrites the link `target` in the Markdown file `page` to its location on the site."""
        name, _, anchor = target.partition("#")
        path = (page.parent / name).resolve()
        if not name or re.match(r"\w+:", target):
            return target
        if path == self.root / "README.md":
            name = name.replace("README.md", "index.md")
        elif path == self.root / metrics.TABLE:
            name = os.path.relpath(self.root / "docs/metrics.md", page.parent)
        elif path.parent.name == "man" or path.suffix == ".proto":
            name += ".md"
        elif path.is_dir():
            name = name.rstrip("/") + "/index.md"
        elif path.is_file() and path not in self.markdown_files:  # Other files become downloads.
            copy = self.out / path.relative_to(self.root)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(path, copy)
        return f"{name}#{anchor}" if anchor else name

    def markdown(self, page):
        return re.sub(r"(?<=\]\()([^)\s]+)(?=\))", lambda found: self.link(page, found[1]), page.read_text())

    def folder(self, name, heading, about, pages):
        """Writes an index page that lists the pages of a folder."""
        entries = "\n".join(f"- [{text}]({page}.md)" for page, text in pages)
        self.write(
            f"{name}/index.md",
            f"# {heading}\n\n{about}\n\n{entries}\n\n" + toctree(heading, [page for page, _ in pages]),
        )

    def menu(self):
        """Returns a toctree for each section of docs/README.md, with the first link of each list item. The
        contributors' pages have their own index, which is a single entry of the menu."""
        sections = re.findall(r"^## (.*?)$(.*?)(?=^## |\Z)", (self.out / "docs/README.md").read_text(), re.M | re.S)
        menu = toctree("Overview", ["docs/README"])
        for heading, text in sections:
            links = re.findall(r"^- \[(.*?)\]\(([^)#:]+)\.md\)", text, re.M)
            pages = [(os.path.normpath(f"docs/{page}"), words) for words, page in links]
            if heading == CONTRIBUTORS:
                about = "These pages describe the source code. You do not need them to use or operate Lapse."
                self.folder("contributors", heading, about, [(f"../{page}", words) for page, words in pages])
                menu += toctree("Source code", ["contributors/index"])
            else:
                menu += toctree(heading, [f"{words} <{page}>" for page, words in pages])
        return menu

    def assemble(self):
        for page in self.markdown_files:
            self.write(page.relative_to(self.root), self.markdown(page))
        readme = self.out / "README.md"
        self.write("index.md", readme.read_text() + "\n" + self.menu())
        readme.unlink()
        design = (self.out / DESIGN_INDEX).read_text()
        self.write(
            DESIGN_INDEX, design + "\n" + toctree("Design", re.findall(r"^- \[.*?\]\(([\w-]+)\.md\)", design, re.M))
        )
        readmes = toctree("Directories", [f"/{name}/README" for name in self.directories])
        self.write(ARCHITECTURE, (self.out / ARCHITECTURE).read_text() + "\n" + readmes)
        manuals = sorted([self.generated_manual, *(self.root / "docs/man").iterdir()], key=lambda path: path.name)
        for path in manuals:
            self.write(f"docs/man/{path.name}.md", manual_page(path))
        self.folder(
            "docs/man",
            "Manual pages",
            "The packages also install these pages, so you can read them with `man`, for example `man lapsed.conf`.",
            [(path.name, manual_name(path)) for path in manuals],
        )
        self.write("docs/metrics.md", metrics.page(self.root))
        schemas = api.pages(self.root / "proto")
        for name, text in schemas.items():
            self.write(f"proto/lapse/v1/{name}.md", text)
        self.folder(
            "proto/lapse/v1", "gRPC API", api.ABOUT, [(name, title(text)) for name, text in sorted(schemas.items())]
        )


if __name__ == "__main__":
    Sources(*(pathlib.Path(argument).resolve() for argument in sys.argv[1:])).assemble()
