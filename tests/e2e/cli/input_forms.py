"""The forms in which people, editors and spreadsheets write an input. Each function takes the clean text."""

BOM, NO_BREAK_SPACE = "\ufeff", "\u00a0"


def each_line(change):
    return lambda text: "".join(change(line) + "\n" for line in text.splitlines())


FILE_FORMS = {
    "crlf": each_line(lambda line: line + "\r"),
    "bom": lambda text: BOM + text,
    "unterminated": lambda text: text.rstrip("\n"),
    "blank-lines": lambda text: f"\n{text}  \n\n",
    "trailing-spaces": each_line(lambda line: line + "  "),
    "indented": each_line(lambda line: "  " + line),
    "no-break-space": lambda text: text.rstrip("\n") + NO_BREAK_SPACE + "\n",
    "utf-16": lambda text: text.encode("utf-16"),
    "cr": lambda text: text.replace("\n", "\r"),
    "twice": lambda text: text + text,
    "last-line-twice": lambda text: text + text.splitlines(keepends=True)[-1],
    "joined": lambda text: " ".join(text.splitlines()) + "\n",
}

VALUE_FORMS = {
    "leading-space": lambda value: " " + value,
    "trailing-space": lambda value: value + " ",
    "no-break-space": lambda value: value + NO_BREAK_SPACE,
    "cr": lambda value: value + "\r",
    "bom": lambda value: BOM + value,
    "other-case": str.swapcase,
}


def replace(old, new):
    def change(text):
        assert old in text, f"{old!r} is not in {text!r}"
        return text.replace(old, new)

    return change


def append(more):
    return lambda text: text + more
