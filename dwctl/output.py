"""Prints all command output: tables on terminals, plain columns in pipes, and JSON, YAML or CSV for scripts.

Results go to stdout. Progress and errors go to stderr.

Invariant: control characters are escaped here before any text reaches a terminal. Piped data is unchanged, except for
CSV cells that a spreadsheet would run as formulas, and human-readable text that contains control characters.
"""

import codecs
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, TextIO
lazy from textwrap import wrap

lazy from rich import progress as parts
lazy from rich.console import Console
lazy from rich.text import Text

from dwctl import forms
from dwctl.invocation import Form, current_invocation
from dwctl.tables import Line, Table, lay_out_table, list_row_identifiers, to_tsv_lines
from dwd.base.errors import DwError, FieldValue, SafetyRefused
from dwd.base.escaping import escape_invisible, escape_lines, has_controls
from dwd.base.exits import report
from dwd.base.frozen import frozen
from dwd.base.terminal import apply_style, has_colours, terminal_width
lazy from dwctl.rich_console import EscapingConsole
lazy from dwd.base.formats.spreadsheets import escape_csv_formulas

DOCUMENTS = frozenset({Form.JSON, Form.YAML})
"""The output formats in which errors are machine-readable too.

An error is printed as one line of JSON, which is also valid YAML.
"""


@frozen
class Output:
    """Prints a command's output. `as_json` is true for every machine-readable format, not only JSON."""

    as_json: bool = False

    @property
    def form(self) -> Form:
        if not self.as_json:
            return Form.PEOPLE
        return Form.JSON if current_invocation().form is Form.PEOPLE else current_invocation().form

    @property
    def on_terminal(self) -> bool:
        """Whether the output is human-readable and goes to a terminal."""
        return not self.as_json and sys.stdout.isatty()

    def for_prompt(self) -> Output:
        """Returns the Output for text that the operator must read before a prompt.

        If a prompt is possible, the text is shown even when a machine-readable format was selected.
        """
        return Output() if can_ask() else self

    def console(self) -> Console:
        return EscapingConsole()

    def create_stderr_console(self) -> Console:
        return EscapingConsole(stderr=True)

    def print_result(self, document: Mapping[str, Any], human: str) -> None:
        """Prints a command's result: the text `human` by default, or `document` in a machine-readable format."""
        match self.form:
            case Form.PEOPLE:
                print_line(human)
            case Form.JSON:
                print_exact(forms.json_line(document))
            case Form.YAML:
                print_exact(forms.yaml_text(document))
            case Form.CSV:
                cells = dict(forms.flatten_document(document))
                _print_csv(list(cells), [list(cells.values())])
            case Form.QUIET:
                if handles := forms.format_quiet_fields(document):
                    print_exact(handles)

    def table(self, found: Table, document: Mapping[str, Any]) -> None:
        """Prints a table, aligned on a terminal and tab-separated in a pipe.

        CSV output has the same rows, and --quiet prints only each row's identifier. JSON and YAML print `document`
        instead.
        """
        if self.form in DOCUMENTS:
            self.print_result(document, "")
        elif self.form is Form.CSV:
            _print_csv([column.name for column in found.columns], found.rows)
        elif self.form is Form.QUIET:
            for name in list_row_identifiers(found):
                print_exact(escape_invisible(name) if sys.stdout.isatty() else name)
        elif not sys.stdout.isatty():
            print_exact("\n".join(to_tsv_lines(found)))
        elif found.rows:
            self.lines(lay_out_table(found, terminal_width(sys.stdout)))
        else:
            print_line(f"no {found.title}")

    def lines(self, lines: Iterable[Line]) -> None:
        """Prints lines that are already laid out. Their styles are applied if the terminal supports colors."""
        paint = apply_style if has_colours(sys.stdout) else lambda text, _style: text
        print_styled("\n".join("".join(paint(escape_invisible(text), style) for text, style in line) for line in lines))

    def page(self, lines: Iterable[str], tables: Sequence[Table], document: Mapping[str, Any]) -> None:
        """Prints summary lines, followed by tables. CSV and --quiet print only the first table."""
        if self.as_json:
            self.table(tables[0], document)
            return
        for line in lines:
            print_line(line)
        for section in tables:
            print_line("")
            self.table(section, document)

    def progress(self, *, unit: str = "bytes") -> parts.Progress:
        """Returns a progress bar on stderr. It is disabled for scripts and when stderr is not a terminal."""
        if unit == "bytes":
            counts: tuple[parts.ProgressColumn, ...] = (
                parts.DownloadColumn(binary_units=True),
                parts.TransferSpeedColumn(),
            )
        elif unit == "share":
            counts = (parts.TaskProgressColumn(),)
        else:
            counts = (parts.MofNCompleteColumn(), parts.TextColumn(unit))
        return parts.Progress(
            parts.TextColumn("{task.description}", markup=False),
            parts.BarColumn(),
            *counts,
            parts.TimeRemainingColumn(),
            console=self.create_stderr_console(),
            disable=self.as_json or not sys.stderr.isatty(),
            transient=True,
            # rich would send all that is printed meanwhile to stderr, and a file or a pipe would lack it.
            redirect_stdout=sys.stdout.isatty(),
        )

    def note(self, text: str) -> None:
        """Prints a note on stderr, unless the output format is JSON, YAML or quiet.

        Notes are printed with CSV output because CSV has no other way to say that a result is truncated.
        """
        if self.form in {Form.PEOPLE, Form.CSV}:
            print_stderr(text + "\n")

    @contextmanager
    def report_steps(self) -> Iterator[Callable[[str], None]]:
        """Yields a function that shows the current step to the user.

        On a terminal, the step appears beside a spinner. Otherwise it is printed as a note.
        """
        if self.as_json or not sys.stderr.isatty():
            yield self.note
            return
        with self.create_stderr_console().status("starting") as status:
            yield lambda text: status.update(Text(escape_invisible(text)))

    def error(self, error: DwError) -> None:
        """Prints an error and its hint on stderr. With JSON or YAML output, it prints one line of JSON."""
        if self.form in DOCUMENTS:
            fields = {"code": error.code, "message": error.message, "hint": error.hint, "retryable": error.retryable}
            sys.stderr.write(forms.json_line({"error": {**fields, "fields": error.fields}}) + "\n")
        else:
            print_stderr(report(error))

    def report_interrupt(self, message: str, hint: str = "", **fields: FieldValue) -> None:
        """Tells the user who pressed Ctrl-C which work keeps running, and how to follow that work."""
        if self.form in DOCUMENTS:
            self.error(DwError("dwctl.interrupted", message, hint=hint, **fields))
        else:
            print_stderr(f"\n{message}{'; ' if hint else ''}{hint}\n")


