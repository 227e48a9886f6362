"""Small renderings shared by the tables."""

from __future__ import annotations

from dwd.base.units import format_time


def when(unix_ms: int) -> str:
    """Unix milliseconds as UTC: "2026-03-01 12:00:00Z"."""
    return format_time(unix_ms) if unix_ms else "-"


def revoked(what: str) -> str:
    """Adds what a revocation cannot reach."""
    return f"{what}\na cut-off node accepts it for reads that need no quorum, until it reconnects"
