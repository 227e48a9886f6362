"""Lists what an incomplete restore could not restore.

The list is not stored, because it may be as long as the backup. It is computed page by page, from the versions that the
cluster lacks and the repository cannot supply. It therefore shrinks as they are restored from elsewhere.
"""

from collections.abc import Sequence
from contextlib import aclosing, suppress
from dataclasses import replace

from dwd.base.errors import Conflict, Corrupt, InvalidArgument, NotFound, Unavailable
from dwd.base.ids import JobId, job_name
from dwd.base.units import MIB
from dwd.features.backup.core.saved import SavedVersion, VersionName
from dwd.features.backup.repository.core.rows import decode_sort_key, sort_key
from dwd.features.backup.repository.salvage.entries import RANGE, MissingEntry, describe_range, describe_version
from dwd.features.backup.restore.core.items import Item, look_alike
from dwd.features.backup.restore.history import Proof, Restoration, read_restore_record
from dwd.features.backup.restore.losses import list_lost_ranges
from dwd.features.backup.restore.source import Source
from dwd.features.backup.restore.sources import Sources
from dwd.features.backup.restore.version_writer import BLOCK_SECONDS, VERSIONS_AT_ONCE
from dwd.meta.core.shard.queries import GetObject
from dwd.meta.core.shard.restore.commands import InspectedVersion
from dwd.regions.replication import payload_codec
from dwd.runtime.concurrency import map_concurrent

PAGE_ENTRIES_MAX = 1_000
PAGE_SECONDS = 3.0
READ_BYTES_MAX = 64 * MIB
"""A larger version that the cluster lacks is listed without reading it, so even if a client has deleted it since."""
_BATCH_BYTES = 64 * MIB


async def list_missing(
    sources: Sources, job: JobId, token: str = "", *, with_restorable: bool = False
) -> tuple[list[MissingEntry], str]:
    """Returns a page of the list, which may be empty, and the next page's token, which is empty after the last page.

    `with_restorable` adds the absent and outdated versions among the missing ones that the repository can supply.

    Raises NotFound, Conflict if the restore has not ended, and whatever reading the repository raises.
    """
    record = await read_restore_record(sources.dr, job)
    if not record.ended_unix_ms or (proof := record.proof) is None:
        message = f"{job_name(job)} has not come to its end, so it is not known what is missing"
        raise Conflict("restore.unfinished", message, hint="wait for the restore, or start it again")
    if not record.arguments:
        if proof.unsaved:
            message = f"{job_name(job)} ran with an earlier release, which kept no list"
            raise NotFound("restore.no_record", message, hint="run the restore again")
        return [], ""
    if not token:
        sources.forget_reopened()
    source = await sources.reopen(record)
    entries, following = await _read_page(source, record, proof, *_parse_token(token), with_restorable=with_restorable)
    if not following:
        sources.forget_reopened()
        entries += [MissingEntry(RANGE, record.lost_changes)] if record.lost_changes else []
    return entries, following


async def _read_page(
    source: Source, record: Restoration, proof: Proof, after: VersionName | None, skipped: int, *, with_restorable: bool
) -> tuple[list[MissingEntry], str]:
    """Lists from `after`, without the first `skipped` entries, which an earlier page had because one key has many."""
    dr, damage, entries = source.dr, proof.damage, list[MissingEntry]()
    limit, reached, listed = dr.deadline(PAGE_SECONDS), after, 0
    if damage.has_lost_names and after is None:
        await anext(source.view.list_versions(source.spec.scope), None)  # this finds out whether the whole tree is lost
    is_complete = True
    if damage.last:
        async with aclosing(source.scan_range(after or damage.first, damage.last, lambda: _BATCH_BYTES)) as scan:
            async for batch, resume in scan:
                if damage.last < (batch[0].saved.name if batch else damage.last):
                    break  # the scan of a sample has no end
                found = await _find_missing(source, record, batch, with_restorable=with_restorable)
                entries += found[max(0, skipped - listed) :]
                listed += len(found)
                if resume and listed >= skipped:
                    reached, skipped, listed = resume, 0, 0
                has_advanced = reached != after or listed > skipped
                if has_advanced and (len(entries) >= PAGE_ENTRIES_MAX or dr.clock.monotonic() > limit):
                    is_complete = False
                    break
    if is_complete or reached != after:
        ranges = list_lost_ranges(source, after, None if is_complete else reached) if damage.has_lost_names else []
        entries += [describe_range(lost) for lost in ranges if after is None or lost.first > sort_key(after)]
    return entries, "" if is_complete else f"{sort_key(reached).hex() if reached else ''}:{listed}"


