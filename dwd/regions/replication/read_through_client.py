"""Reads a version that this region lacks from another region that has it (read-through).

Invariants:

* The key's state in all regions that answer is merged first, so a tombstone in any of them hides the version.
* All blocks of a download come from the same write, and match the checksums that the region of origin computed.
* Blocks are decrypted in this region, so a customer's key (SSE-C) never leaves the region that received it.
"""

import asyncio
import math
from collections.abc import AsyncGenerator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import pairwise

from dwd.base.crdt.register import Register, merge
from dwd.base.errors import Busy, Conflict, Corrupt, DeadlineExceeded, DwError, InvariantViolation, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import RegionId, stamp_ms
from dwd.base.limits import BLOCK_BYTES, SLOW_LINK_SECONDS
from dwd.base.regions import Federation, Region
from dwd.base.replication import Replication
from dwd.base.versions import CURRENT, LATEST, NULL_VERSION, Versioning
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.replication.filters import version_sort_key
from dwd.meta.core.shard.replication.queries import GetKeyState, KeyStateAnswer
from dwd.meta.core.shard.replication.rows import Content, SharedEntry, Slot
from dwd.objects.at_rest import Unsealer
from dwd.objects.context import Context
from dwd.objects.core.ranges import ByteRange
from dwd.objects.read_through import open_seeding
from dwd.regions.membership.ports import Links
from dwd.regions.replication import payload_codec
from dwd.regions.replication.object_replicator import REACH_SECONDS
from dwd.regions.replication.quorum import (
    VERSIONS_AT_ONCE,
    AskKeyState,
    AskToCarry,
    read_key_state,
    require_replicating,
    retry_until_accepted,
)
from dwd.regions.replication.read_through_server import LendBlock, LendVersion
from dwd.runtime.budget import ByteBudget
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.files import Buffer
from dwd.runtime.observability.metrics import Audience, counter

FIND_SECONDS = 3.0
SHUNNED_SECONDS = 10.0
"""How long a region is skipped after a request to it has timed out."""
RETRY_SECONDS = 1.0
PAGES_MAX = 64
"""The maximum number of pages read from one region for one key."""
ROOM_BYTES = 16 * BLOCK_BYTES
"""The memory limit for bytes that were read from other regions and are not yet sent to clients."""
CHARGE_BYTES_MIN = ROOM_BYTES // 256
"""Each read reserves at least this many bytes of ROOM_BYTES, which limits the number of concurrent small reads."""
BLOCK_ENDS_MAX = 256

_REMOTE_READS = counter(
    "dwd.geo.borrowed",
    "Reads served by another region (read-through), by region",
    "{request}",
    labels=("region",),
    needed_by=Audience.PLANNERS,
)


@dataclass(slots=True)
class _KnownBlocks:
    """The block boundaries that the other region has reported. `ends` maps a block's start to its end."""

    bytes_max: int = BLOCK_BYTES
    ends: dict[int, int] = field(default_factory=dict)

    def record_ends(self, ends: tuple[int, ...]) -> None:
        if len(self.ends) > BLOCK_ENDS_MAX:
            self.ends.clear()
        self.ends.update((start, end) for start, end in pairwise(ends[:BLOCK_ENDS_MAX]) if start < end)


