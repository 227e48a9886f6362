"""Writes the man pages of `dwd` and `dwctl`, one for each noun and verb, from the same source as `--help`.

    python tools/man.py DIRECTORY

Source: man(7) and groff_char(7).
"""

import sys
from collections.abc import Iterator
from pathlib import Path

from dwctl.cmdline import tree
from dwd.base.help_pages import Page, build_help_page
from dwd.base.version import VERSION
from tools.commands import roots

_ESCAPES = str.maketrans({"\\": r"\e", "-": r"\-", "'": r"\(aq", "`": r"\(ga", "~": r"\(ti", '"': r"\(dq"})


def man_pages() -> dict[str, str]:
    """Returns the text of every page by the name of its file."""
    found = [
        build_help_page(path, command)
        for name, root in roots().items()
        for path, command in ((name, root), *tree.walk_commands(root, name))
    ]
    return {f"{_title(page.name)}.1": "\n".join(_lines(page)) + "\n" for page in found}


def _lines(page: Page) -> Iterator[str]:
    yield f'.TH {_title(page.name).upper()} 1 "" "dwd {VERSION}" "dwd manual"'
    yield from (".nh", ".ad l", ".SH NAME", _text(f"{_title(page.name)} - {page.summary}"))
    yield from (".SH SYNOPSIS", _text(page.usage), ".SH DESCRIPTION")
    for number, paragraph in enumerate(page.paragraphs):
        yield from (".PP", _text(paragraph)) if number else (_text(paragraph),)
    for title, rows in page.sections:
        yield f".SH {title.upper()}"
        for term, text in rows:
            yield from (".TP", rf"\fB{_text(term)}\fR", _text(text))
    if page.examples:
        yield from (".SH EXAMPLES", ".EX", *map(_text, page.examples), ".EE")
    if page.closing:
        yield from (".SH EXIT STATUS", _text(page.closing))
    above = page.name.rpartition(" ")[0]
    related = [*filter(None, [above]), *(f"{page.name} {word}" for word, _ in page.commands)]
    if related:
        yield from (".SH SEE ALSO", ",\n".join(rf".BR {_text(_title(name))} (1)" for name in related))


def _title(name: str) -> str:
    return name.replace(" ", "-")


def _text(text: str) -> str:
    """Returns the text so that roff reads no command in it, and so that what is copied from it works in a shell."""
    escaped = "".join(one if one.isascii() else rf"\[u{ord(one):04X}]" for one in text.translate(_ESCAPES))
    return rf"\&{escaped}" if escaped.startswith(".") else escaped


def main() -> None:
    folder = Path(sys.argv[1]) / "man1"
    folder.mkdir(parents=True, exist_ok=True)
    pages = man_pages()
    for name, text in pages.items():
        (folder / name).write_text(text)
    print(f"wrote {len(pages)} pages; read one with: man -M {folder.parent} dwctl-node-drain")


if __name__ == "__main__":
    main()
