"""Makes a command fail if it knows of a gap.

A command that finds faults exits with 1. So does one whose list was cut at a limit that the operator did not ask for. A
command whose answer lacks what a node, group or region did not tell prints the rest, and then exits with 5.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

import typer

from dwctl.output import Output
from dwd.base.errors import DwError, Unavailable
from dwd.base.exits import Exit, exit_code
from dwd.base.units import join_first_few

ROWS_MAX = 100_000
"""The most rows that a command collects from many pages, unless --limit says otherwise."""


def incomplete_error(reason: str, hint: str = "see `dwctl status`, then retry") -> Unavailable:
    return Unavailable("dwctl.incomplete", f"the result is incomplete: {reason}", hint=hint)


def require_responses(silent_nodes: Sequence[str]) -> None:
    """Raises Unavailable if there are any."""
    if silent_nodes:
        raise incomplete_error(f"no response from {join_first_few(silent_nodes)}")


def cut_list_error(what: str, hint: str) -> DwError:
    return cut_result_error(f"there are more {what}", hint)


def cut_result_error(reason: str, hint: str) -> DwError:
    return DwError("dwctl.list_cut", f"the result is incomplete: {reason}", hint=hint)


@contextmanager
def reserve_exit_for_findings(sink: Output) -> Iterator[None]:
    """Gives the exit code 5 to errors that would have 1, so that 1 always means a complete list of findings."""
    try:
        yield
    except DwError as error:
        if exit_code(error) is not Exit.FAILED:
            raise
        sink.error(error)
        raise typer.Exit(Exit.UNAVAILABLE) from error
