"""Decodes a random sample of blocks as if some devices were lost, to show that their fragments can be rebuilt.

Invariants:
* Nothing is read from those devices.
* Nothing is written, and no fragment is reported for repair.
"""

from collections.abc import Iterator, Sequence, Set
from dataclasses import dataclass, field, replace
from statistics import median_low

from dwd.base.blocks import Owner, StoredBlock
from dwd.base.clock import Rng
from dwd.base.errors import DwError
from dwd.base.ids import DeviceId, GroupId
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import MIB
from dwd.blocks.batch_reads import ReadResult, read_blocks
from dwd.blocks.devices.fragments import Purpose
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.healing.core.repair_time import Hardware
from dwd.blocks.healing.random_blocks import draw_blocks
from dwd.blocks.healing.sample import PLACEMENTS
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.reader import FetchedPieces
from dwd.blocks.reports import Reports
from dwd.blocks.store import ErasureBlockStore
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.core.shard.rows import OwnedBlock

SAMPLE_BLOCKS_MAX, SAMPLE_BYTES_MAX = 512, 512 * MIB
BATCH_BLOCKS_MAX, BATCH_BYTES_MAX = 64, 16 * MIB
BATCH_SECONDS = 120.0
PAGES, PAGE_ROWS = 128, 64
"""The sample is drawn from about this many pages of rows, which are spread over the shards and the partitions."""
DRAWS_MAX = 8
"""How often the pages are drawn if none of their blocks is on the devices, as can happen in a large cluster."""

_Sampled = tuple[GroupId, OwnedBlock]


@dataclass(slots=True, kw_only=True)
class TrialResult:
    blocks: int = 0
    bytes: int = 0
    seconds: float = 0.0
    failures: list[tuple[OwnedBlock, DwError]] = field(default_factory=list)
    slowdowns: list[float] = field(default_factory=list)
    """The time of each batch over its time on ordinary hardware."""

    @property
    def slowdown(self) -> float:
        """The typical slowdown. A batch that met a pause of repair does not affect it."""
        return median_low(self.slowdowns) if self.slowdowns else 1.0


class TrialRebuild:
    def __init__(self, store: ErasureBlockStore, catalogue: BlockCatalogue, rng: Rng, lost: Set[DeviceId]) -> None:
        self._catalogue, self._rng, self._lost = catalogue, rng, lost
        self._reader = store.create_repair_reader(Purpose.REPAIR)
        self._reader.reports = Reports()
        self._clock = self._reader.clock

    async def run(self, shards: Sequence[GroupId], hardware: Hardware) -> TrialResult:
        """Decodes a sample of the blocks that have a fragment on the lost devices. Raises what the catalogue raises."""
        result = TrialResult()
        for batch in _split_into_batches(await self._draw_sample(shards)):
            began = self._clock.monotonic()
            outcomes = await self._decode([owned for _, owned in batch])
            seconds = self._clock.monotonic() - began
            result.seconds += seconds
            if reads := self._list_reads(batch, outcomes):
                result.slowdowns.append(seconds / hardware.estimate_scattered_read_seconds(reads))
            for (group, owned), outcome in zip(batch, outcomes, strict=True):
                result.blocks, result.bytes = result.blocks + 1, result.bytes + owned.stored.length
                if isinstance(outcome, DwError) and (error := await self._retry(group, owned)) is not None:
                    result.failures.append((owned, error))
        return result

    async def _draw_sample(self, shards: Sequence[GroupId]) -> list[_Sampled]:
        candidates: list[_Sampled] = []
        width = -(-PLACEMENTS // max(1, PAGES // len(shards)))
        for _ in range(DRAWS_MAX):
            for group in shards:
                for first in range(0, PLACEMENTS, width):
                    part = range(first, min(first + width, PLACEMENTS))
                    rows = await draw_blocks(self._catalogue, group, part, PAGE_ROWS, rng=self._rng, clock=self._clock)
                    candidates += [(group, owned) for owned in rows if self._list_lost_indexes(owned.stored)]
            if candidates:
                break
        sample, size = list[_Sampled](), 0
        while candidates and len(sample) < SAMPLE_BLOCKS_MAX and size < SAMPLE_BYTES_MAX:
            sample.append(candidates.pop(self._rng.below(len(candidates))))
            size += sample[-1][1].stored.length
        return sample

    def _list_lost_indexes(self, row: StoredBlock) -> list[int]:
        if is_remote_tier(row.profile):
            return []
        return [index for index, device in locate_fragments(self._reader.topology, row).items() if device in self._lost]

    async def _decode(self, blocks: Sequence[OwnedBlock]) -> list[ReadResult]:
        wanted = [
            (
                replace(
                    owned.stored, missing=tuple(sorted({*owned.stored.missing, *self._list_lost_indexes(owned.stored)}))
                ),
                Owner(bucket=owned.bucket, key=owned.key),
            )
            for owned in blocks
        ]
        return await read_blocks(self._reader, wanted, deadline=self._clock.monotonic() + BATCH_SECONDS)

    async def _retry(self, group: GroupId, owned: OwnedBlock) -> DwError | None:
        """Decodes a block again from its present row, because it may have been moved or deleted meanwhile."""
        page = await self._catalogue.find(group, (owned.stored.block,), deadline=self._clock.monotonic() + CALL_SECONDS)
        return next((outcome for outcome in await self._decode(page.blocks) if isinstance(outcome, DwError)), None)

    def _list_reads(self, batch: Sequence[_Sampled], outcomes: Sequence[ReadResult]) -> list[tuple[DeviceId, int]]:
        """Returns the device and the size of each fragment that was read."""
        reads = []
        for (_, owned), outcome in zip(batch, outcomes, strict=True):
            if isinstance(outcome, FetchedPieces):
                row = owned.stored
                places, size = (
                    locate_fragments(self._reader.topology, row),
                    parse_scheme(row.profile).fragment_length(row.length),
                )
                reads += [(places[index], size) for index in outcome.sources]
        return reads


def _split_into_batches(sample: Sequence[_Sampled]) -> Iterator[list[_Sampled]]:
    batch, size = list[_Sampled](), 0
    for sampled in sample:
        batch.append(sampled)
        size += sampled[1].stored.length
        if len(batch) == BATCH_BLOCKS_MAX or size >= BATCH_BYTES_MAX:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch
