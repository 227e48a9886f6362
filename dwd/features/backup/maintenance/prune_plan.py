"""Decides which backups of a repository a prune removes, and describes that plan."""

from collections.abc import Collection, Sequence
from dataclasses import replace

from dwd.base.errors import NotFound, SafetyRefused
from dwd.base.frozen import frozen
from dwd.base.ids import stamp_ms
from dwd.base.units import counted, format_instant
from dwd.features.backup.catalogue.entries import policies
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.retention import Retention, plan_retention
from dwd.features.backup.maintenance.legal_holds import list_backup_numbers, read_legal_hold
from dwd.features.backup.repository.archive import is_archive_pruned
from dwd.features.backup.repository.chain import Chain
from dwd.features.backup.repository.core.values import Manifest, numbered_path
from dwd.features.backup.repository.repository import Repository

NUMBERS_MAX = 1_000
"""The most backups that one prune removes, oldest first."""
LINES_MAX = 60
LEGAL_HOLD, OBJECT_LOCK = "legal hold", "object lock"


@frozen
class PrunePlan:
    """What a prune will do, by backup number.

    The backups in `remove` are removed. The backups in `end` are kept, but lose the changes archived after them.
    """

    remove: tuple[int, ...]
    end: tuple[int, ...]
    despite_damage: bool = False

    def restrict_to(self, agreed: PrunePlan) -> PrunePlan:
        """Restricts this plan to what `agreed`, the plan that was shown when the job started, also allows."""
        remove, end = set(self.remove) & set(agreed.remove), set(self.end) & {*agreed.end, *agreed.remove}
        return replace(agreed, remove=tuple(sorted(remove)), end=tuple(sorted(end)))


async def plan_prune(
    dr: DrContext, name: str, repository: Repository, chain: Chain, forget: Collection[int]
) -> tuple[PrunePlan, list[str]]:
    """Returns the prune plan and its description. All backups of an unknown policy are kept.

    `forget` lists backups to remove regardless of retention. Raises NotFound or SafetyRefused if one cannot be removed.
    """
    now = dr.clock.unix_ms()
    rules = {record.name: record.value.retention async for record in policies(dr).each() if record.value.repo == name}
    pinned = {backup.number: OBJECT_LOCK for backup in chain.manifests if backup.locked_until_unix_ms > now}
    pinned |= dict.fromkeys(
        await list_backup_numbers(repository, "locks/") & {backup.number for backup in chain.manifests}, OBJECT_LOCK
    )
    pinned |= {backup.number: LEGAL_HOLD for backup in chain.manifests if await read_legal_hold(repository, backup)}
    await _check_forgettable(repository, chain, forget, pinned)
    reasons: dict[int, tuple[str, ...]] = {}
    bases: set[int] = set()
    left = [backup for backup in chain.manifests if backup.number not in forget]
    for policy in {backup.policy for backup in left}:
        rule = rules.get(policy, Retention())
        if not rule.keeps_all:
            rule = replace(rule, point_in_time_days=max(rule.point_in_time_days, repository.config.lock_days))
        own = [backup for backup in left if backup.policy == policy]
        complete = [backup.number for backup in own if not (backup.unsaved or backup.gap)]
        if complete and complete[-1] != own[-1].number:
            pinned.setdefault(complete[-1], "last complete")
        cuts = {backup.number: stamp_ms(backup.cut) for backup in own}
        until = min(now, max(cuts.values()))  # a clock that is ahead must expire nothing
        retained = plan_retention(cuts, rule, until, pinned, {backup.number for backup in own if backup.automatic})
        reasons |= retained.reasons
        bases |= retained.bases
    remove = [*sorted(forget), *(backup.number for backup in left if backup.number not in reasons)][:NUMBERS_MAX]
    staying = [backup for backup in left if backup.number in reasons]
    end = [
        backup.number
        for backup in staying
        if backup.number not in bases and not await is_archive_pruned(repository, backup)
    ]
    pruning = PrunePlan(remove=tuple(remove), end=tuple(end[:NUMBERS_MAX]))
    labels = {backup.number: _describe_backup(backup) for backup in chain.manifests}
    keeps = [
        f"keep   {_describe_backup(backup)}: {', '.join(reasons[backup.number])}"
        + "; later points in time are dropped" * (backup.number in end)
        for backup in staying
    ]
    return pruning, [
        f"Remove {counted(len(remove), 'backup')} and all unreferenced files from repository {name}.",
        *_truncate_lines([f"remove {labels.get(number, f'b{number}')}" for number in remove]),
        *_truncate_lines(keeps),
    ]


async def _check_forgettable(
    repository: Repository, chain: Chain, forget: Collection[int], pinned: Collection[int]
) -> None:
    newest = {manifest.policy: manifest.number for manifest in chain.manifests}.values()
    for number in forget:
        if not 0 < number <= chain.newest:
            raise NotFound("repository.no_such_backup", f"backup b{number} not found", hint="see `dwctl backup list`")
        if number in pinned or await repository.target.exists(numbered_path("holds", number)):
            raise SafetyRefused(
                "backup.held", f"b{number} is under legal hold or locked", hint="see `dwctl backup show`"
            )
        if number in newest:
            raise SafetyRefused(
                "backup.newest", f"b{number} is the newest backup of its policy", hint="take a new backup first"
            )


def _describe_backup(manifest: Manifest) -> str:
    return f"{manifest.id} of {manifest.policy}, {format_instant(stamp_ms(manifest.cut))}"


def _truncate_lines(lines: Sequence[str]) -> list[str]:
    more = len(lines) - LINES_MAX
    return [*lines[:LINES_MAX], f"       and {more} newer backups"] if more > 0 else list(lines)
