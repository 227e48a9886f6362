"""Assesses every scope, on the control leader. Its gauges feed the alerts."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from dwd.base.clock import Clock
from dwd.base.formats.compliance import Framework, Scope, State
from dwd.base.ids import CONTROL_GROUP
from dwd.features.compliance.enforcement.assessor import RETEST_MS
from dwd.features.compliance.enforcement.check_store import SHEETS
from dwd.features.compliance.enforcement.context import ComplianceContext
from dwd.features.compliance.enforcement.core.history import ScopeStatus
from dwd.features.compliance.enforcement.core.switches import Switches
from dwd.features.compliance.enforcement.guards import switches_of
from dwd.meta.client import MetaClient
from dwd.runtime.observability.metrics import Audience, Reading, gauge
from dwd.runtime.worker import Progress

_VIOLATED = gauge(
    "dwd.compliance.violated",
    "Checks of a framework that are violated, counted in each scope; from control's leader",
    "{check}",
    labels=("framework",),
    needed_by=Audience.ON_CALL,
)
_UNREVIEWED = gauge(
    "dwd.compliance.break_glass.unreviewed",
    "Uses of emergency access that nobody has reviewed; from control's leader",
    "{use}",
    labels=(),
    needed_by=Audience.ON_CALL,
)


class ComplianceWorker:
    """The worker "compliance.checks". Each call assesses one scope. It sends nothing while no framework is enabled."""

    name = "compliance.checks"
    idle_seconds = 30.0

    def __init__(self, parts: ComplianceContext, *, meta: MetaClient, clock: Clock) -> None:
        self._assessor, self._watch = parts.assessor, parts.watch
        self._register, self._sessions = parts.register, parts.sessions
        self._meta, self._clock = meta, clock
        self._left: list[Scope] = []
        self._violations: dict[Scope, int] = {}
        self._swept_ms = 0

    async def work(self) -> Progress:
        view = self._meta.view
        if not self._leads() or not (switches_of(view).scopes or view.has_records(SHEETS)):
            self._left, self._violations = [], {}
            return Progress.IDLE
        if not self._left:
            self._violations = {one.scope: _violations(one) for one in await self._assessor.ledger.sheets()}
            self._left = list(dict.fromkeys((*switches_of(view).scopes, *self._violations)))
            await self._sweep()
        if self._left:
            await self._settle(self._left.pop())
        return Progress.BUSY if self._left else Progress.IDLE

    @contextmanager
    def exported(self) -> Iterator[None]:
        """Exports the gauges while the context is open."""
        with ExitStack() as stack:
            stack.callback(_VIOLATED.watch(self._violated))
            stack.callback(_UNREVIEWED.watch(self._unreviewed))
            yield

    async def _settle(self, scope: Scope) -> None:
        """Assesses a scope, or ends its history if the API disabled it. Switching it off by hand ends nothing."""
        if scope in switches_of(self._meta.view).scopes:
            if scope not in self._violations:  # it has no status, so the API never enabled it here
                await self._watch.take_over(scope)
            self._violations[scope] = _violations(await self._assessor.assess(scope))
        elif (expected := self._watch.look()[0]) is None or scope in Switches(expected.texts()).scopes:
            self._violations[scope] = _violations(await self._assessor.switched_off(scope))
        else:
            await self._assessor.close(scope)
            self._violations.pop(scope, None)

    async def _sweep(self) -> None:
        if abs(self._clock.unix_ms() - self._swept_ms) >= RETEST_MS:
            self._swept_ms = self._clock.unix_ms()
            await self._register.sweep()
            await self._sessions.sweep()
            for scope in self._left:
                await self._assessor.ledger.trim(scope)

    def _violated(self) -> Reading:
        if not self._leads():
            return []
        counts = Counter[Framework]()
        for scope, count in self._violations.items():
            counts[scope.framework] += count
        return [(counts[framework], {"framework": framework.value}) for framework in Framework]

    def _unreviewed(self) -> Reading:
        if not self._leads():
            return []
        return [(sum(one.review is None for one in self._register.emergencies.known().values()), {})]

    def _leads(self) -> bool:
        return self._meta.leads(CONTROL_GROUP) and self._meta.view.topology_or_none() is not None


def _violations(sheet: ScopeStatus) -> int:
    return sum(one.state is State.VIOLATED for one in sheet.standings)
