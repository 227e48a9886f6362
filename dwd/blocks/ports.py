"""The block store interface that `dwd.objects` uses."""

from collections.abc import Sequence
from typing import Protocol

from dwd.base.blocks import Owner, StoredBlock
from dwd.base.policy import Policy
from dwd.blocks.devices.fragments import Purpose
from dwd.runtime.files import Buffer


class BlockStore(Protocol):
    """Stores blocks of up to PACKED_BLOCK_BYTES_MAX bytes across the region's devices."""

    async def write(
        self, data: Buffer, *, policy: Policy, owner: Owner, deadline: float, purpose: Purpose = Purpose.CLIENT
    ) -> StoredBlock:
        """Writes a block and returns its metadata row once every fragment is fsynced.

        `deadline` is in monotonic seconds. The write may have to fall back to another redundancy profile than
        `policy` asks for. The row's `wanted` field then names the desired profile. Raises Busy if the block cannot be
        placed so that it survives one more failure. Also raises Unavailable, NoSpace or DeadlineExceeded.
        """
        ...

    async def read(
        self, block: StoredBlock, *, owner: Owner, offset: int, length: int, deadline: float
    ) -> list[memoryview]:
        """Returns the verified byte range in pieces. Raises Unavailable, Corrupt or DeadlineExceeded."""
        ...

    def validate(self, policy: Policy) -> None:
        """Checks that the cluster can satisfy the storage policy.

        Raises InvalidArgument (blocks.unknown_profile, blocks.too_few_devices) if it cannot. Raises Unavailable if
        there is no layout yet, which is the map that assigns blocks to devices.
        """
        ...

    def wanted(self, policy: Policy, blocks: Sequence[StoredBlock]) -> tuple[StoredBlock, ...]:
        """Returns the metadata rows of blocks written under another policy, marked for conversion to `policy`.

        Only each row's `wanted` field changes. It names the redundancy scheme that the block should be converted to.
        """
        ...

    def count_nodes(self, block: StoredBlock) -> int:
        """Returns how many nodes store fragments of the block. Raises Unavailable if this node lacks its layout."""
        ...

    def discard(self, blocks: Sequence[StoredBlock]) -> None:
        """Schedules the deletion of uncommitted blocks, without waiting.

        The deletion is best effort. The periodic sweep for orphaned fragments removes any fragments that remain.
        """
        ...