def chosen_output() -> Output:
    """Returns the Output for the format selected on the command line. Use it in code that is not passed an Output."""
    return Output(as_json=current_invocation().form is not Form.PEOPLE)


def _print_csv(header: list[str], rows: Sequence[Sequence[str]]) -> None:
    last = current_invocation().csv_header
    text = forms.csv_lines(rows if header == last else [header, *rows])
    last[:] = header
    if text:
        print_csv(text + "\n")


def print_csv(records: str) -> None:
    """Prints complete CSV records. Spreadsheet formulas are escaped unless raw CSV was requested."""
    print_exact(records if current_invocation().raw_csv else escape_csv_formulas(records), end="")


def print_stderr(text: str) -> None:
    """Prints to stderr in every output format."""
    sys.stderr.write(fitted(text, sys.stderr))
    sys.stderr.flush()


def fitted(text: str, stream: TextIO) -> str:
    """Prepares human-readable text for `stream`. On a terminal, escapes the text and wraps long lines between words.

    Piped text is normally left unchanged, because it may go to a file that is read back. It is escaped only if it
    contains control characters, because the pipe may lead to a terminal.
    """
    if not stream.isatty():
        return escape_lines(text) if has_controls(text.replace("\r\n", "\n")) else text
    width = terminal_width(stream)
    return "".join(_wrap_line(line, width) for line in escape_lines(text).splitlines(keepends=True))


def _wrap_line(line: str, width: int) -> str:
    body = line.rstrip("\n")
    if len(body) <= width:
        return line
    indent = " " * (len(body) - len(body.lstrip()))
    parts = wrap(
        body.lstrip(),
        width,
        initial_indent=indent,
        subsequent_indent=indent + "  ",
        break_long_words=False,
        break_on_hyphens=False,
    )
    return "\n".join(parts) + line[len(body.rstrip()) :]


def print_line(text: str) -> None:
    """Prints human-readable text to stdout. On a terminal, the text is escaped and wrapped."""
    print_exact(fitted(text, sys.stdout))


def print_exact(text: str, *, end: str = "\n") -> None:
    """Prints text without wrapping it, because a program may read the text or it is already laid out."""
    print_styled(escape_lines(text) if sys.stdout.isatty() else text, end=end)


def print_styled(text: str, *, end: str = "\n") -> None:
    """Prints text with dwctl's color codes. It escapes nothing, so commands must not call it."""
    sys.stdout.write(text + end)
    sys.stdout.flush()


def print_bytes(chunks: Iterable[bytes]) -> None:
    """Prints the content of an object or a file. A pipe gets the exact bytes, and a terminal gets escaped UTF-8."""
    if not sys.stdout.isatty():
        sys.stdout.buffer.writelines(chunks)
        sys.stdout.buffer.flush()
        return
    held = ""  # a carriage return, whose line feed may be in the next chunk
    for text in codecs.iterdecode(chunks, "utf-8", "backslashreplace"):
        print_exact(held + text.removesuffix("\r"), end="")
        held = "\r" if text.endswith("\r") else ""
    print_exact(held, end="")


def can_ask() -> bool:
    """Returns whether stdin and stderr are terminals, so that prompting is possible."""
    return sys.stdin.isatty() and sys.stderr.isatty()


def confirm(question: str, *, yes: bool, name: str = "", scripts_pass: bool = False) -> None:
    """Asks for confirmation before a change that is hard to undo. All confirmations go through this function.

    `yes` skips the prompt. A destructive command describes the loss in `question` and passes `name`, which the operator
    must type. Raises SafetyRefused if the operator declines, or if there is no terminal to ask on. If `scripts_pass` is
    set, a missing terminal counts as consent instead.
    """
    if yes or current_invocation().dry_run or (scripts_pass and not can_ask()):
        return
    if not can_ask():
        raise SafetyRefused(
            "dwctl.nobody_to_ask",
            f'nothing was changed: "{question}" needs confirmation, but there is no terminal',
            hint="pass --yes to confirm, or --dry-run to see what would be done",
        )
    if store := current_invocation().name_store():
        question = f"[{escape_invisible(store)}] {question}"
    try:
        print_stderr(f"{question}\nType {escape_invisible(name)} to continue: " if name else f"{question} [y/N] ")
        answer = sys.stdin.readline().strip()
    except KeyboardInterrupt:
        print_stderr("\nnothing was changed\n")
        raise
    if not (answer in {name, escape_invisible(name)} if name else answer.lower() in {"y", "yes"}):
        wanted = f"type {name}" if name else "answer y"
        raise SafetyRefused("dwctl.not_confirmed", "nothing was changed", hint=f"{wanted}, or pass --yes")