async def _find_missing(
    source: Source, record: Restoration, batch: Sequence[Item], *, with_restorable: bool
) -> list[MissingEntry]:
    if not (items := [item for item in batch if not item.is_conflict_record]):
        return []
    bucket, may_be_unreadable = items[0].bucket, bool(record.proof and record.proof.unrepaired)
    states = await source.inspect(bucket, [item.version_lookup for item in items])
    shown = await source.inspect(bucket, [item.latest_lookup for item in items]) if source.spec.overwrite else states

    async def check(entry: tuple[Item, InspectedVersion, InspectedVersion]) -> MissingEntry | None:
        item, state, latest = entry
        if item.absence:
            return describe_version(item.saved, item.absence)._replace(version=item.listed_as)
        is_lacking = state.content is None or (source.spec.overwrite and _is_hidden(item, latest, record))
        is_lacking |= with_restorable and bool(state.content and state.content.modified < item.content.modified)
        is_lacking |= may_be_unreadable and bool(item.listed_as)  # a read cannot tell whether it has its redundancy
        if not is_lacking and not (may_be_unreadable and not await _is_readable(source, item, state)):
            return None
        reason = "the cluster lacks it" if with_restorable else await explain_absence(source, item.saved)
        return describe_version(item.saved, reason) if reason else None

    checked = await map_concurrent(zip(items, states, shown, strict=True), check, at_once=VERSIONS_AT_ONCE)
    return list(filter(None, checked))


def _is_hidden(item: Item, latest: InspectedVersion, record: Restoration) -> bool:
    """Returns whether an object is still current that the restore should have overwritten with this one."""
    current = latest.content
    return bool(item.resume and current and current.modified < record.started and not look_alike(current, item.content))


async def _is_readable(source: Source, item: Item, state: InspectedVersion) -> bool:
    """Returns whether the cluster can read its own data of a version."""
    dr, query = source.dr, GetObject(bucket=item.bucket, key=item.slot.key, version=state.name, limit=VERSIONS_AT_ONCE)
    with suppress(Corrupt, NotFound, Unavailable):
        while item.saved.blocks and (blocks := (await dr.meta.read(query, deadline=dr.deadline())).blocks):
            for placed in blocks:
                await payload_codec.read_extent(dr.objects, placed, deadline=dr.deadline(BLOCK_SECONDS))
            if blocks[-1].end >= item.content.size:
                break
            query = replace(query, offset=blocks[-1].end)
        return True
    return False


async def explain_absence(source: Source, saved: SavedVersion) -> str:
    """Returns why the repository cannot supply a version, or "" if it can."""
    if saved.lacks_data:
        return saved.damage.message if saved.damage else "its data was unreadable at backup time"
    if saved.content.size > READ_BYTES_MAX:
        return "the cluster lacks it; it is too large to be read from the repository for this list"
    try:
        for block in saved.blocks:
            await source.view.read_block_of(saved, block)
    except Corrupt as error:
        return error.message
    return ""


def _parse_token(token: str) -> tuple[VersionName | None, int]:
    name, _, skipped = token.partition(":")
    try:
        return decode_sort_key(bytes.fromhex(name)) if name else None, int(skipped or 0)
    except ValueError:
        raise InvalidArgument("restore.arguments", "invalid page token", hint="pass the previous page's") from None
