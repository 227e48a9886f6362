"""Gives the words for the outcome of a loss, so that dwctl and the console use the same ones."""

from __future__ import annotations

from typing import Protocol


class ReportedVerdict(Protocol):
    """The fields of a LossVerdict message that its headline needs."""

    @property
    def outcome(self) -> str: ...
    @property
    def reads_continue(self) -> bool: ...


def describe_outcome(verdict: ReportedVerdict) -> str:
    """Returns a short phrase for the outcome. One that this release does not know is "unknown"."""
    if verdict.outcome == "recoverable":
        return "writes stop, recoverable" if verdict.reads_continue else "stops, recoverable"
    return {"serves": "keeps serving", "lost": "data is lost"}.get(verdict.outcome, "unknown")
