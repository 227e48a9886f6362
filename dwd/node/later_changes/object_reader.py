"""Reads an object whose metadata is in replicas that were set aside, and whose fragments are in the running cluster."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import cast

from dwd.base.blocks import Handoff
from dwd.base.errors import Corrupt, NotFound
from dwd.base.ids import CONTROL_GROUP, GroupId, LayoutEpoch
from dwd.base.versions import LATEST
from dwd.blocks.placement.core.layout import Layout, decode_layout
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.features.context import FeatureContext
from dwd.meta.core.control import keys, read
from dwd.meta.core.control.rows import BucketRow, NamedKeyRow, shard_key
from dwd.meta.core.shard import read_objects
from dwd.meta.core.shard.answer import run_query
from dwd.meta.core.shard.queries import GetObject, HeadObject, ObjectAnswer
from dwd.meta.core.shard.resharding.commands import ClaimedAnswer, FindClaimed
from dwd.meta.core.shard.rows import ObjectRow, PlacedBlock
from dwd.meta.core.tx import Reader
from dwd.meta.foreign_blocks import find_foreign_blocks, resolve_foreign_blocks
from dwd.node.later_changes.survey import open_copy
from dwd.objects import read as object_read
from dwd.objects.at_rest import ObjectKeys, Unsealer, object_encryption
from dwd.objects.context import Context
from dwd.objects.core.ranges import ByteRange
from dwd.objects.encryption import EncryptionMode
from dwd.runtime.files import Buffer


class SetAsideObject:
    """One version of an object. The methods raise NotFound, Corrupt, Unavailable, or the errors of `Unsealer`."""

    def __init__(self, context: FeatureContext, directory: Path, group: GroupId, query: GetObject) -> None:
        self._context, self._objects = context, context.get(Context)
        self._directory, self._group, self._query = directory, group, query
        self._layouts: dict[LayoutEpoch, Layout] = {}

    async def read_row(self) -> tuple[ObjectRow, bool]:
        """Returns the version's metadata, and whether it was the key's latest version."""
        bucket, key = self._query.bucket, self._query.key

        def read_both(reader: Reader) -> list[ObjectRow | None]:
            queries = (HeadObject(bucket=bucket, key=key, version=version) for version in (self._query.version, LATEST))
            return [read_objects.head_object(reader, query).object for query in queries]

        row, latest = await self._read(self._group, read_both)
        if row is None:
            raise NotFound("set_aside.no_object", "the replicas that were set aside do not have this object")
        return row, latest is None or latest.modified == row.modified

    async def compare_with_cluster(self, row: ObjectRow) -> str:
        """Returns what the cluster has under the same key: "missing", "same", "older" or "newer"."""
        query = HeadObject(bucket=row.bucket, key=row.key, version=LATEST)
        live = (await self._context.meta.read(query, deadline=self._context.deadline())).object
        if live is None or (live.marker and live.modified < row.modified):
            return "missing"
        if not live.marker and (live.etag, live.size) == (row.etag, row.size):
            return "same"
        return "newer" if live.modified > row.modified else "older"

    async def read_data(self, row: ObjectRow, customer_key: bytes) -> AsyncIterator[Buffer]:
        """Yields the verified content. `customer_key` is used only if the object was stored with SSE-C."""
        unsealer, position = await self._open_keys(row, customer_key), 0
        while position < row.size:
            query = replace(self._query, offset=position)
            answer = await self._read(self._group, partial(read_objects.get, query=query))
            parts = await self._split_by_block(answer, row)
            if not parts:
                raise Corrupt("objects.blocks_missing", f"the metadata has no block at byte {position}")
            for part, end in parts:
                reader = object_read.Reader(self._objects, row, part, ByteRange(start=position, end=end), unsealer)
                async with aclosing(reader.chunks()) as chunks:
                    async for chunk in chunks:
                        yield chunk
                position = end

    async def _split_by_block(self, answer: ObjectAnswer, row: ObjectRow) -> list[tuple[ObjectAnswer, int]]:
        """Returns an answer for each block, with its end. A read of a single block fails at once if that is lost."""
        if answer.inline is not None:
            return [(answer, row.size)]
        with suppress(Corrupt):  # no later change has touched the owner's shard, so the cluster knows the block
            answer = await self._resolve_from_copies(answer)
        answer = replace(answer, blocks=tuple([await self._pin_devices(placed) for placed in answer.blocks]))
        if foreign := find_foreign_blocks(answer):
            meta = self._context.meta
            read_live = partial(meta.read_group, deadline=self._context.deadline())
            answer = await resolve_foreign_blocks(answer, foreign, meta.view.group_of, read_live)
        return [(replace(answer, blocks=(placed,), more=False), placed.end) for placed in answer.blocks]

    async def _resolve_from_copies(self, answer: ObjectAnswer) -> ObjectAnswer:
        """Looks up the blocks that a split has left in another shard."""
        if not (foreign := find_foreign_blocks(answer)):
            return answer

        async def ask(group: GroupId, query: FindClaimed) -> ClaimedAnswer:
            return cast("ClaimedAnswer", await self._read(group, lambda reader: run_query(reader, query)))

        ranges = (await self._read(CONTROL_GROUP, read.topology)).shard_map.ranges

        def find_group(bucket: str, key: str) -> GroupId:
            return next(span.group for span in reversed(ranges) if span.start <= shard_key(bucket, key))

        return await resolve_foreign_blocks(answer, foreign, find_group, ask)

    async def _pin_devices(self, placed: PlacedBlock) -> PlacedBlock:
        """Names each fragment's device. The cluster may have retired the block's layout, or never have had it."""
        stored = placed.owned.stored
        if (
            placed.foreign
            or is_remote_tier(stored.profile)
            or not (layout := await self._find_layout(stored.layout_epoch))
        ):
            return placed
        devices = dict(enumerate(layout.assigned_devices(stored.block, parse_scheme(stored.profile).fragments)))
        devices |= {handoff.index: handoff.device for handoff in stored.handoffs}
        handoffs = tuple(Handoff(index=i, device=device) for i, device in devices.items() if i not in stored.missing)
        stored = replace(stored, layout_epoch=self._context.topology.layout().epoch, handoffs=handoffs)
        return replace(placed, owned=replace(placed.owned, stored=stored))

    async def _find_layout(self, epoch: LayoutEpoch) -> Layout | None:
        def decode(reader: Reader) -> Layout | None:
            row = read.topology(reader).layout_of(epoch)
            return decode_layout(row.layout) if row else None

        if epoch not in self._layouts and (layout := await self._read_control(decode)):
            self._layouts[epoch] = layout
        return self._layouts.get(epoch)

    async def _open_keys(self, row: ObjectRow, customer_key: bytes) -> Unsealer:
        """Prefers the cluster's rows, because a later rotation of the keyring has encrypted only those again."""
        live_keys, encryption = self._objects.keys, object_encryption(row.sealing)
        bucket = await self._find_bucket(row.bucket)
        named = self._context.meta.view.named_key(encryption.named_key)
        if encryption.named_key:
            former = await self._read_control(keys.named_keys) or ()
            own = next((key for key in former if key.name == encryption.named_key), named)
            named = named if named and own and named.created == own.created else own
        object_keys = ObjectKeys(live_keys.keyring, _OneNamedKey(named), live_keys.vault)
        await object_keys.prefetch_named_key(encryption.named_key)
        customer_key = customer_key if encryption.mode is EncryptionMode.CUSTOMER_KEY else b""
        return Unsealer(object_keys, bucket, row.key, row.sealing, customer_key)

    async def _find_bucket(self, name: str) -> BucketRow:
        live = self._context.meta.view.bucket(name)
        own = await self._read_control(partial(read.bucket, name=name)) or live
        if own is None:
            raise NotFound("set_aside.no_bucket", f"the key of bucket {name} is lost")
        return live if live is not None and live.created == own.created else own

    async def _read_control[T](self, work: Callable[[Reader], T]) -> T | None:
        """Returns None if the control group was not set aside in a usable state."""
        try:
            return await self._read(CONTROL_GROUP, work)
        except Corrupt:
            return None

    async def _read[T](self, group: GroupId, work: Callable[[Reader], T]) -> T:
        def run() -> T:
            with open_copy(self._context.files, self._directory, group, self._context.vfs) as reader:
                return work(reader)

        return await asyncio.to_thread(run)


class _OneNamedKey:
    def __init__(self, row: NamedKeyRow | None) -> None:
        self._row = row

    def named_key(self, name: str) -> NamedKeyRow | None:
        return self._row if self._row is not None and self._row.name == name else None
