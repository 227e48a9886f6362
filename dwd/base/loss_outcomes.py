"""Gives the words for the outcome of a loss, so that dwctl and the console use the same ones."""

from collections.abc import Iterable, Sequence
from typing import Protocol

from dwd.base.units import counted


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


class ReportedLoss(Protocol):
    """The fields of a WorstLoss message."""

    @property
    def level(self) -> str: ...
    @property
    def count(self) -> int: ...
    @property
    def affected(self) -> int: ...
    @property
    def domains(self) -> Sequence[str]: ...
    @property
    def verdict(self) -> ReportedVerdict: ...


def describe_lost_domains(worst: ReportedLoss) -> str:
    """Names the disks, nodes, racks or zones whose loss has the outcome, such as "node n1 or 2 others"."""
    if worst.verdict.outcome == "serves" or worst.affected == worst.count > 1:
        return f"any {worst.level}"
    others = f" or {counted(worst.affected - 1, 'other')}" if worst.affected > 1 else ""
    return f"{worst.level} {worst.domains[0]}{others}"


def describe_outcome(verdict: ReportedVerdict) -> str:
    """Returns a short phrase for the outcome. One that this release does not know is "unknown"."""
    if verdict.outcome == "recoverable":
        if {finding.need for finding in verdict.findings if finding.outcome != "serves"} == {"replication"}:
            return "replication stops, recoverable"
        return "writes stop, recoverable" if verdict.reads_continue else "stops, recoverable"
    return {"serves": "keeps serving", "lost": "data is lost"}.get(verdict.outcome, "unknown")
