"""Prevents a rollback from leaving data that the earlier release would misread or never clean up."""

from dwd.api.admin.kinds.declaration import StoredState, load_kinds
from dwd.base.errors import SafetyRefused
from dwd.base.frozen import frozen
from dwd.base.units import join_first_few
from dwd.features.upgrade.ports import Downgrader
from dwd.meta.core.migrations.commands import IRREVERSIBLE
from dwd.meta.jobs.kinds import RunningJob


@frozen(kw_only=False)
class RollbackGuard:
    """Reverts data migrations, unless a check of some kind of stored data blocks the rollback."""

    migrations: Downgrader
    state: StoredState

    async def way_back(self, version: int) -> tuple[str, ...]:
        """Describes a rollback to the data format `version`. Raises SafetyRefused if anything blocks it."""
        lines, refusals = list(await self.migrations.way_back(version)), dict[str, str]()
        for check in (check for kind in await load_kinds() for check in kind.rollback_checks):
            if version < check.version and (names := await check.find(self.state)):
                message = check.message.format(join_first_few(names))
                if check.only_warns:
                    lines.append(message)
                else:
                    refusals[message] = check.hint
        if refusals:
            raise SafetyRefused(IRREVERSIBLE, "; ".join(refusals), hint="; ".join(refusals.values()))
        return tuple(lines)

    async def go_back(self, job: RunningJob, version: int) -> None:
        """Checks that a rollback is possible, and reverts to `version`."""
        await self.way_back(version)
        await self.migrations.go_back(job, version)
