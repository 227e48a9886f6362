"""Decides which backups of a repository a prune removes, and describes that plan."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace

from dwd.base.errors import NotFound, SafetyRefused
from dwd.base.frozen import frozen
from dwd.base.ids import stamp_ms
from dwd.base.units import counted, format_instant
from dwd.features.backup.catalogue.entries import policies
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.retention import Retention, plan_retention
from dwd.features.backup.maintenance.legal_holds import legal_hold, numbers_in
from dwd.features.backup.repository.archive import is_ended
from dwd.features.backup.repository.chain import Chain
from dwd.features.backup.repository.core.values import Manifest, numbered
from dwd.features.backup.repository.repository import Repository

NUMBERS_MAX = 1_000
"""One prune removes so many backups at most, the oldest first."""
LINES_MAX = 60
LEGAL_HOLD, OBJECT_LOCK = "legal hold", "object lock"


@frozen
class PrunePlan:
    """The numbers of the backups to remove, and of those that are kept but lose their archive."""

    remove: tuple[int, ...]
    end: tuple[int, ...]
    despite_damage: bool = False

    def within(self, agreed: PrunePlan) -> PrunePlan:
        """Returns what both allow."""
        remove, end = set(self.remove) & set(agreed.remove), set(self.end) & {*agreed.end, *agreed.remove}
        return replace(agreed, remove=tuple(sorted(remove)), end=tuple(sorted(end)))


async def choose(
    dr: DrContext, name: str, repository: Repository, chain: Chain, forget: Collection[int]
) -> tuple[PrunePlan, list[str]]:
    """Returns what goes now, and the lines of its plan. The backups of a policy that the cluster lacks all stay.

    `forget` names backups that go whatever the retention says. Raises NotFound, SafetyRefused for those.
    """
    now = dr.clock.unix_ms()
    rules = {kept.name: kept.value.retention async for kept in policies(dr).each() if kept.value.repo == name}
    pinned = {one.number: OBJECT_LOCK for one in chain.manifests if one.locked_until_unix_ms > now}
    pinned |= dict.fromkeys(
        await numbers_in(repository, "locks/") & {one.number for one in chain.manifests}, OBJECT_LOCK
    )
    pinned |= {one.number: LEGAL_HOLD for one in chain.manifests if await legal_hold(repository, one)}
    await _check_forgettable(repository, chain, forget, pinned)
    reasons: dict[int, tuple[str, ...]] = {}
    bases: set[int] = set()
    left = [one for one in chain.manifests if one.number not in forget]
    for policy in {one.policy for one in left}:
        rule = rules.get(policy, Retention())
        if not rule.keeps_all:
            rule = replace(rule, point_in_time_days=max(rule.point_in_time_days, repository.config.lock_days))
        own = [one for one in left if one.policy == policy]
        if own[-1].unsaved and (complete := [one.number for one in own if not one.unsaved]):
            pinned.setdefault(complete[-1], "last complete")
        cuts = {one.number: stamp_ms(one.cut) for one in own}
        until = min(now, max(cuts.values()))  # a clock that is ahead must expire nothing
        kept = plan_retention(cuts, rule, until, pinned, {one.number for one in own if one.automatic})
        reasons |= kept.reasons
        bases |= kept.bases
    remove = [*sorted(forget), *(one.number for one in left if one.number not in reasons)][:NUMBERS_MAX]
    staying = [one for one in left if one.number in reasons]
    end = [one.number for one in staying if one.number not in bases and not await is_ended(repository, one)]
    pruning = PrunePlan(remove=tuple(remove), end=tuple(end[:NUMBERS_MAX]))
    told = {one.number: _told(one) for one in chain.manifests}
    keeps = [
        f"keep   {_told(one)}: {', '.join(reasons[one.number])}"
        + "; later points in time are dropped" * (one.number in end)
        for one in staying
    ]
    return pruning, [
        f"Remove {counted(len(remove), 'backup')} and all unreferenced files from repository {name}.",
        *_shortened([f"remove {told.get(number, f'b{number}')}" for number in remove]),
        *_shortened(keeps),
    ]


async def _check_forgettable(
    repository: Repository, chain: Chain, forget: Collection[int], pinned: Collection[int]
) -> None:
    newest = {one.policy: one.number for one in chain.manifests}.values()
    for number in forget:
        if not 0 < number <= chain.newest:
            raise NotFound("repository.no_such_backup", f"backup b{number} not found", hint="see `dwctl backup list`")
        if number in pinned or await repository.target.exists(numbered("holds", number)):
            raise SafetyRefused(
                "backup.held", f"b{number} is under legal hold or locked", hint="see `dwctl backup show`"
            )
        if number in newest:
            raise SafetyRefused(
                "backup.newest", f"b{number} is the newest backup of its policy", hint="take a new backup first"
            )


def _told(manifest: Manifest) -> str:
    return f"{manifest.id} of {manifest.policy}, {format_instant(stamp_ms(manifest.cut))}"


def _shortened(lines: Sequence[str]) -> list[str]:
    more = len(lines) - LINES_MAX
    return [*lines[:LINES_MAX], f"       and {more} newer backups"] if more > 0 else list(lines)
