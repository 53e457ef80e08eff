#!/usr/bin/python3
"""Usage: check_site.py DIR

Checks that every internal link refers to an existing page and anchor, and that no page loads external resources."""

import html.parser
import pathlib
import sys
import urllib.parse


class Page(html.parser.HTMLParser):
    def __init__(self, path):
        super().__init__()
        self.path, self.anchors, self.links, self.loads = path, {""}, [], []
        self.feed(path.read_text(encoding="utf-8"))

    def handle_starttag(self, tag, attrs):
        attrs = dict(attrs)
        self.anchors |= {attrs.get("id"), attrs.get("name")}
        self.links += [attrs["href"]] if attrs.get("href") else []
        self.loads += [attrs["src"]] if attrs.get("src") else []
        self.loads += [attrs["href"]] if tag == "link" and attrs.get("rel") in ("stylesheet", "icon", "preload") else []


def faults(pages):
    for page in pages.values():
        yield from (
            f"{page.path}: loads the external resource {url}" for url in page.loads if urllib.parse.urlsplit(url).netloc
        )
        for link in page.links:
            parts = urllib.parse.urlsplit(link)
            if parts.scheme or parts.netloc:
                continue
            target = (page.path.parent / urllib.parse.unquote(parts.path)).resolve() if parts.path else page.path
            known = pages.get(target)
            if not target.is_file() or (known and urllib.parse.unquote(parts.fragment) not in known.anchors):
                yield f"{page.path}: broken link {link}"


site = pathlib.Path(sys.argv[1]).resolve()
wrong = sorted(set(faults({path: Page(path) for path in site.rglob("*.html")})))
print("\n".join(wrong) or "all internal links are valid")
sys.exit(1 if wrong else 0)
