#!/usr/bin/python3
"""Writes files as C strings, run.sh as template_run_sh: embed_templates.py OUTPUT.h FILE..."""
import pathlib
import re
import sys

sys.path.insert(0, str(pathlib.Path(__file__).parent / "../../../proto"))
from embed import c_array  # noqa: E402

with open(sys.argv[1], "w") as target:
    for source in map(pathlib.Path, sys.argv[2:]):
        name = re.sub(r"\W", "_", source.name)
        target.write(c_array(f"static const char template_{name}[]", source.read_text("ascii").encode() + b"\0"))
