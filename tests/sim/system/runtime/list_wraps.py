"""Usage: list_wraps.py OUTPUT SOURCE...

Writes a response file for the compiler with one --wrap option for each WRAP definition (wrap.h) in the sources."""

import pathlib
import re
import sys

output, *sources = map(pathlib.Path, sys.argv[1:])
names = [name for source in sources for name in re.findall(r"^WRAP\([^,]+,\s*(\w+),", source.read_text(), re.M)]
output.write_text("".join(f"-Wl,--wrap={name}\n" for name in names))
