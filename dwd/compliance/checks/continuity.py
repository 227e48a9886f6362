"""The checks of backups, drills and availability."""

from __future__ import annotations

from dataclasses import dataclass

from dwd.base.clock import Clock
from dwd.base.compliance import CheckId, Finding, Scope, State
from dwd.base.errors import Unavailable
from dwd.base.ids import stamp_ms
from dwd.base.units import DAY_MS
from dwd.compliance.canary import Canary
from dwd.compliance.checks.trail import plan
from dwd.compliance.core.switches import place_of
from dwd.compliance.safeguards import Safeguards
from dwd.dr.backup.tracks import tracks
from dwd.dr.catalogue.entries import Depth, Outcome, verdicts
from dwd.dr.drills.archive import Archive
from dwd.dr.drills.core.report import Result
from dwd.dr.parts import DrParts
from dwd.slo.core.objectives import Indicator
from dwd.slo.core.slo_settings import HOLD_RISKY_WORK
from dwd.slo.ledger import Ledger

BACKUP_DAYS_MAX = 31
"""A backup, and a verification that reads its content, must be no older."""
DRILL_DAYS_MAX = 366


@dataclass(frozen=True, slots=True, kw_only=True)
class ContinuityChecks:
    dr: DrParts
    clock: Clock
    canary: Canary
    safeguards: Safeguards

    async def backed_up(self, scope: Scope) -> Finding | None:
        """One policy that is in order is enough."""
        found = [self._lacking(name, repo) for name, repo in self.safeguards.policies_of(scope.bucket)]
        if not found:
            return _violated(f"no policy backs {place_of(scope)} up", "set one: `dwctl backup policy set`")
        return found[0] if all(found) else None

    async def backups(self, scope: Scope) -> str:
        """The call goes through the checks of the door, and is never carried out."""
        names = [name for name, _ in self.safeguards.policies_of(scope.bucket)]
        answer = await self.canary.call("Backups/RemoveBackupPolicy", {"name": _first(names)})
        return answer.require(CheckId.BACKUPS, "removing the last policy")

    async def drilled(self, _scope: Scope) -> Finding | None:
        scheduled, last = self.safeguards.drills(), Archive(self.dr).verdicts()
        if not scheduled:
            return _violated("no drill has a schedule", "give one a schedule: `dwctl drill schedule`")
        for name in scheduled:
            hint = f"run `dwctl drill run {name}`"
            if name not in last or self._is_older(last[name].began_unix_ms, DRILL_DAYS_MAX):
                return _violated(f"the drill {name} has not run within a year", hint)
            if last[name].result is not Result.PASSED:
                return _violated(f"the drill {name} did not pass", f"mend what its report names, then {hint}")
        return None

    async def drills(self, _scope: Scope) -> str:
        answer = await self.canary.call("Drills/ScheduleDrill", {"scenario": _first(self.safeguards.drills())})
        return answer.require(CheckId.DRILLS, "removing the last schedule of drills")

    async def available(self, scope: Scope) -> Finding | None:
        for one in await Ledger(self.dr.meta, self.clock).current():
            objective = one.objective
            concerned = not scope.bucket or objective.bucket in {"", scope.bucket}
            if concerned and objective.indicator is Indicator.AVAILABILITY and (one.budget_left or 0) < 0:
                why = f"the objective {objective.name} was missed over the last 30 days"
                return _violated(why, f"see `dwctl slo explain {objective.name}`")
        return None

    async def availability(self, _scope: Scope) -> str:
        answer = await plan(self.canary, HOLD_RISKY_WORK, "off")
        return answer.require(CheckId.AVAILABILITY, "letting risky work go on without an error budget")

    def _lacking(self, policy: str, repo: str) -> Finding | None:
        view = self.dr.meta.view
        last = next((kept.value.last for kept in tracks(self.dr).known(view, policy) if kept.name == policy), None)
        if last is None or self._is_older(stamp_ms(last.cut), BACKUP_DAYS_MAX):
            return _violated(f"the policy {policy} has no backup of the last month", f"run `dwctl backup run {policy}`")
        said = {kept.name: kept.value for kept in verdicts(self.dr, repo).known(view) if kept.name in set(Depth)}
        hint = f"run `dwctl backup verify {repo} --depth content`"
        if any(one.outcome is not Outcome.SUCCESSFUL for one in said.values()):
            return _violated(f"the verification of the repository {repo} did not succeed", hint)
        read_ms = max((one.ended_unix_ms for depth, one in said.items() if depth != Depth.CATALOGUE), default=0)
        if self._is_older(read_ms, BACKUP_DAYS_MAX):
            return _violated(f"the content of the repository {repo} was not verified in the last month", hint)
        return None

    def _is_older(self, unix_ms: int, days: int) -> bool:
        return self.clock.unix_ms() - unix_ms > days * DAY_MS


def _first(names: list[str]) -> str:
    if not names:
        raise Unavailable("compliance.came_between", "what was to be tried has just been removed")
    return names[0]


def _violated(why: str, hint: str) -> Finding:
    return Finding(state=State.VIOLATED, why=why, hint=hint)
