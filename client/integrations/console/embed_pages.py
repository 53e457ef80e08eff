#!/usr/bin/python3
"""Writes files as the table of client/integrations/console/pages.h: embed_pages.py OUTPUT.c FILE..."""
import hashlib
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../../../proto"))
from embed import c_array  # noqa: E402

TYPES = {
    ".css": "text/css; charset=utf-8",
    ".html": "text/html; charset=utf-8",
    ".ico": "image/x-icon",
    ".js": "text/javascript; charset=utf-8",
    ".json": "application/json",
    ".png": "image/png",
    ".svg": "image/svg+xml",
    ".txt": "text/plain; charset=utf-8",
    ".webmanifest": "application/manifest+json",
    ".woff2": "font/woff2",
}


def main(target, sources):
    arrays, rows = [], []
    for i, source in enumerate(sources):
        with open(source, "rb") as file:
            data = file.read()
        name = os.path.basename(source)
        path = "/" if name == "index.html" else "/" + name
        kind = TYPES[os.path.splitext(name)[1]]
        etag = hashlib.sha256(data).hexdigest()[:32]
        arrays.append(c_array(f"static const unsigned char page_{i}[]", data))
        rows.append(f'    {{"{path}", "{kind}", "\\"{etag}\\"", page_{i}, sizeof page_{i}}},\n')
    with open(target, "w") as file:
        file.write('#include "client/integrations/console/pages.h"\n\n')
        file.writelines(arrays)
        file.write("\nconst struct console_page console_pages[] = {\n")
        file.writelines(rows)
        file.write("    {NULL, NULL, NULL, NULL, 0}};\n")


main(sys.argv[1], sys.argv[2:])
