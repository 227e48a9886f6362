"""Finds the entries of the trash that cannot be read. Their blocks count as unreadable until they are purged.

Invariant: an entry is reported only if its blocks were the same before and after the devices were asked.
"""

from dwd.base.errors import Busy, NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp
from dwd.base.limits import CALL_SECONDS
from dwd.blocks.healing.readability import Readability
from dwd.meta.core.shard.queries import GetBlocks
from dwd.meta.core.shard.rows import PlacedBlock
from dwd.meta.core.shard.trash.commands import ListTrash, LocateTrashed, TrashCursor, TrashEntry, format_position
from dwd.meta.trash.client import Trash
from dwd.objects.context import Context, format_version_id
from dwd.objects.damaged_versions import ROUNDS_MAX, STEP_EXTENTS, DamagedVersion, DamageScan
from dwd.objects.trash_entries import format_entry_id
from dwd.runtime.concurrency import map_concurrent

STEP_ENTRIES = 128
ENTRIES_AT_ONCE = 8


@frozen
class TrashPosition:
    """A scan continues after this entry of the bucket that was created at `created`, or else with a later bucket."""

    created: int = 0
    after: TrashCursor | None = None


@frozen
class TrashStep:
    """What one step found, and how many entries it checked, with their bytes."""

    position: TrashPosition
    damaged: list[DamagedVersion]
    versions: int
    size: int


class TrashScan:
    """One scan of the trash of all buckets that have had a name. `scan` judges the blocks. Inline data is skipped."""

    def __init__(self, context: Context, scan: DamageScan, bucket: str) -> None:
        self._context, self._scan, self._bucket = context, scan, bucket
        self._trash = Trash(context.meta, context.clock)

    async def take_step(self, position: TrashPosition) -> TrashStep | None:
        """Examines the next few entries. Returns None at the end. Raises what metadata reads and `RangeJudge` raise."""
        created = position.created
        if position.after is None:
            totals = self._trash.iter_totals(self._bucket, after=format_position(self._bucket, created))
            if (following := await anext(totals, None)) is None:
                return None
            created = following.created
        query = ListTrash(bucket=self._bucket, created=Stamp(created), after=position.after, limit=STEP_ENTRIES)
        page = await self._trash.page(query)
        entries = [entry for entry in page.entries if not entry.object.marker]
        states = await map_concurrent(entries, lambda entry: self._judge(created, entry), at_once=ENTRIES_AT_ONCE)
        return TrashStep(
            position=TrashPosition(created=created, after=page.next),
            damaged=[_describe(entry, state) for entry, state in zip(entries, states, strict=True) if state],
            versions=len(entries),
            size=sum(entry.object.size for entry in entries),
        )

    async def _judge(self, created: int, entry: TrashEntry) -> Readability:
        worst, offset = Readability.READABLE, 0
        while entry.object.inline_bytes < 0 and offset < entry.object.size and worst is not Readability.LOST:
            state, offset = await self._judge_page(created, entry, offset)
            worst = max(worst, state)
        return worst

    async def _judge_page(self, created: int, entry: TrashEntry, offset: int) -> tuple[Readability, int]:
        """Returns the worst state of some extents from `offset` on, and where they end."""
        extents = await self._locate(created, entry, offset)
        for _ in range(ROUNDS_MAX):
            if not extents:  # the entry was dropped meanwhile
                return Readability.READABLE, entry.object.size
            state = await self._scan.judge_extents(extents, entry.object.sealing)
            judged, extents = extents, await self._locate(created, entry, offset) if state else extents
            if judged == extents:
                return state, extents[-1].end
        raise Busy("heal.versions_changing", "the damaged versions keep changing", hint="try again")

    async def _locate(self, created: int, entry: TrashEntry, offset: int) -> tuple[PlacedBlock, ...]:
        row = entry.object
        query: GetBlocks | LocateTrashed = LocateTrashed(
            bucket=self._bucket, key=row.key, created=created, entry=entry.id
        )
        if offset:
            length = row.size - offset
            query = GetBlocks(
                bucket=self._bucket,
                key=row.key,
                manifest=row.manifest,
                offset=offset,
                length=length,
                limit=STEP_EXTENTS,
            )
        deadline = self._context.clock.monotonic() + CALL_SECONDS
        try:
            return (await self._context.meta.read_key(self._bucket, row.key, query, deadline=deadline)).blocks
        except NotFound:
            return ()


def _describe(entry: TrashEntry, state: Readability) -> DamagedVersion:
    row = entry.object
    version = format_version_id(row.version, row.headers, row.modified)
    return DamagedVersion(key=row.key, version=version, size=row.size, state=state, entry=format_entry_id(entry.id))
