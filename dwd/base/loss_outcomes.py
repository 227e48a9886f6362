"""Gives the words for the outcome of a loss, so that dwctl and the console use the same ones."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol


class ReportedFinding(Protocol):
    @property
    def outcome(self) -> str: ...
    @property
    def need(self) -> str: ...


class ReportedVerdict(Protocol):
    """The fields of a LossVerdict message that its headline needs."""

    @property
    def outcome(self) -> str: ...
    @property
    def reads_continue(self) -> bool: ...
    @property
    def findings(self) -> Iterable[ReportedFinding]: ...


def describe_outcome(verdict: ReportedVerdict) -> str:
    """Returns a short phrase for the outcome. One that this release does not know is "unknown"."""
    if verdict.outcome == "recoverable":
        if {finding.need for finding in verdict.findings if finding.outcome != "serves"} == {"replication"}:
            return "replication stops, recoverable"
        return "writes stop, recoverable" if verdict.reads_continue else "stops, recoverable"
    return {"serves": "keeps serving", "lost": "data is lost"}.get(verdict.outcome, "unknown")
