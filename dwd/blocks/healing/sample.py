"""Verifies a random sample of blocks end to end during each scrub period.

For each block, the worker fetches all fragments, decodes the block from parity, and verifies the block's checksum. It
then compares each fragment with a fresh encoding. A scrub shows only that each fragment is intact. This check shows
that the fragments together form the block.
"""

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

import structlog

from dwd.base.blocks import Owner
from dwd.base.checksum import crc32c
from dwd.base.clock import Clock, Rng
from dwd.base.daily_window import ALWAYS
from dwd.base.errors import Corrupt, DwError, NotFound
from dwd.base.ids import DeviceId, GroupId
from dwd.base.units import DAY_SECONDS, HOUR_SECONDS
from dwd.blocks.codec import encode, rebuild
from dwd.blocks.devices.core.scrub_schedule import Schedule, ScrubState
from dwd.blocks.devices.fragments import Fragments, Purpose
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.expected_fragments import contradicts_row, locate_fragments
from dwd.blocks.healing.random_blocks import draw_blocks
from dwd.blocks.placement.core.profiles import Kind, Profile, parse_scheme
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.placement.topology import Topology
from dwd.blocks.reports import Reports
from dwd.blocks.store import estimate_block_memory
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.core.shard.rows import OwnedBlock
from dwd.runtime.budget import ByteBudget
from dwd.runtime.files import Buffer
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.worker import Progress

SAMPLES_A_PASS = 1_000
"""The number of blocks sampled per metadata shard in one scrub period."""
BURST_SECONDS = 2 * HOUR_SECONDS
"""The time over which those samples are spread if the disks are to rest for the remainder of the period."""
PLACEMENTS = 1 << 16
BLOCK_SECONDS = 60.0
SAMPLE_FACTOR = 2
"""The memory needed to verify a block, as a multiple of what `estimate_block_memory` returns.

Verification holds two sets of fragments: the fetched ones and the re-encoded ones.
"""

_SAMPLED = metrics.counter(
    "dwd.blocks.sampled",
    "Blocks sampled for end-to-end verification, by outcome",
    "{block}",
    labels=("outcome",),
    needed_by=Audience.AUDITORS,
)
_log = structlog.get_logger("dwd.blocks")


@dataclass(slots=True)
class _Sample:
    sound: dict[int, Buffer] = field(default_factory=dict)
    bad: list[int] = field(default_factory=list)


def plan_samples(now_ms: int, period_days: float, schedules: Sequence[Schedule]) -> tuple[float, float]:
    """Returns the seconds until samples may be taken, which is 0 if that is now, and the seconds between two samples.

    Samples keep to the scrub window. With rotating disks, all of a period's samples are taken at the start of one
    window, on the same day in every node, so that the disks can rest in between.
    """
    window = schedules[0].window if schedules else ALWAYS
    if period_days < 1 or not any(schedule.is_rotating for schedule in schedules):
        return window.seconds_until_open(now_ms), period_days * window.seconds / SAMPLES_A_PASS
    period_seconds, burst_seconds = int(period_days) * DAY_SECONDS, min(window.seconds, BURST_SECONDS)
    elapsed = (now_ms / 1000 - window.start_seconds) % period_seconds
    return 0.0 if elapsed < burst_seconds else period_seconds - elapsed, burst_seconds / SAMPLES_A_PASS


