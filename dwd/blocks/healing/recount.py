"""Asks devices which fragments they actually hold, instead of trusting the metadata or damage reports."""

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from enum import Enum

from dwd.base.blocks import StoredBlock
from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, DeviceId
from dwd.blocks.devices.batches import list_absent
from dwd.blocks.devices.fragments import BLOCKS_ASKED_MAX, Fragments, HeldFragment
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.topology import DeviceHealth, Topology
from dwd.runtime.concurrency import fan_out

ASKS_AT_ONCE = 16
ASK_SECONDS = 10.0


class FragmentState(Enum):
    SOUND = "sound"
    BAD = "bad"
    """The fragment exists, but a page fails its checksum."""
    MISSING = "missing"
    AWAY = "away"
    """The state is unknown because the device does not respond."""


@frozen
class BlockState:
    """The actual state of a block's fragments, as their devices report it.

    `fragments[i]` holds the device and state of fragment i. The device is None if the block's metadata marks the
    fragment as missing.
    """

    stored: StoredBlock
    fragments: tuple[tuple[DeviceId | None, FragmentState], ...]
    given_up: int = 0
    """How many fragments that are AWAY are on retired or lost devices."""

    @property
    def is_fully_redundant(self) -> bool:
        """Whether every fragment is intact and on its assigned device, with none on a substitute."""
        return not self.stored.needs_repair and all(s is FragmentState.SOUND for _, s in self.fragments)

    @property
    def spare_fragments(self) -> int:
        """How many more fragments may be lost. It is negative if the block is unreadable."""
        sound = sum(state is FragmentState.SOUND for _, state in self.fragments)
        return sound - parse_scheme(self.stored.profile).data


class Recount:
    def __init__(self, *, topology: Topology, fragments: Fragments, clock: Clock) -> None:
        self._topology, self._fragments, self._clock = topology, fragments, clock

    async def fetch_block_states(
        self, rows: Sequence[StoredBlock], *, verify: bool, deadline: float
    ) -> list[BlockState]:
        """Returns the state of each block, in order.

        Raises Unavailable if this node lacks the placement table (layout) that a block uses.
        """
        row_places = [locate_fragments(self._topology, row) for row in rows]
        expected: dict[DeviceId, list[BlockId]] = {}
        for row, places in zip(rows, row_places, strict=True):
            for device in set(places.values()):
                expected.setdefault(device, []).append(row.block)
        held = await self.ask(expected, verify=verify, deadline=deadline)
        lost = {device for device, view in self._topology.devices().items() if view.health is DeviceHealth.LOST}
        return [_build_block_state(row, places, held, lost) for row, places in zip(rows, row_places, strict=True)]

    async def ask(
        self, asked: Mapping[DeviceId, Sequence[BlockId]], *, verify: bool, deadline: float
    ) -> dict[DeviceId, dict[tuple[BlockId, int], HeldFragment] | None]:
        """Returns the fragments that each device holds of the given blocks, or None for an unresponsive device."""

        async def query_device(device: DeviceId) -> dict[tuple[BlockId, int], HeldFragment]:
            held: dict[tuple[BlockId, int], HeldFragment] = {}
            for start in range(0, len(asked[device]), BLOCKS_ASKED_MAX):
                batch = asked[device][start : start + BLOCKS_ASKED_MAX]
                until = min(deadline, self._clock.monotonic() + ASK_SECONDS) if not verify else deadline
                for fragment in await self._fragments.held(device, batch, verify=verify, deadline=until):
                    held[fragment.key.block, fragment.key.index] = fragment
            return held

        return await self._ask_devices(asked, query_device)

    async def list_absent(
        self, asked: Mapping[DeviceId, bytes], *, deadline: float
    ) -> dict[DeviceId, Sequence[FragmentKey] | None]:
        """Returns those of the encoded keys that each device lacks, or None for an unresponsive device."""
        return await self._ask_devices(
            asked, lambda device: list_absent(self._fragments, device, asked[device], deadline=deadline)
        )

    async def _ask_devices[T](
        self, asked: Collection[DeviceId], query: Callable[[DeviceId], Awaitable[T]]
    ) -> dict[DeviceId, T | None]:
        views = self._topology.devices()
        up = [device for device in asked if device in views and views[device].health is DeviceHealth.UP]
        answers = await fan_out(up, query, at_once=ASKS_AT_ONCE)
        return {device: answers.get(device) for device in asked}


def _build_block_state(
    row: StoredBlock,
    places: Mapping[int, DeviceId],
    held: Mapping[DeviceId, Mapping[tuple[BlockId, int], HeldFragment] | None],
    lost: Collection[DeviceId],
) -> BlockState:
    fragments: list[tuple[DeviceId | None, FragmentState]] = []
    for index in range(parse_scheme(row.profile).fragments):
        device = places.get(index)
        if device is None:
            fragments.append((None, FragmentState.MISSING))
            continue
        answer = held.get(device)
        if answer is None:
            fragments.append((device, FragmentState.AWAY))
            continue
        fragment = answer.get((row.block, index))
        state = FragmentState.MISSING if fragment is None else FragmentState.SOUND
        fragments.append((device, FragmentState.BAD if fragment is not None and fragment.sound is False else state))
    given_up = sum(device in lost and state is FragmentState.AWAY for device, state in fragments)
    return BlockState(stored=row, fragments=tuple(fragments), given_up=given_up)
