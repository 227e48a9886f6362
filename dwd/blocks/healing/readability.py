"""Decides whether byte ranges of blocks can be read, from what the devices and remote tiers hold now.

A range can be read if enough fragments are left to decode its block, or if the data fragments that contain the range
are left. So a small object can outlive the rest of its bundle.
"""

from collections import Counter
from collections.abc import Callable, Sequence, Set
from enum import IntEnum

from dwd.base.blocks import Owner, StoredBlock
from dwd.base.clock import Clock
from dwd.base.errors import Corrupt, Unavailable
from dwd.base.frozen import fast_dataclass
from dwd.base.ids import DeviceId, NodeId
from dwd.blocks.codec import map_range_to_fragments
from dwd.blocks.healing.recount import BlockState, FragmentState, Recount
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.placement.topology import DeviceHealth, Topology
from dwd.blocks.ports import BlockStore
from dwd.runtime.concurrency import map_concurrent

READS_AT_ONCE = 4
JUDGE_SECONDS = 120.0
TIER_FAILURES_MAX = 8
"""After this many unavailable objects in a row, a tier is no longer asked. A server may fail single damaged objects."""


class Readability(IntEnum):
    """From best to worst."""

    READABLE = 0
    UNREPAIRABLE = 1
    """It can be read, but too much of its block is lost for repair to restore the redundancy."""
    UNAVAILABLE = 2
    """It cannot be read until a node or a remote tier responds again."""
    LOST = 3
    """It cannot be read, even if every node responds."""


@fast_dataclass
class BlockRange:
    """The stored bytes [offset, offset + length) of a block."""

    stored: StoredBlock
    owner: Owner
    offset: int
    length: int


class RangeJudge:
    """Judges ranges for one scan.

    With `reads_data`, every page is read and checked. Otherwise devices answer from their indexes, and a tier sends the
    last byte of each range. The devices in `supposed_lost` count as destroyed. `has_failed` says whether a device
    itself is out of service, and not just its node.
    """

    def __init__(
        self,
        *,
        recount: Recount,
        topology: Topology,
        store: BlockStore,
        clock: Clock,
        has_failed: Callable[[DeviceId], bool],
        supposed_lost: Set[DeviceId],
        reads_data: bool,
    ) -> None:
        self._recount, self._topology, self._store, self._clock = recount, topology, store, clock
        self._has_failed, self._supposed_lost, self._reads_data = has_failed, supposed_lost, reads_data
        self._tier_failures = Counter[str]()
        self._responding: set[NodeId] = set()

    async def judge(self, ranges: Sequence[BlockRange]) -> list[Readability]:
        """Returns the state of each range. Raises Unavailable, Busy or DeadlineExceeded if it cannot tell."""
        deadline = self._clock.monotonic() + JUDGE_SECONDS
        rows = list(dict.fromkeys(each.stored for each in ranges if not is_remote_tier(each.stored.profile)))
        fetched = await self._recount.fetch_block_states(rows, verify=self._reads_data, deadline=deadline)
        states = dict(zip(rows, fetched, strict=True))
        self._note_responding_nodes(fetched)
        verdicts = {each: self._judge_fragments(states[each.stored], each) for each in ranges if each.stored in states}

        async def settle(each: BlockRange) -> None:
            if each.stored in states:
                verdicts[each] = await self._try_reading(states[each.stored], each, verdicts[each], deadline)
            else:
                verdicts[each] = await self._ask_tier(each, deadline)

        failing = (each for each, verdict in verdicts.items() if verdict > Readability.UNREPAIRABLE)
        unsure = [each for each in failing if self._is_unsure(states[each.stored])]
        await map_concurrent([*unsure, *(set(ranges) - verdicts.keys())], settle, at_once=READS_AT_ONCE)
        return [verdicts[each] for each in ranges]

    def _note_responding_nodes(self, states: Sequence[BlockState]) -> None:
        views = self._topology.devices()
        answered = {device for state in states for device, kind in state.fragments if kind is not FragmentState.AWAY}
        self._responding = {self._topology.local_node, *(views[each].node for each in views.keys() & answered if each)}

    def _may_return(self, device: DeviceId) -> bool:
        """Returns whether a silent device is silent only because its node is."""
        return not self._has_failed(device) and self._topology.devices()[device].node not in self._responding

    def _judge_fragments(self, state: BlockState, wanted: BlockRange) -> Readability:
        profile, (sound, away) = parse_scheme(state.stored.profile), self._sort_fragments(state)
        if len(sound) >= profile.data:
            return Readability.READABLE
        pieces = map_range_to_fragments(profile, state.stored.length, wanted.offset, wanted.length)
        needed, may_be_decoded = {piece.index for piece in pieces}, len(sound | away) >= profile.data
        if needed <= sound:
            return Readability.READABLE if may_be_decoded else Readability.UNREPAIRABLE
        return Readability.UNAVAILABLE if may_be_decoded or needed <= sound | away else Readability.LOST

    def _sort_fragments(self, state: BlockState) -> tuple[set[int], set[int]]:
        """Returns the indexes of the intact fragments, and of those that may come back with their node."""
        sound, away = set[int](), set[int]()
        for index, (device, kind) in enumerate(state.fragments):
            if device is None or device in self._supposed_lost:
                continue
            if kind is FragmentState.SOUND:
                sound.add(index)
            elif kind is FragmentState.AWAY and self._may_return(device):
                away.add(index)
        return sound, away

    def _is_unsure(self, state: BlockState) -> bool:
        """Returns whether only a read can tell: a bad page may lie outside a range, and a silent device may be busy."""
        views = self._topology.devices()
        return all(device not in self._supposed_lost for device, _ in state.fragments) and any(
            kind is FragmentState.BAD
            or (kind is FragmentState.AWAY and device and device in views and views[device].health is DeviceHealth.UP)
            for device, kind in state.fragments
        )

    async def _try_reading(
        self, state: BlockState, wanted: BlockRange, expected: Readability, deadline: float
    ) -> Readability:
        outcome = await self._read(wanted, wanted.offset, deadline)
        if outcome is not Readability.READABLE:
            return max(outcome, expected)
        sound, away = self._sort_fragments(state)
        is_whole = wanted.length == state.stored.length
        may_be_decoded = is_whole or len(sound | away) >= parse_scheme(state.stored.profile).data
        return Readability.READABLE if may_be_decoded else Readability.UNREPAIRABLE

    async def _ask_tier(self, wanted: BlockRange, deadline: float) -> Readability:
        if self._tier_failures[tier := wanted.stored.profile] >= TIER_FAILURES_MAX:
            return Readability.UNAVAILABLE
        start = wanted.offset if self._reads_data else wanted.offset + wanted.length - 1
        outcome = await self._read(wanted, start, deadline)
        if outcome is Readability.UNAVAILABLE:  # servers fail single requests now and then
            outcome = await self._read(wanted, start, deadline)
        self._tier_failures[tier] = self._tier_failures[tier] + 1 if outcome is Readability.UNAVAILABLE else 0
        return outcome

    async def _read(self, wanted: BlockRange, start: int, deadline: float) -> Readability:
        length = wanted.offset + wanted.length - start
        try:
            await self._store.read(wanted.stored, owner=wanted.owner, offset=start, length=length, deadline=deadline)
        except Corrupt:
            return Readability.LOST
        except Unavailable:
            return Readability.UNAVAILABLE
        return Readability.READABLE
