#!/usr/bin/python3
"""Writes the bytes of a file as a C array: embed.py INPUT OUTPUT.c NAME

The output defines `const unsigned char NAME[]` and `const size_t NAME_len`."""
import sys


def c_array(declaration, data):
    rows = (data[i : i + 20] for i in range(0, len(data), 20))
    lines = "".join("    " + ", ".join(str(byte) for byte in row) + ",\n" for row in rows)
    return f"{declaration} = {{\n{lines}}};\n"


def main(source, target, name):
    with open(source, "rb") as file:
        data = file.read()
    with open(target, "w") as file:
        file.write("#include <stddef.h>\n\n")
        file.write(f"extern const unsigned char {name}[];\nextern const size_t {name}_len;\n\n")
        file.write(c_array(f"const unsigned char {name}[]", data))
        file.write(f"const size_t {name}_len = sizeof {name};\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
