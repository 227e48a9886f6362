"""Finds the object versions of a bucket that cannot be read, or that a supposed loss would destroy.

The scan walks versions and not blocks, so it finds every version that shares a block. It works in small steps, and can
continue on any node after each of them, even within a large object.

Invariant: a version is reported only if its row was the same before and after the devices were asked. A block that was
moved or deleted meanwhile is therefore not mistaken for a lost one.
"""

from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from dataclasses import field
from functools import partial

from dwd.base.blocks import Owner, StoredBlock
from dwd.base.errors import Busy, Corrupt, DeadlineExceeded, NotFound, Unavailable, WrongShard
from dwd.base.frozen import fast_dataclass, frozen
from dwd.base.ids import CONTROL_GROUP, BlockId, DeviceId, GroupId
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import MIB
from dwd.base.versions import is_hidden_version
from dwd.blocks.healing.readability import BlockRange, RangeJudge, Readability
from dwd.blocks.healing.recount import Recount
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.placement.topology import Topology
from dwd.cluster.decommission.core.facts import group_name
from dwd.meta.core.control.queries import GetBucket
from dwd.meta.core.control.rows import BucketRow, DeviceState
from dwd.meta.core.shard.changelog.commands import ScanVersions, VersionImage
from dwd.meta.core.shard.queries import GetBlocks
from dwd.meta.core.shard.replication.rows import Content
from dwd.meta.core.shard.rows import PlacedBlock
from dwd.objects.at_rest import encryption_context
from dwd.objects.context import Context, format_version_id

SHARD_UNREAD = "heal.shard_unread"
"""The code of the error for a shard that does not answer. Its field `group` is the shard."""
STEP_EXTENTS = 1_024
STEP_TIER_EXTENTS = 64
STEP_BYTES = 64 * MIB
"""How much one step reads, if the scan reads the data."""
EXTENTS_A_LOOK, EXTENTS_A_READ = 64, 16
ROUNDS_MAX = 5
_OUT_OF_SERVICE = frozenset({DeviceState.FAILED, DeviceState.LOST, DeviceState.RETIRED})


@frozen
class SupposedLoss:
    """The devices and Raft groups that would be destroyed. `stalled_groups` would be only on nodes that are down."""

    devices: frozenset[DeviceId] = frozenset()
    groups: frozenset[GroupId] = frozenset()
    stalled_groups: frozenset[GroupId] = frozenset()

    def judge_shard(self, shard: GroupId) -> Readability:
        if not self.groups.isdisjoint((shard, CONTROL_GROUP)):
            return Readability.LOST
        is_stalled = not self.stalled_groups.isdisjoint((shard, CONTROL_GROUP))
        return Readability.UNAVAILABLE if is_stalled else Readability.READABLE


NO_LOSS = SupposedLoss()


@frozen
class ScanPosition:
    """A scan continues after this version.

    If `offset` is not 0, it continues at that byte of the version, whose earlier bytes are in the state `worst`. If
    `skipped` is not 0, it continues after that shard.
    """

    key: str = ""
    version: int = 0
    offset: int = 0
    worst: Readability = Readability.READABLE
    skipped: int = 0


@frozen
class DamagedVersion:
    """`version` is the ID that clients see. `entry` is the ID of an entry in the trash."""

    key: str
    version: str
    size: int
    state: Readability
    entry: str = ""


@frozen
class ScanStep:
    """What one step found, and how many versions it finished, with their bytes."""

    position: ScanPosition
    damaged: list[DamagedVersion] = field(default_factory=list)
    versions: int = 0
    size: int = 0


@fast_dataclass
class _Section:
    """A version, or some extents of a large one. `end` is where the next section begins, or 0 for the last."""

    image: VersionImage
    content: Content
    extents: tuple[PlacedBlock, ...]
    end: int = 0


