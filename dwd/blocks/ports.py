"""The block store interface that `dwd.objects` uses."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from dwd.base.blocks import Owner, StoredBlock
from dwd.base.policy import Policy
from dwd.runtime.files import Buffer


class BlockStore(Protocol):
    """Stores blocks of up to PACKED_BLOCK_BYTES_MAX bytes across the region's devices."""

    async def write(self, data: Buffer, *, policy: Policy, owner: Owner, deadline: float) -> StoredBlock:
        """Writes a block and returns its metadata row once every fragment is fsynced.

        `deadline` is in monotonic seconds. If the write had to use a fallback profile, the row's `wanted` field names
        the desired profile. Raises Busy if the block cannot be placed so that it survives one more loss. Also raises
        Unavailable, NoSpace or DeadlineExceeded.
        """
        ...

    async def read(
        self, block: StoredBlock, *, owner: Owner, offset: int, length: int, deadline: float
    ) -> list[memoryview]:
        """Returns the verified byte range in pieces. Raises Unavailable, Corrupt or DeadlineExceeded."""
        ...

    def validate(self, policy: Policy) -> None:
        """Checks that the cluster can satisfy the policy.

        Raises InvalidArgument (blocks.unknown_profile, blocks.too_few_devices), or Unavailable without a layout.
        """
        ...

    def wanted(self, policy: Policy, blocks: Sequence[StoredBlock]) -> tuple[StoredBlock, ...]:
        """Returns the blocks' rows, marked for conversion to `policy`. The blocks were written under another policy.

        Only each row's `wanted` field changes. It names the scheme that the block should be converted to.
        """
        ...

    def discard(self, blocks: Sequence[StoredBlock]) -> None:
        """Schedules the deletion of uncommitted blocks, without waiting.

        The deletion is best effort. The periodic sweep for orphaned fragments removes any fragments that remain.
        """
        ...