class SampleWorker:
    """Verifies random blocks of the shards that this node leads. `period_days` returns the current scrub period."""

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
        scrubs: Callable[[], Mapping[DeviceId, tuple[ScrubState, float]]] = dict,
    ) -> None:
        """Creates the worker. `memory` is the node's budget for background work, and `scrubs` describes its devices."""
        self._catalogue, self._topology, self._fragments = catalogue, topology, fragments
        self._reports, self._period_days, self._clock, self._rng = reports, period_days, clock, rng
        self._memory, self._scrubs = memory, scrubs
        self._next_at: dict[GroupId, float] = {}

    @property
    def quiet_seconds(self) -> float:
        """How long this worker may sleep while the cluster is idle: until the next sample is due."""
        return min(self._next_at.values(), default=math.inf) - self._clock.monotonic()

    async def work(self) -> Progress:
        """Verifies one random block in each shard whose next sample is due."""
        now = self._clock.monotonic()
        schedules = [state.schedule for state, _ in self._scrubs().values() if state.schedule is not None]
        wait_seconds, interval = plan_samples(self._clock.unix_ms(), self._period_days(), schedules)
        groups = self._catalogue.groups()
        self._next_at = {group: self._next_at.get(group, now + self._rng.uniform(0, interval)) for group in groups}
        for group, due_at in self._next_at.items():
            if due_at <= now and wait_seconds:
                self._next_at[group] = now + min(wait_seconds, HOUR_SECONDS)  # the settings may change meanwhile
            elif due_at <= now:
                self._next_at[group] = now + interval
                owned = await self._pick_random_block(group)
                if owned is not None:
                    await self._verify_within_budget(owned)
        return Progress.IDLE

    async def _pick_random_block(self, group: GroupId) -> OwnedBlock | None:
        """Returns a random block, or None if the shard has none or that block is in a remote tier."""
        drawn = await draw_blocks(self._catalogue, group, range(PLACEMENTS), 1, rng=self._rng, clock=self._clock)
        return next((owned for owned in drawn if not is_remote_tier(owned.stored.profile)), None)

    async def _verify_within_budget(self, owned: OwnedBlock) -> None:
        size = SAMPLE_FACTOR * estimate_block_memory(parse_scheme(owned.stored.profile), owned.stored.length)
        async with self._memory.hold(size, deadline=self._memory.deadline_after(BLOCK_SECONDS), line=SampleWorker):
            _ = await self.verify_block(owned)

    async def verify_block(self, owned: OwnedBlock) -> bool:
        """Verifies the block, reports bad fragments, and returns whether it passed.

        Raises Unavailable if this node lacks the placement table (layout) that the block uses.
        """
        row, scheme = owned.stored, parse_scheme(owned.stored.profile)
        sample = _Sample()
        for index, device in locate_fragments(self._topology, row).items():
            try:
                fetched = await self._fragments.get(
                    device,
                    FragmentKey(row.block, index),
                    offset=0,
                    length=scheme.fragment_length(row.length),
                    deadline=self._clock.monotonic() + BLOCK_SECONDS,
                    purpose=Purpose.REPAIR,
                )
            except NotFound, Corrupt:
                sample.bad.append(index)
                continue
            except DwError:
                continue  # repair handles a device that stays unavailable
            if contradicts_row(fetched.head, row):
                sample.bad.append(index)
            else:
                sample.sound[index] = fetched.content
        if len(sample.sound) >= scheme.data:
            mismatched = find_mismatched_fragments(scheme, sample.sound, row.length, row.crc32c)
            if mismatched is None:
                _SAMPLED.add(1, outcome="undecided")
                _log.error(
                    "sampled block cannot be decoded from any combination of its fragments", block=row.block.hex()
                )
                return False
            sample.bad.extend(mismatched)
        elif not sample.bad:  # too many devices are unavailable to decode the block
            _SAMPLED.add(1, outcome="unavailable")
            return False
        if sample.bad:  # the report has no effect if a concurrent delete or move changed the row
            for index in sample.bad:
                self._reports.add(row, Owner(bucket=owned.bucket, key=owned.key), index, "sample")
            _log.warning(
                "sampled block failed verification",
                block=row.block.hex(),
                fragments=sample.bad,
                hint="run `dwctl scrub start`",
            )
        _SAMPLED.add(1, outcome="bad" if sample.bad else "sound")
        return not sample.bad


def find_mismatched_fragments(scheme: Profile, sound: dict[int, Buffer], length: int, crc: int) -> list[int] | None:
    """Returns the indexes of the fragments in `sound` that do not match the block whose checksum is `crc`.

    All fragments in `sound` have passed their own checksums. Returns None if the wrong ones cannot be identified. The
    function never guesses, because a reported fragment is discarded.
    """
    if scheme.kind is Kind.COPIES:
        mismatched = [index for index, content in sound.items() if crc32c(content) != crc]
        return mismatched if len(mismatched) < len(sound) else None
    order = sorted(sound, reverse=True)  # parity first, because normal reads do not use it
    for excluded in (None, *order):
        used = [index for index in order if index != excluded][: scheme.data]
        if len(used) < scheme.data:
            continue
        parts = rebuild(scheme, {index: sound[index] for index in used}, range(scheme.data))
        block = b"".join(bytes(part) for part in parts)[:length]
        if crc32c(block) == crc:
            expected = encode(scheme, block)
            return [index for index, content in sound.items() if bytes(content) != bytes(expected[index])]
    return None
