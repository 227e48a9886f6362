"""The one sink for what commands print: tables for people, JSON for scripts, plain columns when piped.

Facts go to stdout, progress and errors to stderr, so that a pipe only ever carries the answer.
"""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, TextIO

if TYPE_CHECKING:
    from rich.console import Console
    from rich.progress import Progress

from dwctl.tables import Table, for_terminal, plain
from dwd.base.errors import DwError, SafetyRefused
from dwd.base.exits import report

FITTED_COLUMNS_MIN = 20
"""On a terminal that is narrower, lines break anywhere."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Output:
    """How this invocation prints."""

    as_json: bool = False

    def console(self) -> Console:
        from rich.console import Console

        return Console(highlight=False)

    def messages(self) -> Console:
        from rich.console import Console

        return Console(stderr=True, highlight=False)

    def value(self, document: Mapping[str, Any], human: str) -> None:
        """One fact: the JSON document, or a line for people."""
        print_line(json.dumps(document) if self.as_json else human)

    def table(self, found: Table, document: Mapping[str, Any]) -> None:
        """Rows for people (aligned, coloured on a terminal; tab-separated when piped), `document` for scripts."""
        if self.as_json:
            print_line(json.dumps(document))
        elif not sys.stdout.isatty():
            for line in plain(found):
                print_line(line)
        elif found.rows:
            console = self.console()
            console.print(for_terminal(found, console.width))
        else:
            print_line(f"no {found.title}")

    def progress(self, *, unit: str = "bytes") -> Progress:
        """A progress display on stderr; silent where nobody looks."""
        from rich import progress as parts

        if unit == "bytes":
            counts: tuple[parts.ProgressColumn, ...] = (parts.DownloadColumn(), parts.TransferSpeedColumn())
        else:
            counts = (parts.MofNCompleteColumn(), parts.TextColumn(unit))
        return parts.Progress(
            parts.TextColumn("{task.description}", markup=False),
            parts.BarColumn(),
            *counts,
            parts.TimeRemainingColumn(),
            console=self.messages(),
            disable=self.as_json or not sys.stderr.isatty(),
            transient=True,
        )

    def note(self, text: str) -> None:
        """A remark for people, on stderr."""
        if not self.as_json:
            sys.stderr.write(fitted(text, sys.stderr) + "\n")
            sys.stderr.flush()

    @contextmanager
    def steps(self) -> Iterator[Callable[[str], None]]:
        """Takes what is being done now: a line with a spinner on a terminal, else a line each; nothing for scripts."""
        if self.as_json or not sys.stderr.isatty():
            yield self.note
            return
        from rich.markup import escape

        with self.messages().status("starting") as status:
            yield lambda text: status.update(escape(text))

    def error(self, error: DwError) -> None:
        """What happened and what to do next, on stderr; as JSON too where scripts look."""
        if self.as_json:
            document = {
                "error": {
                    "code": error.code,
                    "message": error.message,
                    "hint": error.hint,
                    "retryable": error.retryable,
                    "fields": error.fields,
                }
            }
            sys.stderr.write(json.dumps(document) + "\n")
            return
        sys.stderr.write(fitted(report(error), sys.stderr))


def fitted(text: str, stream: TextIO) -> str:
    """The text with long lines broken at words where a terminal would break them anywhere; as it is for pipes."""
    if not stream.isatty():
        return text
    width = max(FITTED_COLUMNS_MIN, os.get_terminal_size(stream.fileno()).columns)
    return "".join(_fitted_line(line, width) for line in text.splitlines(keepends=True))


def _fitted_line(line: str, width: int) -> str:
    body = line.rstrip("\n")
    if len(body) <= width:
        return line
    from textwrap import wrap

    indent = " " * (len(body) - len(body.lstrip()))
    parts = wrap(
        body.lstrip(),
        width,
        initial_indent=indent,
        subsequent_indent=indent + "  ",
        break_long_words=False,
        break_on_hyphens=False,
    )
    return "\n".join(parts) + line[len(body) :]


def print_line(text: str) -> None:
    sys.stdout.write(fitted(text, sys.stdout) + "\n")
    sys.stdout.flush()


def can_ask() -> bool:
    """Whether somebody sits at a terminal who reads the question and can answer it."""
    return sys.stdin.isatty() and sys.stderr.isatty()


def confirm(question: str, *, yes: bool, name: str = "") -> None:
    """Asks a person at a terminal before a change that is not easily undone. It is the one place that asks.

    `yes` means that `--yes` answered in advance. A verb that destroys something says in `question` what is lost, and
    gives its `name`: only that name, typed out, is then a yes. Raises SafetyRefused when the answer is no, and where
    nobody can be asked: a pipe that happens to say nothing must not mean yes.
    """
    if yes:
        return
    if not can_ask():
        raise SafetyRefused(
            "dwctl.nobody_to_ask",
            f'nothing was done: "{question}" is asked first, and there is no terminal to ask at',
            hint="say --yes; --dry-run shows what would be done",
        )
    sys.stderr.write(fitted(f"{question}\nType {name} to go on:" if name else f"{question} [y/N]", sys.stderr) + " ")
    sys.stderr.flush()
    answer = sys.stdin.readline().strip()
    if not (answer == name if name else answer.lower() in {"y", "yes"}):
        wanted = f"type {name}" if name else "answer y"
        raise SafetyRefused("dwctl.not_confirmed", "nothing was done", hint=f"{wanted}, or say --yes")
