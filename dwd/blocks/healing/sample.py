"""Once a pass, a sample of blocks is put to the proof from end to end: all fragments fetched, the block decoded from
parity, its checksum compared, and every fragment compared with what the block's bytes encode to.

Scrubbing proves that each device holds what it was given; this proves that together they are the block.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass, field

import structlog

from dwd.base.blocks import Owner
from dwd.base.checksum import crc32c
from dwd.base.clock import Clock, Rng
from dwd.base.errors import Corrupt, DwError, NotFound
from dwd.base.ids import BlockId, GroupId
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import DAY_SECONDS
from dwd.blocks.codec import encode, rebuild
from dwd.blocks.devices.fragments import Fragments, Purpose
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.placement.core.profiles import Kind, Profile, parse_scheme
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.placement.topology import Topology
from dwd.blocks.reader import locations, mismatch
from dwd.blocks.reports import Reports
from dwd.blocks.store import memory_of
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.core.shard.queries import FROM_THE_START
from dwd.meta.core.shard.rows import OwnedBlock
from dwd.runtime.budget import ByteBudget
from dwd.runtime.files import Buffer
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.worker import Progress

SAMPLES_A_PASS = 1_000
"""Of each shard, spread over the period."""
PLACEMENTS = 1 << 16
BLOCK_SECONDS = 60.0
SAMPLE_FACTOR = 2
"""Memory a proof takes, in blocks with their fragments: those fetched, and those encoded to compare."""

_PROVED = metrics.counter(
    "dwd.blocks.sampled",
    "Sampled blocks decoded end to end, by outcome",
    "{block}",
    labels=("outcome",),
    needed_by=Audience.AUDITORS,
)
_log = structlog.get_logger("dwd.blocks")


@dataclass(slots=True)
class _Looked:
    sound: dict[int, Buffer] = field(default_factory=dict)
    bad: list[int] = field(default_factory=list)


class SampleWorker:
    """Worker "blocks.sample", on the leader of each shard. `period_days` follows the cluster's setting."""

    name = "blocks.sample"
    idle_seconds = 5.0

    def __init__(
        self,
        *,
        catalogue: BlockCatalogue,
        topology: Topology,
        fragments: Fragments,
        reports: Reports,
        period_days: Callable[[], float],
        clock: Clock,
        rng: Rng,
        memory: ByteBudget,
    ) -> None:
        """`memory` is what background work of the node may hold."""
        self._catalogue, self._topology, self._fragments = catalogue, topology, fragments
        self._reports, self._period_days, self._clock, self._rng = reports, period_days, clock, rng
        self._memory = memory
        self._next_at: dict[GroupId, float] = {}

    @property
    def quiet_seconds(self) -> float:
        return min(self._next_at.values(), default=math.inf) - self._clock.monotonic()

    async def work(self) -> Progress:
        now = self._clock.monotonic()
        every = self._period_days() * DAY_SECONDS / SAMPLES_A_PASS
        groups = self._catalogue.groups()
        self._next_at = {group: self._next_at.get(group, now + self._rng.uniform(0, every)) for group in groups}
        for group, at in self._next_at.items():
            if at <= now:
                self._next_at[group] = now + every
                owned = await self._draw(group)
                if owned is not None:
                    await self._prove(owned)
        return Progress.IDLE

    async def _draw(self, group: GroupId) -> OwnedBlock | None:
        """A block of a placement drawn by lot, or the nearest after it, if it is on devices."""
        for first in (self._rng.below(PLACEMENTS), 0):
            page = await self._catalogue.block_page(
                group,
                first=first,
                last=PLACEMENTS - 1,
                after=BlockId(FROM_THE_START),
                limit=1,
                deadline=self._clock.monotonic() + CALL_SECONDS,
            )
            if page.blocks:
                return None if is_remote_tier(page.blocks[0].stored.profile) else page.blocks[0]
        return None

    async def _prove(self, owned: OwnedBlock) -> None:
        size = SAMPLE_FACTOR * memory_of(parse_scheme(owned.stored.profile), owned.stored.length)
        async with self._memory.holding(size, deadline=self._memory.soon(BLOCK_SECONDS), line=SampleWorker):
            _ = await self.prove(owned)

    async def prove(self, owned: OwnedBlock) -> bool:
        """Whether everything the row says is so; what is not is reported. Raises Unavailable (an unknown layout)."""
        row, scheme = owned.stored, parse_scheme(owned.stored.profile)
        looked = _Looked()
        for index, device in locations(self._topology, row).items():
            try:
                fetched = await self._fragments.get(
                    device,
                    FragmentKey(row.block, index),
                    offset=0,
                    length=scheme.fragment_length(row.length),
                    deadline=self._clock.monotonic() + BLOCK_SECONDS,
                    purpose=Purpose.REPAIR,
                )
            except (NotFound, Corrupt):
                looked.bad.append(index)
                continue
            except DwError:
                continue  # it is away: repair's affair, if it stays so
            if mismatch(fetched.head, row):
                looked.bad.append(index)
            else:
                looked.sound[index] = fetched.content
        if len(looked.sound) >= scheme.data:
            odd = odd_fragments(scheme, looked.sound, row.length, row.crc32c)
            if odd is None:
                _PROVED.add(1, outcome="undecided")
                _log.error(
                    "sampled block cannot be decoded from any combination of its fragments", block=row.block.hex()
                )
                return False
            looked.bad.extend(odd)
        if looked.bad:  # whoever deleted or moved the block meanwhile changed its row: the report then comes to nothing
            for index in looked.bad:
                self._reports.add(row, Owner(bucket=owned.bucket, key=owned.key), index, "sample")
            _log.warning("sampled block failed verification", block=row.block.hex(), fragments=looked.bad)
        _PROVED.add(1, outcome="bad" if looked.bad else "sound")
        return not looked.bad


def odd_fragments(scheme: Profile, sound: dict[int, Buffer], length: int, crc: int) -> list[int] | None:
    """Which of the fragments, each sound by itself, do not belong to the block of that checksum. None: it cannot be
    told, and none of them may be blamed, for a fragment that is blamed is given up.
    """
    if scheme.kind is Kind.COPIES:
        odd = [index for index, content in sound.items() if crc32c(content) != crc]
        return odd if len(odd) < len(sound) else None
    order = sorted(sound, reverse=True)  # parity first: that is what nobody reads
    for without in (None, *order):
        used = [index for index in order if index != without][: scheme.data]
        if len(used) < scheme.data:
            continue
        parts = rebuild(scheme, {index: sound[index] for index in used}, range(scheme.data))
        block = b"".join(bytes(part) for part in parts)[:length]
        if crc32c(block) == crc:
            wanted = encode(scheme, block)
            return [index for index, content in sound.items() if bytes(content) != bytes(wanted[index])]
    return None