@frozen
class RemoteVersion:
    """A version that is read from another region. It implements `RemoteSource` and `KnowsBlocks`.

    Each block request has its own deadline. `deadline` applies to all other requests.
    """

    context: Context
    links: Links
    room: ByteBudget
    lender: Region
    row: BucketRow
    version: LendVersion
    deadline: float
    began: asyncio.Event = field(default_factory=asyncio.Event, compare=False)
    """Set when the first block has arrived."""
    blocks: _KnownBlocks = field(default_factory=_KnownBlocks, compare=False)

    @property
    def name(self) -> int:
        """The version's ID."""
        return self.version.slot.name

    async def describe(self) -> tuple[Content, bytes | None]:
        """Fetches the version's content metadata, and its bytes if they are stored inline."""
        keys, key = self.context.keys, self.version.slot.key
        reply = await self.links.ask(self.lender, self.version, deadline=self.deadline)
        if reply.content is None:
            raise Corrupt("geo.malformed", f"region {self.lender.name} returned a version without content")
        _REMOTE_READS.add(region=self.lender.name)
        self.blocks.bytes_max = min(BLOCK_BYTES, max(CHARGE_BYTES_MIN, reply.content.size))
        inline = None if reply.inline is None else payload_codec.import_inline(keys, self.row, key, reply.inline)
        return payload_codec.import_content(keys, self.row, key, reply.content), inline

    async def chunks(self, wanted: ByteRange, unsealer: Unsealer) -> AsyncGenerator[Buffer]:
        """Yields the bytes of a range.

        The source region pins the version during the download, so that its blocks are not deleted. A started download
        survives a restart of that region, because the next request pins the version again.
        """
        position, clock, first_failed = wanted.start, self.context.clock, math.inf
        while position < wanted.end:
            deadline = self.room.deadline_after(SLOW_LINK_SECONDS)
            try:
                async with self.room.hold(self.blocks.bytes_max, deadline=deadline, line=self.version):
                    data = (await self._read_block_from(position, unsealer))[: wanted.end - position]
                    position, first_failed = position + len(data), math.inf
                    self.began.set()
                    yield data
                    del data  # or it would stay in memory while the next block waits for budget
            except (Busy, DeadlineExceeded, Unavailable) as error:
                first_failed = min(first_failed, clock.monotonic())
                is_overdue = clock.monotonic() >= first_failed + REACH_SECONDS
                if is_overdue or not self.began.is_set() or error.code in LendBlock.node_errors:
                    raise
                await asyncio.sleep(RETRY_SECONDS)

    def find_block_end(self, position: int) -> int | None:
        return self.blocks.ends.get(position)

    async def bring(self) -> None:
        """Asks the source region to replicate the version here, and waits until it is stored."""
        request = AskToCarry(bucket=self.version.bucket, identity=self.version.identity, slot=self.version.slot)
        await retry_until_accepted(partial(self.links.ask, self.lender, request, deadline=self.deadline))

    async def _read_block_from(self, position: int, unsealer: Unsealer) -> memoryview:
        """Returns the bytes from `position` to the end of their block."""
        deadline = self.context.clock.monotonic() + REACH_SECONDS
        reply = await self.links.ask(self.lender, LendBlock(version=self.version, offset=position), deadline=deadline)
        decode = partial(payload_codec.decode_piece, reply.piece, unsealer, within=reply.within, salt=reply.salt)
        data = await asyncio.get_running_loop().run_in_executor(self.context.hashing, decode)
        if not 0 <= position - reply.offset < len(data):
            raise Corrupt("geo.malformed", f"region {self.lender.name} returned the wrong block")
        self.blocks.record_ends(reply.block_ends)
        return memoryview(data)[position - reply.offset :]


class ReadThroughClient:
    """Finds versions that this region lacks in other regions. Implements `ReadThrough`."""

    def __init__(self, context: Context, links: Links) -> None:
        self._context, self._links = context, links
        self._meta, self._clock = context.meta, context.clock
        self._room = ByteBudget(context.clock, ROOM_BYTES, name="bytes from other regions")
        self._avoided_until: dict[RegionId, float] = {}

    async def find(
        self, federation: Federation, row: BucketRow, key: str, version: int, *, surely: bool, deadline: float
    ) -> RemoteVersion | None:
        view, own, settings = self._meta.view, federation.own, self._meta.view.replication(row.name)
        seeding, identity = open_seeding(view, own, settings, row.name), view.shared_bucket_id(row.name)
        sources, named = settings.source_regions(federation, seeding=bool(seeding)), version not in {CURRENT, LATEST}
        best: tuple[Region, SharedEntry] | None = None
        states: dict[Region, KeyStateAnswer] = {}
        query = GetKeyState(bucket=row.name, identity=identity, key=key, version=version, floor=0)
        for floor in (0, NULL_VERSION):  # the second is for a key whose newest version is deleted in some region
            states = await self._read_key_states(own, sources, replace(query, floor=floor), deadline)
            horizon = 0 if seeding or settings.is_filtered(own) else states[own].horizon
            best = _select_version(own, states, version if named else 0, horizon)
            rank = NULL_VERSION if best is None else version_sort_key(best[1].slot, best[1].register.client_dot)
            if named or rank >= max(state.floor for state in states.values()):
                break
        unsure = best is None
        if best is not None and seeding and not any(settings.is_full_replica(peer) for peer in states if peer != own):
            # No holder has answered. A marker may hide what is older than the seeding, or it is a stale copy.
            doubtful = row.versioning is not Versioning.OFF or bool(settings.added)
            unsure = doubtful and stamp_ms(best[1].register.client_dot) < int(seeding)
        if unsure and surely and (silent := [peer.name for peer in sources if peer not in states]):
            raise Unavailable(
                "geo.not_here_yet",
                (
                    f"region {own.name} does not have all objects, and cannot reach {', '.join(silent)} to check "
                    "whether this one exists"
                ),
                hint="try again, or send the request to that region",
            )
        await self._fetch_tombstones(own, states, query, deadline)
        if best is None or best[0] == own:
            return None
        source, entry = best
        _reject_if_maybe_deleted(own, states, settings, entry.slot)
        request = LendVersion(
            bucket=row.name, identity=identity, slot=Slot(key=key, name=entry.slot.name), dot=entry.register.dot
        )
        return RemoteVersion(
            context=self._context,
            links=self._links,
            room=self._room,
            lender=source,
            row=row,
            version=request,
            deadline=deadline,
        )

    async def _fetch_tombstones(
        self, own: Region, states: dict[Region, KeyStateAnswer], query: GetKeyState, deadline: float
    ) -> None:
        """Fetches other regions' tombstones for versions that are still live in this region.

        Otherwise this region could serve its own copy of a deleted version.
        """
        live = {entry.slot: entry.register for entry in states[own].entries if not entry.register.deleted}
        deleted = {
            entry.slot: region
            for region, state in states.items()
            for entry in state.entries
            if entry.register.deleted and entry.slot in live and live[entry.slot].rank < entry.register.rank
        }

        async def fetch(slot: Slot) -> None:
            request = AskToCarry(bucket=query.bucket, identity=query.identity, slot=slot)
            with suppress(Conflict):  # a lock keeps the version here
                await retry_until_accepted(partial(self._links.ask, deleted[slot], request, deadline=deadline))

        await for_each_concurrent(deleted, fetch, at_once=min(len(deleted), VERSIONS_AT_ONCE))

    async def _read_key_states(
        self, own: Region, sources: tuple[Region, ...], query: GetKeyState, deadline: float
    ) -> dict[Region, KeyStateAnswer]:
        """Returns the key's state in each region that answers: the local one first, then in order of response."""
        states: dict[Region, KeyStateAnswer] = {}
        began = self._clock.monotonic()

        async def query_region(region: Region) -> None:
            try:
                require_replicating(own, region)
                states[region] = await self._read_key_state(region, query, min(deadline, began + FIND_SECONDS))
            except InvariantViolation:
                raise
            except DwError:
                if self._clock.monotonic() > began + FIND_SECONDS / 2:
                    self._avoided_until[region.number] = self._clock.monotonic() + SHUNNED_SECONDS

        await for_each_concurrent(
            [peer for peer in sources if self._avoided_until.get(peer.number, began) <= began],
            query_region,
            at_once=len(sources),
        )
        return {own: await self._read_key_state(None, query, deadline), **states}

    async def _read_key_state(self, region: Region | None, query: GetKeyState, deadline: float) -> KeyStateAnswer:
        """Reads and joins all pages of the key's state in a region, or in the local one if `region` is None."""
        pages: list[KeyStateAnswer] = []
        while len(pages) < PAGES_MAX:
            if region is None:
                pages.append(await read_key_state(self._meta, query, deadline=deadline))
            else:
                pages.append(await self._links.ask(region, AskKeyState(query=query), deadline=deadline))
            if not pages[-1].next_floor:
                return replace(pages[0], entries=tuple(entry for page in pages for entry in page.entries))
            query = replace(query, floor=pages[-1].next_floor)
        raise Unavailable(
            "geo.not_here_yet",
            "the key has too many versions for read-through",
            hint="send the request to a region that stores the object",
        )


