"""Defines the contents of a compliance report. Its JSON and its protobuf message have the same fields."""

from dwd.base.errors import InvalidArgument
from dwd.base.formats.compliance import CheckId, Framework, State
from dwd.base.frozen import frozen
from dwd.base.units import DAY_MS, format_time
from dwd.features.compliance.reports.core.controls import Control

DAYS_DEFAULT = 90
NOTICE = "This is input for an assessor. It is not an attestation, certification or opinion."


@frozen
class Period:
    """A time range that includes its start and excludes its end."""

    from_unix_ms: int
    to_unix_ms: int

    @property
    def length_ms(self) -> int:
        return self.to_unix_ms - self.from_unix_ms

    def overlaps(self, first_ms: int, last_ms: int) -> bool:
        return first_ms < self.to_unix_ms and last_ms >= self.from_unix_ms

    def __str__(self) -> str:
        return f"{format_time(self.from_unix_ms)} to {format_time(self.to_unix_ms)}"


@frozen
class Lapse:
    """A time in which a check was violated or not assessed."""

    period: Period
    state: State
    why: str


@frozen
class Status:
    """The state of a check or a control at one moment."""

    state: State
    since_unix_ms: int = 0
    why: str = ""


@frozen
class PeriodResult:
    """The result of a check or a compliance control over a period. `state` is its worst state in that period."""

    state: State
    enforced_share: float = 0.0
    violations: int = 0


@frozen
class CheckResult:
    """The result of one check.

    Each check has a self-test, which attempts a forbidden action and expects a rejection. `proof` describes the action
    that was rejected in the last self-test.

    `course` is the result over the report's period. `exceptions` lists the times in which the check was violated or not
    assessed. Both are set only in reports.
    """

    check: CheckId
    promise: str
    modules: tuple[str, ...]
    tests: tuple[str, ...]
    status: Status
    proof: str = ""
    tested_unix_ms: int = 0
    course: PeriodResult | None = None
    exceptions: tuple[Lapse, ...] = ()
    exceptions_omitted: int = 0


@frozen
class ControlResult:
    control: Control
    status: Status
    course: PeriodResult | None = None


@frozen
class Sample:
    """One example of evidence. If `unix_ms` is 0, `text` is instead a remark, such as that the search timed out."""

    unix_ms: int
    text: str


@frozen
class EvidenceResult:
    """One kind of evidence, with its newest samples from the period.

    An empty `samples` means that no such evidence exists.
    """

    name: str
    about: str
    path: str
    command: str
    samples: tuple[Sample, ...] = ()


@frozen
class Assessment:
    """All controls of a framework. `scope` says in words where the framework is enabled now."""

    framework: Framework
    standard: str
    other_numbering: str
    scope: str
    controls: tuple[ControlResult, ...]
    checks: tuple[CheckResult, ...]
    evidence: tuple[EvidenceResult, ...]


@frozen
class Origin:
    """Records who requested a report or package, when, and from which cluster."""

    cluster: str
    version: str
    by: str
    made_unix_ms: int


@frozen
class Report:
    """A compliance report, with statuses as of the end of the period.

    `gaps` lists the times for which at least one check has no recorded result.
    """

    notice: str = NOTICE
    origin: Origin
    period: Period
    gaps: tuple[Period, ...]
    gaps_omitted: int
    assessment: Assessment


def resolve_report_period(from_ms: int, to_ms: int, *, now_ms: int) -> Period:
    """Returns the requested period, cut off at the present.

    An end of 0 means now. A start of 0 means DAYS_DEFAULT days before the end. Raises InvalidArgument.
    """
    end = min(to_ms or now_ms, now_ms)
    start = from_ms or max(0, end - DAYS_DEFAULT * DAY_MS)
    if not 0 <= start < end:
        hint = f"pass a --from time that is before both --to and {format_time(now_ms)}"
        raise InvalidArgument("compliance.period", "the period is empty or in the future", hint=hint)
    return Period(from_unix_ms=start, to_unix_ms=end)
