"""Compares where a repository ends with what is known to have been written to it."""

from __future__ import annotations

from dwd.base.ids import Stamp, stamp_ms
from dwd.base.units import format_instant
from dwd.features.backup.catalogue import repo_lock
from dwd.features.backup.catalogue.entries import runs
from dwd.features.backup.context import DrContext
from dwd.features.backup.repository.archive import archive_ends, is_ended, reach
from dwd.features.backup.repository.end_markers import marked_ends
from dwd.features.backup.repository.reader import Reader


async def lost_ends(dr: DrContext, repo: str, reader: Reader) -> list[str]:
    """Returns a sentence for each policy whose newest backups or segments are gone."""
    repository, said = reader.repository, list[str]()
    marked, shipped = await marked_ends(repository), await repo_lock.archive_stamps(dr, repo)
    cuts = {kept.value.policy: kept.value.cut async for kept in runs(dr, repo).each()}
    for policy, last in {one.policy: one for one in await reader.manifests()}.items():
        ends = filter(None, (marked.get(policy), *archive_ends(shipped, policy)))
        first_hold = last.hold + await is_ended(repository, last)  # an archive that was pruned is no loss
        written = Stamp(max([cuts.get(policy, 0), *(end.stamp for end in ends if end.hold >= first_hold)]))
        if written > last.cut and (found := (await reach(repository, last, written))[0]) < written:
            since, until = (format_instant(stamp_ms(stamp)) for stamp in (found, written))
            said.append(
                f"repository {repo} HAS LOST what policy {policy} saved from {since} to {until}:"
                " put its files back from a copy, and restore again"
            )
    return said