def _select_version(
    own: Region, states: dict[Region, KeyStateAnswer], name: int, horizon: int
) -> tuple[Region, SharedEntry] | None:
    """Returns the live version with the ID `name`, or the latest one if `name` is 0, and a region that has it.

    `horizon` is the time up to which this region has garbage-collected tombstones. Older versions that only other
    regions have are skipped, because this region may have deleted them.
    """
    merged: dict[int, tuple[Region, SharedEntry]] = {}
    for region, state in states.items():
        for entry in state.entries:
            known = merged.get(entry.slot.name)
            if known is None and region != own and not entry.register.deleted and entry.changed < horizon:
                continue
            if known is None or _is_ahead(entry.register, known[1].register):
                merged[entry.slot.name] = region, entry
    live = [pair for slot, pair in merged.items() if name in {0, slot} and not pair[1].register.deleted]
    return max(live, key=lambda pair: version_sort_key(pair[1].slot, pair[1].register.client_dot), default=None)


def _reject_if_maybe_deleted(
    own: Region, states: dict[Region, KeyStateAnswer], settings: Replication, slot: Slot
) -> None:
    """Raises Conflict if a region that stores the whole bucket may have deleted the version.

    That is possible if the region lacks the version and has garbage-collected newer tombstones. The error is not
    NotFound, because the region may instead have rejected the version and never stored it.
    """
    stamps = {
        region: entry.changed for region, state in states.items() for entry in state.entries if entry.slot == slot
    }
    for region, state in states.items():
        if (
            region not in {own, *stamps}
            and max(stamps.values()) < state.horizon
            and settings.is_established_replica(region)
        ):
            raise Conflict(
                "geo.maybe_deleted",
                (
                    f"region {region.name} may have deleted the object, but it still exists in "
                    f"{min(holder.name for holder in stamps)}"
                ),
                hint="run `dwctl geo sync` and `dwctl geo dead-letters list` in the region that still has it",
            )


def _is_ahead(candidate: Register, current: Register) -> bool:
    """Returns whether `candidate` is a later write than `current`, or the same write with more edits.

    Edits matter because they change tags and grants, which control access.
    """
    return candidate.rank > current.rank or (candidate != current and merge(current, candidate) == candidate)
