"""The options that name the period of a report or of a package."""

from __future__ import annotations

from typing import Annotated

import typer

from dwctl.credentials import now_unix_ms
from dwd.base.instants import parse_span

FromOption = Annotated[
    str, typer.Option("--from", help="Like 2026-01-01, 2026-01-01T22:00Z or 30d; default: 90 days before the end.")
]
ToOption = Annotated[str, typer.Option("--to", help="Written as --from is, and a day counts whole; default: now.")]


def period(since: str, until: str) -> dict[str, int]:
    """Returns the fields of a request. Raises InvalidArgument."""
    return parse_span(since, until, now_unix_ms())
