"""Counts what damage in the repository keeps a restore from restoring. The counts of key ranges can be added up."""

from collections.abc import Sequence
from dataclasses import replace

from dwd.base.errors import DwError
from dwd.base.settings.frameworks import enabled_frameworks
from dwd.base.versions import DRAFTED
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import UNSAVED_NAMES_MAX, VersionName
from dwd.features.backup.repository.core.rows import decode_sort_key, sort_key, sort_prefix
from dwd.features.backup.repository.salvage.runs import LostRange
from dwd.features.backup.repository.spool import END
from dwd.features.backup.restore.core.items import Item
from dwd.features.backup.restore.core.spec import VersionChoice
from dwd.features.backup.restore.history import Damage, Proof
from dwd.features.backup.restore.source import Source

BOUND_CHARACTERS_MAX = 100
"""The length at which the keys in `Damage.first` and `Damage.last` are cut, because a job's cursor is small."""
_HIGHEST_CHARACTER = "\U0010ffff"


def count_missing(dr: DrContext, missing: Sequence[tuple[Item, DwError]]) -> Proof:
    """Returns the proof of versions that the repository cannot supply.

    It names none of a bucket under a compliance framework, because every role can read a job's result.
    """
    if not missing:
        return Proof()
    named = [] if enabled_frameworks(dr.meta.view.topology(), missing[0][0].bucket) else missing[:UNSAVED_NAMES_MAX]
    damage = Damage(
        files=tuple(_get_file(error) for _, error in missing), names=tuple(str(i.saved.name) for i, _ in named)
    )
    return Proof(missing=len(missing), damage=damage | enclose([item.saved.name for item, _ in missing]))


async def count_damaged_bodies(source: Source, batch: Sequence[Item]) -> Proof:
    """Returns the proof of the small versions whose data is damaged. Those that the cluster has are not missing."""
    damaged = [(item, item.saved.damage) for item in batch if item.saved.damage]
    if not damaged:
        return Proof()
    wanted = [(item, error) for item, error in damaged if not item.is_conflict_record]
    states = await source.inspect(batch[0].bucket, [item.version_lookup for item, _ in wanted])
    missing, spared = [], 0
    for (item, error), state in zip(wanted, states, strict=True):
        if state.touched:
            spared += 1
        elif state.content is None or await _is_hidden(source, item):
            missing.append((item, error))
    proof = count_missing(source.dr, missing)
    damage = proof.damage | Damage(files=(_get_file(damaged[0][1]),))
    return replace(proof, spared=spared, kept=len(wanted) - spared - len(missing), damage=damage)


async def _is_hidden(source: Source, item: Item) -> bool:
    """Returns whether the restore should have made the version current, and has not."""
    if not (source.spec.overwrite and item.resume and (row := source.dr.meta.view.bucket(item.bucket))):
        return False
    (latest,) = await source.inspect(item.bucket, [item.latest_lookup])
    return source.find_stamp_to_replace(item, latest, row) is not None


def list_lost_ranges(source: Source, after: VersionName | None, last: VersionName | None) -> list[LostRange]:
    """Returns the lost ranges that reads have met in the restore's scope, above `after` and up to `last`."""
    if source.spec.versions is VersionChoice.NONE:
        return []
    scope = source.spec.scope
    start = sort_prefix(scope.bucket, scope.prefix) if scope.bucket else b""
    low, high = max(start, sort_key(after) if after else b""), min(start + END, sort_key(last) if last else END)
    return [lost for lost in source.view.losses if lost.last > low and lost.first <= high]


def describe_lost_ranges(source: Source, after: VersionName | None, last: VersionName | None) -> Damage:
    """Summarizes the result of `list_lost_ranges`."""
    damage = Damage()
    for lost in list_lost_ranges(source, after, last):
        bounds = enclose([decode_sort_key(lost.first), decode_sort_key(lost.last)] if lost.first else [])
        damage |= replace(bounds, files=(_get_file(lost.error),), has_lost_names=True)
    return damage


def enclose(names: Sequence[VersionName]) -> Damage:
    """Returns short bounds that enclose all versions of these keys."""
    if not names:
        return Damage()
    first, last = min(names), max(names)
    if len(last.key) > BOUND_CHARACTERS_MAX:
        kept = last.key[:BOUND_CHARACTERS_MAX].rstrip(_HIGHEST_CHARACTER)[:-1]
        is_raised = last.key[len(kept)] != _HIGHEST_CHARACTER
        last = replace(last, key=kept + _HIGHEST_CHARACTER) if is_raised else last
    return Damage(
        first=replace(first, key=first.key[:BOUND_CHARACTERS_MAX], version=0), last=replace(last, version=DRAFTED)
    )


def _get_file(error: DwError) -> str:
    return str(error.fields.get("file", "a file"))
