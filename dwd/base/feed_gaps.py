"""Tells the reader of a trace or a log what it has missed."""

from collections.abc import Iterator
from typing import Protocol

from dwd.base.units import counted


class Page(Protocol):
    node: str
    error: str
    missed: int
    was_interrupted: bool
    has_silent_process: bool


def describe_gaps(page: Page, errors: dict[str, str]) -> Iterator[str]:
    """Yields the gaps in one node's page. `errors` remembers the nodes that fail, so that each is named once."""
    previous, silent_process = errors.get(page.node, ""), f"a process of {page.node} did not answer"
    if page.error and previous in {"", silent_process}:
        yield f"{page.node} did not answer: {page.error}"
    if page.has_silent_process and previous != silent_process:
        yield silent_process
    errors[page.node] = silent_process if page.has_silent_process else page.error
    if page.missed:
        yield f"missed {counted(page.missed, 'entry', 'entries', commas=True)} of {page.node}, which came too fast"
    if page.was_interrupted:
        yield f"entries of {page.node} may be missing: it restarted, or was not read for a while"
