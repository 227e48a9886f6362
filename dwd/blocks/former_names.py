"""Keeps classes and functions that dwd no longer uses, so that code written for earlier releases can import them.

See `dwd.base.former_paths`.
"""

from __future__ import annotations

from collections.abc import Sequence

from dwd.base.balance import Balancer
from dwd.base.clock import Clock
from dwd.base.ids import BlockId, DeviceId
from dwd.blocks.devices.fragments import CopyKey, Fetched, Fragments, HeldFragment, Purpose, PutFragment
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.latency import UnhedgedLatencies
from dwd.blocks.placement.topology import Topology
from dwd.blocks.reader import BlockReader
from dwd.blocks.reports import Reports
from dwd.runtime.tasks import Tasks

NOTED_MAX = 100_000


class PacedFragments:
    """Wraps `Fragments` so that every read has the `purpose` given to the constructor, whatever the caller passes."""

    def __init__(self, fragments: Fragments, purpose: Purpose) -> None:
        self._fragments, self._purpose = fragments, purpose

    async def put(self, fragment: PutFragment, *, deadline: float) -> None:
        await self._fragments.put(fragment, deadline=deadline)

    async def get(
        self,
        device: DeviceId,
        key: FragmentKey,
        *,
        offset: int,
        length: int,
        deadline: float,
        purpose: Purpose = Purpose.CLIENT,  # noqa: ARG002 - whoever reads through this has one purpose
    ) -> Fetched:
        return await self._fragments.get(
            device, key, offset=offset, length=length, deadline=deadline, purpose=self._purpose
        )

    async def delete(self, device: DeviceId, keys: Sequence[FragmentKey], *, deadline: float) -> None:
        await self._fragments.delete(device, keys, deadline=deadline)

    async def delete_copies(self, device: DeviceId, copies: Sequence[CopyKey], *, deadline: float) -> None:
        await self._fragments.delete_copies(device, copies, deadline=deadline)

    async def delete_leftovers(self, device: DeviceId, keys: Sequence[FragmentKey], *, deadline: float) -> None:
        await self._fragments.delete_leftovers(device, keys, deadline=deadline)

    async def held(
        self, device: DeviceId, blocks: Sequence[BlockId], *, verify: bool, deadline: float
    ) -> tuple[HeldFragment, ...]:
        """Lists the device's fragments of the given blocks."""
        return await self._fragments.held(device, blocks, verify=verify, deadline=deadline)


def repair_reader(
    *,
    topology: Topology,
    fragments: Fragments,
    reports: Reports,
    tasks: Tasks,
    clock: Clock,
    balancer: Balancer,
    purpose: Purpose,
) -> BlockReader:
    """Returns a block reader for repair. It waits for rate-limited devices instead of sending hedged reads."""
    return BlockReader(
        topology=topology,
        fragments=fragments,
        purpose=purpose,
        latencies=UnhedgedLatencies(clock),
        reports=reports,
        tasks=tasks,
        clock=clock,
        balancer=balancer,
    )
