"""Defines the report of a drill, and the rules that decide whether the drill passed."""

from collections.abc import Iterator
from dataclasses import replace
from enum import StrEnum

from dwd.base.escaping import escape_invisible
from dwd.base.frozen import frozen
from dwd.base.units import format_bytes, format_duration
from dwd.features.backup.restore.core.sample import VERSION_WORK_BYTES

TEXT_CHARACTERS_MAX = 600


class Result(StrEnum):
    PASSED = "passed"
    FAILED = "failed"
    TIMED_OUT = "timed out"
    STOPPED = "stopped"
    """The drill proves nothing, because an operator, a safety check or the loss of the drill's node ended it early."""


@frozen
class Figure:
    """A measured RTO or RPO with its objective. `basis` describes how it was measured."""

    objective_seconds: float
    seconds: float | None = None
    basis: str = ""
    projected: bool = False
    """Whether `seconds` was extrapolated from a sample."""

    @property
    def is_met(self) -> bool:
        return self.seconds is not None and self.seconds <= self.objective_seconds

    def __str__(self) -> str:
        seconds = format_recovery_time(self.seconds) + ", projected" * self.projected
        return f"{seconds} (objective {format_recovery_time(self.objective_seconds)})"


@frozen
class Sample:
    """The part of a backup that a drill restored. `size` is as the operator stated it.

    `versions` and `object_bytes` count what was verified. They are 0 if the restore did not finish.
    """

    size: str
    seed: str
    backup_versions: int
    backup_bytes: int
    versions: int = 0
    object_bytes: int = 0
    seconds: float = 0.0
    """The time that writing and reading back the sample took."""

    @property
    def remaining_seconds(self) -> float:
        """The projected time for the rest of the backup. It weighs both the versions and their bytes."""
        whole = self.backup_bytes + self.backup_versions * VERSION_WORK_BYTES
        done = self.object_bytes + self.versions * VERSION_WORK_BYTES
        return self.seconds * max(0.0, whole / max(1, done) - 1)

    def __str__(self) -> str:
        verified = (
            f"{self.versions:,} of {self.backup_versions:,} versions, "
            f"{format_bytes(self.object_bytes)} of {format_bytes(self.backup_bytes)}, "
        )
        return f"a sample of {self.size} ({verified if self.versions else ''}seed {self.seed})"


@frozen
class StoreProjection:
    """The projected time to restore the whole store on the cluster's nodes. `basis` says what it rests on."""

    seconds: float
    basis: str


@frozen
class Event:
    unix_ms: int
    text: str


@frozen
class Check:
    claim: str
    holds: bool
    evidence: str


@frozen
class Point:
    """A summary of one drill. Reports list these summaries to show the trend over time."""

    job: str
    began_unix_ms: int
    result: Result
    rto_seconds: float | None
    rpo_seconds: float | None
    sample: str = ""
    """Describes the sample, if the drill restored only a sample. Its RTO is then projected."""


@frozen
class Report:
    """A drill's report.

    `scope` is the approved plan, and `timeline` is what was done. `live` means that the drill acted on the real
    cluster.
    """

    job: str
    scenario: str
    live: bool = False
    repo: str = ""
    cluster: str
    asked_by: str
    runner: str
    scope: tuple[str, ...]
    began_unix_ms: int
    ended_unix_ms: int = 0
    result: Result = Result.STOPPED
    rto: Figure
    rpo: Figure
    client_rto: Figure | None = None
    """The longest time in which a client completed no request. Only region failover drills measure it."""
    failures: tuple[str, ...] = ()
    timeline: tuple[Event, ...] = ()
    proof: tuple[Check, ...] = ()
    trend: tuple[Point, ...] = ()
    sample: Sample | None = None
    """Set if the drill restored only a sample of the backup."""
    whole_store: StoreProjection | None = None
    """Set if the drill restored and verified a backup or a sample. It has no objective."""

    @property
    def verdict(self) -> str:
        """The result in words, which say so if it holds only for a sample."""
        return f"{self.result} on {self.sample}" if self.sample else self.result

    def figures(self) -> list[tuple[str, Figure]]:
        """Returns the RTO and RPO measurements, each with its display name."""
        at_client = [("Client RTO", self.client_rto)] if self.client_rto else []
        return [("RTO", self.rto), *at_client, ("RPO", self.rpo)]

    def longer_rto(self) -> Figure:
        """Returns the longer of the overall RTO and the client's. An unmeasured overall RTO counts as longer."""
        overall, client = self.rto, self.client_rto
        return client if client and overall.seconds is not None and (client.seconds or 0) > overall.seconds else overall

    def trend_point(self) -> Point:
        return Point(
            job=self.job,
            began_unix_ms=self.began_unix_ms,
            result=self.result,
            rto_seconds=self.rto.seconds,
            rpo_seconds=self.rpo.seconds,
            sample=str(self.sample or ""),
        )


def with_verdict(report: Report) -> Report:
    """Returns the report of a completed drill, marked as passed or failed.

    The drill passes if every check succeeded and every RTO and RPO measurement meets its objective.
    """
    failures = (
        *_list_failed_checks(report),
        *(f"{name} is {figure}" for name, figure in report.figures() if not figure.is_met),
    )
    return replace(report, result=Result.FAILED if failures else Result.PASSED, failures=failures)


def with_early_end(report: Report, result: Result, reason: str) -> Report:
    """Returns the report of a drill that ended early, with the given result and reason."""
    return replace(report, result=result, failures=(one_line(reason), *_list_failed_checks(report)))


def with_revert_result(report: Report, *, done: bool) -> Report:
    """Records whether all injected faults were reverted. If not, the drill fails."""
    evidence = (
        "the control group has no record of an injected fault"
        if done
        else "the injected fault is still being reverted: see `dwctl drill list`"
    )
    report = replace(
        report, proof=(*report.proof, Check(claim="all injected faults are reverted", holds=done, evidence=evidence))
    )
    return report if done else replace(report, result=Result.FAILED, failures=(*report.failures, evidence))


def one_line(text: str) -> str:
    """Returns the text as one line of bounded length, without terminal control characters."""
    return escape_invisible(text[:TEXT_CHARACTERS_MAX].replace("\n", " "))[:TEXT_CHARACTERS_MAX]


def format_recovery_time(seconds: float | None) -> str:
    """Formats an RTO or RPO for display."""
    return "not measured" if seconds is None else format_duration(seconds) if seconds else "0 s"


def _list_failed_checks(report: Report) -> Iterator[str]:
    return (f"check failed: {check.claim} ({check.evidence})" for check in report.proof if not check.holds)
