"""Periodically assesses every enabled compliance framework, and counts violations for alerts.

The worker runs only on the leader of the control Raft group.
"""

from dwd.base.clock import Clock
from dwd.base.formats.compliance import Scope, State
from dwd.base.ids import CONTROL_GROUP
from dwd.features.compliance.enforcement.assessor import RETEST_MS, Assessor
from dwd.features.compliance.enforcement.check_store import STATUSES
from dwd.features.compliance.enforcement.core.history import ScopeStatus
from dwd.features.compliance.enforcement.core.switches import Switches
from dwd.features.compliance.enforcement.grant_store import GrantStore
from dwd.features.compliance.enforcement.guards import get_enabled_frameworks
from dwd.features.compliance.enforcement.sessions import Sessions
from dwd.features.compliance.enforcement.settings_watch import SettingsWatch
from dwd.meta.client import MetaClient
from dwd.runtime.worker import Progress


class ComplianceWorker:
    """Assesses one scope per call. A scope is one framework on one bucket or on the whole cluster.

    It makes no remote calls while no framework is enabled.
    """

    name = "compliance.checks"
    idle_seconds = 30.0

    def __init__(
        self,
        assessor: Assessor,
        watch: SettingsWatch,
        access: GrantStore,
        sessions: Sessions,
        *,
        meta: MetaClient,
        clock: Clock,
    ) -> None:
        self._assessor, self._watch, self._access, self._sessions = assessor, watch, access, sessions
        self._meta, self._clock = meta, clock
        self._left: list[Scope] = []
        self.violations: dict[Scope, int] = {}
        self._swept_ms = 0

    async def work(self) -> Progress:
        """On the leader, assesses or closes one scope. Each pass over the scopes begins by recounting violations."""
        view = self._meta.view
        if not self._meta.leads(CONTROL_GROUP) or not (
            get_enabled_frameworks(view).scopes or view.has_records(STATUSES)
        ):
            self._left, self.violations = [], {}
            return Progress.IDLE
        if not self._left:
            self.violations = {
                status.scope: _count_violations(status) for status in await self._assessor.store.statuses()
            }
            self._left = list(dict.fromkeys((*get_enabled_frameworks(view).scopes, *self.violations)))
            await self._sweep()
        if self._left:
            await self._assess_or_close(self._left.pop())
        return Progress.BUSY if self._left else Progress.IDLE

    async def _assess_or_close(self, scope: Scope) -> None:
        """Assesses a scope, or ends its history if the framework was disabled through the API.

        A framework that was disabled by a direct database edit is recorded as violated instead.
        """
        if scope in get_enabled_frameworks(self._meta.view).scopes:
            if scope not in self.violations:  # it has no status, so the API never enabled it here
                await self._watch.finish_enabling(scope)
            self.violations[scope] = _count_violations(await self._assessor.assess(scope))
        elif (expected := self._watch.look()[0]) is None or scope in Switches(expected.texts()).scopes:
            self.violations[scope] = _count_violations(await self._assessor.mark_disabled_by_edit(scope))
        else:
            await self._assessor.close(scope)
            self.violations.pop(scope, None)

    async def _sweep(self) -> None:
        if abs(self._clock.unix_ms() - self._swept_ms) >= RETEST_MS:
            self._swept_ms = self._clock.unix_ms()
            await self._access.sweep()
            await self._sessions.sweep()
            for scope in self._left:
                await self._assessor.store.trim(scope)
            await self._assessor.store.trim_disabled(self._left)


def _count_violations(status: ScopeStatus) -> int:
    return sum(check.state is State.VIOLATED for check in status.standings)
