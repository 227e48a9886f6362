"""The reference of the commands `dwd` and `dwctl`, read off the commands themselves."""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any

import typer

from dwctl.cmdline import tree
from dwctl.main import command_tree
from dwd.base.help_pages import Page, Rows, build_help_page
from dwd.node.cli import app as dwd

HEAD = """# Commands

`make docs` generates this page from the same text as `--help` and the man pages. [Scripting](scripting.md#using-dwctl)
explains what all
commands share: formats, dry runs, waiting and exit codes.
"""
FREQUENT_COMMANDS_MIN = 15
"""An option is explained only once if this many commands have it with the same help text."""


def roots() -> dict[str, Any]:
    """Returns each program with its commands."""
    return {"dwd": typer.main.get_command(dwd), "dwctl": tree.build_command_tree(command_tree())}


def reference() -> str:
    """Returns all of docs/commands.md."""
    parts = [HEAD]
    for name, root in roots().items():
        pages = [build_help_page(path, command) for path, command in tree.walk_runnable_commands(root, name)]
        parts.append(f"## {name}\n\n{' '.join(build_help_page(name, root).paragraphs)}\n")
        if common := tuple(dict(row for page in pages for row in page.common).items()):
            parts += ["Its commands have these common options, unless noted.\n", _table(common)]
        if frequent := _find_frequent_options(pages):
            parts += ["These options apply only to the commands that list them.\n", _table(frequent)]
        parts.extend(section for page in pages for section in _section(page, dict(common), frequent))
    return "\n".join(parts)


def _find_frequent_options(pages: Sequence[Page]) -> Rows:
    """Returns the options that many commands repeat. An option with several help texts gets its most common one."""
    rows: dict[str, tuple[str, str]] = {}
    for row, commands in Counter(row for page in pages for row in page.options).most_common():
        if commands >= FREQUENT_COMMANDS_MIN:
            rows.setdefault(_format_flag(row[0]), row)
    return tuple(rows.values())


def _section(page: Page, common: dict[str, str], frequent: Rows) -> Iterator[str]:
    yield f"### `{page.usage.removesuffix(' [OPTIONS]')}`\n\n{' '.join(page.paragraphs)}\n"
    if page.examples:
        yield f"Example: {'; '.join(f'`{one}`' for one in page.examples)}\n"
    own_options = [row for row in page.options if row not in frequent]
    if rows := (*page.arguments, *own_options, *(row for row in page.common if common[row[0]] != row[1])):
        yield _table(rows)
    if flags := [_format_flag(row[0]) for row in page.options if row in frequent]:
        yield f"[{'More options' if own_options else 'Options'}](#{page.usage.split()[0]}): {', '.join(flags)}.\n"
    if lacking := [_format_flag(term) for term in common if term not in dict(page.common)]:
        yield f"It has no {', '.join(lacking)}.\n"


def _format_flag(term: str) -> str:
    return f"`{term.split(maxsplit=1)[0].rstrip(',')}`"


def _table(rows: Rows) -> str:
    cells = ((f"`{term}`", text) for term, text in rows)
    lines = ("| " + " | ".join(cell.replace("|", "\\|") for cell in row) + " |" for row in cells)
    return "\n".join(["| | |", "| --- | --- |", *lines]) + "\n"
