"""The block store's interface to remote tiers: other S3 servers that store the blocks of some storage classes."""

from collections.abc import Sequence
from typing import Protocol

from dwd.base.blocks import Owner, StoredBlock
from dwd.base.ids import BlockId
from dwd.runtime.files import Buffer

AWAY = "blocks.depot_away"
"""The error code for a tier that cannot be reached."""
LOST = "blocks.depot_lost"
"""The error code for a tier that answers, but has lost or altered the block."""


class TierStore(Protocol):
    """Stores blocks in remote tiers. The blocks are encrypted, so the remote server learns only their lengths.

    A `deadline` applies only to the first bytes. A transfer that keeps making progress may end long after the deadline.
    """

    async def write(self, data: Buffer, stored: StoredBlock, *, owner: Owner, deadline: float) -> None:
        """Stores the block in the tier that `stored.profile` names.

        Returns after verifying that the server has these bytes. Raises Unavailable with the code AWAY.
        """
        ...

    async def read(self, stored: StoredBlock, *, owner: Owner, offset: int, length: int, deadline: float) -> memoryview:
        """Returns the verified bytes [offset, offset+length). Raises Unavailable AWAY or Corrupt LOST."""
        ...

    async def delete(self, blocks: Sequence[StoredBlock]) -> frozenset[BlockId]:
        """Deletes blocks, and returns those that are certainly gone. The caller must retry the others."""
        ...
