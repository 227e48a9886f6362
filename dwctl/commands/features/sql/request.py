"""Sends one SQL query to a node, and shows the query's progress, result and errors."""

import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, closing
from typing import Any

from dwctl.commands.features.sql.results import Printer, create_printer
from dwctl.invocation import Form
from dwctl.output import DOCUMENTS, Output
from dwctl.session import Client
from dwd.base.errors import DwError, Unavailable
from dwd.base.escaping import escape_invisible
from dwd.base.formats.compliance import PURPOSE_HEADER
from dwd.base.frozen import frozen
from dwd.base.terminal import display_width, terminal_width
from dwd.base.units import counted, format_bytes, format_duration
lazy from dwd.pb.admin.v1 import sql_pb2

CALL_SECONDS = 2 * 3_600.0
"""The client's timeout for a query. It is much longer than the node's timeout, which expires first."""


@frozen
class QueryOptions:
    """The command-line options that apply to every query."""

    parameters: Mapping[str, Mapping[str, object]]
    mode: str
    arrow: bool
    timeout_seconds: float
    purpose: str


def run_query(client: Client, sink: Output, options: QueryOptions, text: str) -> None:
    """Runs a query and prints its result. Ctrl-C cancels it.

    Raises DwError, possibly after printing some rows.
    """
    printer = create_printer(sink, arrow=options.arrow, plan=options.mode != "run")
    request = client.sql_pb.RunQueryRequest(
        text=text,
        parameters=options.parameters,
        mode=options.mode,
        encoding=printer.encoding,
        timeout_seconds=options.timeout_seconds,
    )
    metadata = ((PURPOSE_HEADER, options.purpose),) if options.purpose else ()
    try:
        with ExitStack() as stack:

            def begin(message: sql_pb2.RunQueryRequest, timeout: float) -> Any:
                call = client.sql.RunQuery(message, timeout=timeout, metadata=metadata)
                stack.callback(call.cancel)
                return call

            summary = _print_replies(client.stream(begin, request, seconds=CALL_SECONDS), printer, sink)
    except DwError as error:
        printer.break_off()
        raise error if sink.form in DOCUMENTS else annotate_query_error(error, text) from None
    except KeyboardInterrupt:
        printer.break_off()
        sink.report_interrupt("the query was cancelled")
        raise
    for notice in summary.notices:
        sink.note(f"notice: {escape_invisible(notice)}")
    figures = f"{format_bytes(summary.scanned_bytes)} scanned, {format_duration(summary.seconds)}"
    sink.note(f"{counted(summary.rows, 'row')}, {figures}" if options.mode == "run" else figures)


def _print_replies(replies: Iterator[sql_pb2.RunQueryReply], printer: Printer, sink: Output) -> sql_pb2.QuerySummary:
    with closing(_ProgressBar(sink)) as bar:
        for reply in replies:
            match reply.WhichOneof("part"):
                case "head":
                    printer.begin(reply.head.columns)
                case "progress":
                    bar.show(reply.progress)
                case "rows":
                    if sys.stdout.isatty():
                        bar.close()
                    printer.add(reply.rows.data)
                case "summary":
                    bar.close()
                    printer.end(reply.summary)
                    return reply.summary
                case _:  # a later release may send more
                    pass
    raise Unavailable(
        "dwctl.connection_lost", "the response ended before the result was complete", hint="retry the query"
    )


class _ProgressBar:
    """A progress bar that opens only when the first progress message arrives.

    Quick queries therefore cause no flicker and do not import `rich`.
    """

    def __init__(self, sink: Output) -> None:
        self._wanted = sink.form is not Form.QUIET and sys.stderr.isatty()
        self._stack = ExitStack()
        self._update: Callable[[str, float | None], None] | None = None

    def show(self, progress: sql_pb2.QueryProgress) -> None:
        if self._wanted:
            self._update = self._update or self._open()
            share = progress.fraction if progress.HasField("fraction") else None
            self._update(f"{format_bytes(progress.scanned_bytes)} scanned", share)

    def close(self) -> None:
        self._wanted = False
        self._stack.close()

    def _open(self) -> Callable[[str, float | None], None]:
        # The bar appears in every output format, because CSV and JSON exports are run interactively too.
        display = self._stack.enter_context(Output().progress(unit="share"))
        task = display.add_task("", total=None)
        return lambda text, share: display.update(task, description=text, completed=share, total=1 if share else None)


def annotate_query_error(error: DwError, text: str) -> DwError:
    """Returns a copy of the error that also shows the offending line of the query, if the position is known.

    The message may quote stored data, so invisible characters are escaped to protect the terminal.
    """
    lines = [escape_invisible(line.replace("\t", "  ")) for line in error.message.splitlines()]
    position = error.fields.get("position")
    if isinstance(position, int) and 0 < position <= len(text) + 1:
        lines += _mark_position(text, position - 1, terminal_width(sys.stderr))
    return type(error)(error.code, "\n".join(lines), hint=escape_invisible(error.hint), **error.fields)


def _mark_position(text: str, offset: int, width: int) -> tuple[str, str]:
    """Returns the line that contains `offset`, truncated to `width`, and a line with a caret under that position."""
    *earlier, before = text[:offset].split("\n")
    label = f"  line {len(earlier) + 1}: "
    before, after = (
        escape_invisible(part.replace("\t", " ")) for part in (before, text[offset:].partition("\n")[0].rstrip("\r"))
    )
    room = max(8, width - len(label) - 1)
    if len(before) + len(after) > room and len(before) > room // 2:
        before = "..." + before[3 - room // 2 :]
    if len(before) + len(after) > room:
        after = after[: room - len(before) - 3] + "..."
    return label + before + after, " " * display_width(label + before) + "^"
