"""Implements the compliance checks for backups, disaster recovery drills and availability."""

from dwd.base.clock import Clock
from dwd.base.errors import Unavailable
from dwd.base.formats.compliance import CheckFinding, CheckId, Scope
from dwd.base.frozen import frozen
from dwd.base.ids import stamp_ms
from dwd.base.slo.objectives import Indicator
from dwd.base.units import DAY_MS
from dwd.features.backup.capture.policy_cursors import policy_cursors
from dwd.features.backup.catalogue.entries import Depth, Outcome, verification_records
from dwd.features.backup.context import DrContext
from dwd.features.compliance.enforcement.checks.audit_log import plan_setting_change
from dwd.features.compliance.enforcement.core.catalogue import violation
from dwd.features.compliance.enforcement.core.switches import describe_scope
from dwd.features.compliance.enforcement.safeguards import Safeguards
from dwd.features.compliance.enforcement.self_test_client import SelfTestClient
from dwd.features.drills.archive import Archive
from dwd.features.drills.core.report import Result
from dwd.features.slo.core.report import is_budget_in_doubt
from dwd.features.slo.core.slo_settings import HOLD_RISKY_WORK
from dwd.features.slo.reader import SloReader

BACKUP_DAYS_MAX = 31
"""The maximum age of the last backup, and of the last verification that read its content."""
DRILL_DAYS_MAX = 366


@frozen
class ContinuityChecks:
    dr: DrContext
    clock: Clock
    canary: SelfTestClient
    safeguards: Safeguards

    async def probe_backups(self, scope: Scope) -> CheckFinding | None:
        """Returns a violation unless some policy for the scope has a recent, verified backup."""
        findings = [self._check_policy(name, repo) for name, repo in self.safeguards.iter_backup_policies(scope.bucket)]
        if not findings:
            return violation(
                f"no backup policy covers {describe_scope(scope)}", "create one with `dwctl backup policy set`"
            )
        return findings[0] if all(findings) else None

    async def verify_backups(self, scope: Scope) -> str:
        """Tests that removing the last backup policy is refused. The call is only checked, never executed."""
        names = [name for name, _ in self.safeguards.iter_backup_policies(scope.bucket)]
        answer = await self.canary.call("Backups/RemoveBackupPolicy", {"name": _require_first(names)})
        return answer.require(CheckId.BACKUPS, "removing the last backup policy")

    async def probe_drills(self, _scope: Scope) -> CheckFinding | None:
        scheduled, last = self.safeguards.list_scheduled_drills(), Archive(self.dr).latest_results()
        if not scheduled:
            return violation("no drill is scheduled", "schedule one with `dwctl drill schedule`")
        for name in scheduled:
            hint = f"run `dwctl drill run {name}`"
            if name not in last or self._is_older_than_days(last[name].began_unix_ms, DRILL_DAYS_MAX):
                return violation(f"drill {name} has not run in the last year", hint)
            if last[name].result is not Result.PASSED:
                return violation(f"drill {name} did not pass", f"fix the problems in its report, then {hint}")
        return None

    async def verify_drills(self, _scope: Scope) -> str:
        answer = await self.canary.call(
            "Drills/ScheduleDrill", {"scenario": _require_first(self.safeguards.list_scheduled_drills())}
        )
        samples = (
            f"the last {name} drill restored only {point.sample}"
            for name, point in Archive(self.dr).latest_results().items()
            if point.sample
        )
        return "; ".join((answer.require(CheckId.DRILLS, "removing the last drill schedule"), *samples))

    async def probe_availability(self, scope: Scope) -> CheckFinding | None:
        for slo in await SloReader(self.dr.meta, self.clock).read_current_statuses():
            objective = slo.objective
            concerned = not scope.bucket or objective.bucket in {"", scope.bucket}
            if concerned and objective.indicator is Indicator.AVAILABILITY and (slo.budget_left or 0) < 0:
                why = f"objective {objective.name} was missed over the last 30 days"
                if slo.downtime and slo.downtime.seconds:
                    why += ", in which there was downtime"
                return violation(why, f"see `dwctl slo explain {objective.name}`")
            if concerned and is_budget_in_doubt(slo):
                why = f"objective {objective.name} may have been missed, because downtime is unknown for too long"
                return violation(why, f"see `dwctl slo explain {objective.name}`")
        return None

    async def verify_availability(self, _scope: Scope) -> str:
        answer = await plan_setting_change(self.canary, HOLD_RISKY_WORK, "off")
        return answer.require(CheckId.AVAILABILITY, "allowing risky work without an error budget")

    def _check_policy(self, policy: str, repo: str) -> CheckFinding | None:
        view = self.dr.meta.view
        last = next(
            (entry.value.last for entry in policy_cursors(self.dr).read_local(view, policy) if entry.name == policy),
            None,
        )
        if last is None or self._is_older_than_days(stamp_ms(last.cut), BACKUP_DAYS_MAX):
            return violation(f"policy {policy} has no backup from the last month", f"run `dwctl backup run {policy}`")
        if (inspection := self.dr.inspections.find(policy, repo, last.backup)) and inspection.is_lost:
            why = f"repository {repo} lacks the newest state of policy {policy}: {inspection.problem}"
            return violation(why, f"see `dwctl backup status {policy}`")
        results = {
            entry.name: entry.value
            for entry in verification_records(self.dr, repo).read_local(view)
            if entry.name in set(Depth)
        }
        hint = f"run `dwctl backup verify {repo} --depth content`"
        if any(result.outcome is not Outcome.SUCCESSFUL for result in results.values()):
            return violation(f"verification of repository {repo} did not succeed", hint)
        whole = (result for depth, result in results.items() if depth != Depth.CATALOGUE and not result.sample)
        read_ms = max((result.ended_unix_ms for result in whole), default=0)
        if self._is_older_than_days(read_ms, BACKUP_DAYS_MAX):
            sampled = "".join(f"; a drill restored only {one.sample}" for one in results.values() if one.sample)
            return violation(f"the content of repository {repo} was not verified in the last month{sampled}", hint)
        return None

    def _is_older_than_days(self, unix_ms: int, days: int) -> bool:
        return self.clock.unix_ms() - unix_ms > days * DAY_MS


def _require_first(names: list[str]) -> str:
    if not names:
        raise Unavailable("compliance.came_between", "the resource under test was removed concurrently")
    return names[0]
