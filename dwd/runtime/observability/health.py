"""Runs the named checks behind the liveness, startup and readiness probes.

A check is a function without arguments that returns why it fails, or "" when all is well. It must answer at once from
what is already known: probes come every few seconds and must not wait for a peer or a disk.

* live: the process answers. It has no checks. No answer means that only a restart helps.
* started: this node has reached its cluster and answers requests, even if it is being drained.
* ready: this node should be sent requests. Failing means wait, or ask another node.
"""

from collections.abc import Callable

from dwd.base.errors import InvariantViolation
from dwd.base.frozen import frozen

Check = Callable[[], str]


@frozen
class CheckResult:
    name: str
    reason: str
    """The reason for the failure, or "" if the check passed."""

    @property
    def passed(self) -> bool:
        return not self.reason


@frozen
class HealthReport:
    """The results of all checks of one probe, sorted by name."""

    results: tuple[CheckResult, ...]

    @property
    def passed(self) -> bool:
        return all(result.passed for result in self.results)

    @property
    def reasons(self) -> tuple[str, ...]:
        """One "name: reason" for each failing check."""
        return tuple(f"{result.name}: {result.reason}" for result in self.results if not result.passed)


class Health:
    """The checks of one node."""

    def __init__(self) -> None:
        self._started: dict[str, Check] = {}
        self._ready: dict[str, Check] = {}

    def add_startup_check(self, name: str, check: Check) -> None:
        """Adds a check to the probes `started` and `ready`. Raises InvariantViolation when the name is taken."""
        self._add(self._started, name, check)

    def add_readiness_check(self, name: str, check: Check) -> None:
        """Adds a check to the readiness probe. Raises InvariantViolation if the name is taken."""
        self._add(self._ready, name, check)

    def live(self) -> HealthReport:
        """Always passes, because a process that can answer is alive."""
        return HealthReport(results=())

    def check_startup(self) -> HealthReport:
        return _run_checks(self._started)

    def check_readiness(self) -> HealthReport:
        return _run_checks(self._started | self._ready)

    def _add(self, checks: dict[str, Check], name: str, check: Check) -> None:
        if name in self._started or name in self._ready:
            raise InvariantViolation(f"duplicate health check name {name}")
        checks[name] = check


def _run_checks(checks: dict[str, Check]) -> HealthReport:
    return HealthReport(
        results=tuple(CheckResult(name=name, reason=_run_check(checks[name])) for name in sorted(checks))
    )


def _run_check(check: Check) -> str:
    try:
        return check()
    except Exception as error:  # noqa: BLE001 - a check that cannot answer is a failing check, whatever broke it
        return f"the check itself failed: {type(error).__name__}: {error}"