class DamageScan:
    """One scan of the keys under a prefix. Delete markers and conflict records are not examined."""

    def __init__(
        self,
        context: Context,
        recount: Recount,
        topology: Topology,
        *,
        bucket: str,
        prefix: str = "",
        reads_data: bool = False,
        loss: SupposedLoss = NO_LOSS,
    ) -> None:
        self._context, self._meta = context, context.meta
        self._bucket, self._prefix, self._reads_data, self._loss = bucket, prefix, reads_data, loss
        self._judge = RangeJudge(
            recount=recount,
            topology=topology,
            store=context.blocks,
            clock=context.clock,
            has_failed=self._has_failed,
            supposed_lost=loss.devices,
            reads_data=reads_data,
        )

    async def take_step(self, position: ScanPosition) -> ScanStep | None:
        """Examines the next few versions. Returns None at the end of the bucket.

        Raises NotFound if there is no such bucket, Unavailable SHARD_UNREAD, and what `RangeJudge.judge` raises.
        """
        row = (await self._meta.read(GetBucket(name=self._bucket), deadline=self._new_deadline())).bucket
        if row is None:
            message = f"bucket {self._bucket[:63]!r} not found"
            raise NotFound("objects.no_such_bucket", message, hint="see `dwctl bucket list`")
        known: dict[_Section, Readability] = {}
        for _ in range(ROUNDS_MAX):
            if (collected := await self._collect(position)) is None:
                return None
            shard, sections, last = collected
            new = [section for section in sections if section not in known]
            known.update(zip(new, await self._judge_sections(row, new), strict=True))
            if not any(known[section] for section in new):
                floor = self._loss.judge_shard(shard)
                return _build_step([(section, max(floor, known[section])) for section in sections], position, last)
        raise Busy("heal.versions_changing", "the damaged versions keep changing", hint="try again")

    async def judge_extents(self, extents: Sequence[PlacedBlock], sealing: bytes) -> Readability:
        """Returns the worst state of one object's extents. Raises what `RangeJudge.judge` raises."""
        return max(await self._judge.judge([_locate_bytes(placed, sealing) for placed in extents]))

    async def _collect(self, position: ScanPosition) -> tuple[GroupId, list[_Section], VersionImage] | None:
        """Returns the work for one step, its shard, and the last row that it covers."""
        read_page = partial(self._read_page, position)
        shard, images = await self._meta.retry_on_wrong_shard(read_page, deadline=self._new_deadline())
        if not images:
            return None
        sections, blocks, work = list[_Section](), set[BlockId](), 0.0
        for image in images:
            resumes = (image.key, image.version) == (position.key, position.version)
            async with aclosing(self._iter_sections(image, position.offset if resumes else 0)) as of_image:
                async for section in of_image:
                    sections.append(section)
                    for placed in section.extents:
                        work += self._weigh(placed.owned.stored, is_new=placed.owned.stored.block not in blocks)
                        blocks.add(placed.owned.stored.block)
                    if work >= 1:
                        return shard, sections, image
        return shard, sections, images[-1]

    async def _read_page(self, position: ScanPosition) -> tuple[GroupId, Sequence[VersionImage]]:
        after = position.version - 1 if position.offset else position.version
        query = ScanVersions(bucket=self._bucket, prefix=self._prefix, after_key=position.key, after_version=after)
        shards = self._meta.holders(self._bucket)
        current = self._meta.view.group_of(self._bucket, max(position.key, self._prefix))
        first = shards.index(current) if current in shards else 0
        for shard in shards[shards.index(GroupId(position.skipped)) + 1 if position.skipped in shards else first :]:
            try:
                page = await self._meta.read_group(shard, query, deadline=self._new_deadline())
            except WrongShard:
                raise
            except (Unavailable, DeadlineExceeded) as error:
                message = f"cannot check the keys of {self._bucket} in {group_name(shard)}: {error.message}"
                raise Unavailable(SHARD_UNREAD, message, hint="see `dwctl why cluster`", group=shard) from error
            if page.images:
                return shard, page.images
        return current, ()

    async def _iter_sections(self, image: VersionImage, offset: int) -> AsyncGenerator[_Section]:
        content = image.content
        if content is None or content.marker or is_hidden_version(image.version):
            return
        if not image.manifest or not content.size:
            yield _Section(image=image, content=content, extents=image.blocks)
            return
        while True:
            query = GetBlocks(
                bucket=image.bucket,
                key=image.key,
                manifest=image.manifest,
                offset=offset,
                length=content.size - offset,
                limit=EXTENTS_A_READ if self._reads_data else EXTENTS_A_LOOK,
            )
            try:
                extents = (await self._meta.read(query, deadline=self._new_deadline())).blocks
            except NotFound:  # the version was deleted meanwhile
                return
            offset = extents[-1].end if extents and extents[-1].end < content.size else 0
            yield _Section(image=image, content=content, extents=extents, end=offset)
            if not offset:
                return

    def _weigh(self, stored: StoredBlock, *, is_new: bool) -> float:
        """Returns the share of a step that an extent of this block takes."""
        share = 1 / (STEP_TIER_EXTENTS if is_remote_tier(stored.profile) else STEP_EXTENTS)
        return max(share, stored.length / STEP_BYTES) if self._reads_data and is_new else share

    async def _judge_sections(self, row: BucketRow, sections: Sequence[_Section]) -> list[Readability]:
        ranges = [_locate_bytes(placed, section.content.sealing) for section in sections for placed in section.extents]
        verdicts = iter(await self._judge.judge(ranges))
        return [
            max([next(verdicts) for _ in section.extents]) if section.extents else self._judge_inline(row, section)
            for section in sections
        ]

    def _judge_inline(self, row: BucketRow, section: _Section) -> Readability:
        image = section.image
        if image.inline is None:
            return Readability.LOST if section.content.size else Readability.READABLE
        try:
            self._context.keys.bucket(row).inline.open(image.inline, context=encryption_context(row.name, image.key))
        except Corrupt:
            return Readability.LOST
        return Readability.READABLE

    def _has_failed(self, device: DeviceId) -> bool:
        topology = self._meta.view.topology()
        row = topology.device(device)
        return row is None or row.state in _OUT_OF_SERVICE or topology.node(row.node) is None

    def _new_deadline(self) -> float:
        return self._context.clock.monotonic() + CALL_SECONDS


