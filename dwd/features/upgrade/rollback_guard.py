"""Prevents a rollback from leaving data that the earlier release would misread or never clean up."""

from __future__ import annotations

from dwd.api.admin.kinds.declaration import load_kinds
from dwd.base.errors import SafetyRefused
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP
from dwd.base.units import join_first_few
from dwd.features.backup.capture import deleted_buckets
from dwd.features.backup.context import DrContext
from dwd.features.backup.restore import attempts
from dwd.features.upgrade.ports import Downgrader
from dwd.meta.core.migrations.commands import IRREVERSIBLE
from dwd.meta.jobs.kinds import RunningJob
from dwd.objects.deleted_keys import KIND as DELETED_KEYS


@frozen(kw_only=False)
class RollbackGuard:
    """Reverts data migrations, with safety checks before and cleanup after.

    Each kind of stored data can declare checks that block a rollback, and those run first. The guard also removes
    leftover data that the earlier release cannot handle.
    """

    migrations: Downgrader
    dr: DrContext

    async def way_back(self, version: int) -> tuple[str, ...]:
        """Describes a rollback to the data format `version`. Raises SafetyRefused if anything blocks it."""
        lines, refusals = list(await self.migrations.way_back(version)), dict[str, str]()
        for check in (check for kind in await load_kinds() for check in kind.rollback_checks):
            if version < check.version and (names := await check.find(self.dr)):
                message = check.message.format(join_first_few(names))
                if check.only_warns:
                    lines.append(message)
                else:
                    refusals[message] = check.hint
        if refusals:
            raise SafetyRefused(IRREVERSIBLE, "; ".join(refusals), hint="; ".join(refusals.values()))
        return tuple(lines)

    async def go_back(self, job: RunningJob, version: int) -> None:
        """Checks that a rollback is possible, reverts to `version`, and removes data that the version cannot handle."""
        await self.way_back(version)
        if version < attempts.VERSION <= self.dr.meta.version(CONTROL_GROUP):
            await attempts.end_all_attempts(self.dr)
        await self.migrations.go_back(job, version)
        if version < deleted_buckets.VERSION and self.dr.meta.view.has_records(DELETED_KEYS):
            await deleted_buckets.deleted_keys(self.dr).records.trim(0)
