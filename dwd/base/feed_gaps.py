"""Tells the reader of a trace or a log what it has missed."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Protocol

from dwd.base.units import counted


class Page(Protocol):
    node: str
    error: str
    missed: int
    was_interrupted: bool


def describe_gaps(page: Page, errors: dict[str, str]) -> Iterator[str]:
    """Yields the gaps in one node's page. `errors` remembers the nodes that fail, so that each is named once."""
    if page.error and not errors.get(page.node):
        yield f"{page.node} did not answer: {page.error}"
    errors[page.node] = page.error
    if page.missed:
        yield f"missed {counted(page.missed, 'entry', 'entries', commas=True)} of {page.node}, which came too fast"
    if page.was_interrupted:
        yield f"entries of {page.node} may be missing: it restarted, or was not read for a while"