def _locate_bytes(placed: PlacedBlock, sealing: bytes) -> BlockRange:
    """Returns the stored bytes that an extent needs. Compressed or encrypted data needs all of its block or member."""
    offset, length = placed.member.start if placed.member else 0, placed.content.length
    if placed.length and not placed.content.packing and not sealing:
        offset, length = offset + placed.start, placed.length
    owner = Owner(bucket=placed.owned.bucket, key=placed.owned.key)
    return BlockRange(stored=placed.owned.stored, owner=owner, offset=offset, length=length)


def _build_step(judged: Sequence[tuple[_Section, Readability]], start: ScanPosition, last: VersionImage) -> ScanStep:
    damaged, versions, size, position = list[DamagedVersion](), 0, 0, start
    for section, state in judged:
        image, content = section.image, section.content
        is_continued = (image.key, image.version) == (position.key, position.version)
        worst = max(state, position.worst) if is_continued else state
        position = ScanPosition(key=image.key, version=image.version, offset=section.end, worst=worst)
        if not section.end:
            versions, size = versions + 1, size + content.size
            if worst:
                name = format_version_id(image.version, content.headers, content.modified)
                damaged.append(DamagedVersion(key=image.key, version=name, size=content.size, state=worst))
    if not position.offset or not judged or judged[-1][0].image is not last:
        position = ScanPosition(key=last.key, version=last.version)
    return ScanStep(position=position, damaged=damaged, versions=versions, size=size)
