"""The interface for fragment operations on any device in the cluster, local or remote.

`LocalFragments` (dwd.blocks.devices.service) serves this node's devices, and `RemoteFragments` (dwd.blocks.rpc) calls
other nodes. `FragmentRouter` passes each operation to whichever of the two can reach the device.
"""

from collections.abc import Awaitable, Callable, Sequence
from enum import IntEnum
from typing import Protocol, runtime_checkable

from dwd.base.errors import DwError, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, DeviceId, LayoutEpoch, NodeId
from dwd.blocks.devices.volumes.fragment import FragmentHead, FragmentKey
from dwd.blocks.placement.topology import Topology
from dwd.runtime.concurrency import run_all
from dwd.runtime.files import Buffer

GARBAGE_AGE_SECONDS_MIN = 5.0
"""A lower bound on how long garbage collection waits before it deletes a block."""
BLOCKS_ASKED_MAX = 4_096
"""The maximum number of blocks in one call to `Fragments.held`, or of keys in one call to `Fragments.delete`."""
BATCH_FRAGMENTS_MAX = 256
"""The maximum number of fragments in one call to `Fragments.get_many`."""

WantedFragment = tuple[FragmentKey, int]
"""A whole fragment to read, and its length."""


class Purpose(IntEnum):
    """The priority of a fragment read or write. Clients come first (dwd.blocks.devices.pacing)."""

    CLIENT = 0
    REPAIR = 1
    URGENT = 2
    """Repair of a block that would become unreadable if one more fragment were lost."""


@frozen(kw_only=False)
class CopyKey:
    """Identifies one stored copy of a fragment.

    `copy` is the number that `Fragments.held` reports for the fragment. It changes whenever the fragment is rewritten.
    """

    key: FragmentKey
    copy: int


@frozen
class PutFragment:
    """A fragment to write, with its encoded header in `head`.

    Repair writes may use some of the free space that the device keeps in reserve. Client writes may not.
    """

    device: DeviceId
    key: FragmentKey
    layout_epoch: LayoutEpoch
    head: bytes
    content: Buffer
    purpose: Purpose = Purpose.CLIENT

    @property
    def is_repair(self) -> bool:
        return self.purpose is not Purpose.CLIENT


@frozen
class Fetched:
    """The result of a read. `content` is the verified range, clipped to the end of the fragment."""

    head: FragmentHead
    content: memoryview


@frozen
class HeldFragment:
    """A stored fragment.

    `sound` is whether the fragment passed verification, or None if it was not checked. `copy` identifies the stored
    copy, and changes whenever the fragment is rewritten.
    """

    key: FragmentKey
    length: int
    sound: bool | None = None
    copy: int = 0


class Fragments(Protocol):
    """Reads, writes and deletes fragments. Deadlines are monotonic seconds.

    Every method may raise Unavailable (unreachable device or node), StorageFailed, Busy or DeadlineExceeded. `put` and
    `get` return either a coroutine or a future, which saves the caller from creating a task. Both methods may raise
    before their result is awaited.
    """

    def put(self, fragment: PutFragment, *, deadline: float) -> Awaitable[None]:
        """Writes a fragment durably, replacing any earlier copy. Raises NoSpace or Conflict blocks.layout_fenced."""
        ...

    def get(
        self,
        device: DeviceId,
        key: FragmentKey,
        *,
        offset: int,
        length: int,
        deadline: float,
        purpose: Purpose = Purpose.CLIENT,
    ) -> Awaitable[Fetched]:
        """Reads and verifies a range of a fragment. Raises NotFound blocks.no_such_fragment or Corrupt."""
        ...

    async def delete(self, device: DeviceId, keys: Sequence[FragmentKey], *, deadline: float) -> None:
        """Deletes fragments durably, and ignores unknown keys."""
        ...

    async def delete_copies(self, device: DeviceId, copies: Sequence[CopyKey], *, deadline: float) -> None:
        """Deletes only these exact copies. Newer copies and writes in progress are kept."""
        ...

    async def delete_leftovers(self, device: DeviceId, keys: Sequence[FragmentKey], *, deadline: float) -> None:
        """Deletes fragments, except those that repair wrote since the device was opened."""
        ...

    async def held(
        self, device: DeviceId, blocks: Sequence[BlockId], *, verify: bool, deadline: float
    ) -> tuple[HeldFragment, ...]:
        """Returns the device's fragments of these blocks. With `verify`, every page is read and checked."""
        ...

    async def get_many(
        self, device: DeviceId, wanted: Sequence[WantedFragment], *, deadline: float, purpose: Purpose
    ) -> Sequence[Fetched | None]:
        """Reads and verifies whole fragments in disk order. Several fragments have at most BLOCK_BYTES together.

        The result is None for a fragment that is absent, damaged, just being moved, or of another length. `get` tells
        which. Call this and the next two methods through `dwd.blocks.devices.batches`, which keeps to their limits.
        """
        ...

    async def put_many(self, fragments: Sequence[PutFragment], *, deadline: float) -> list[DwError | None]:
        """Writes fragments that share a device and a purpose. Returns an error or None for each."""
        ...

    async def list_absent(self, device: DeviceId, keys: bytes, *, deadline: float) -> Sequence[FragmentKey]:
        """Returns those of the encoded keys (`encode_keys`) that the device's index lacks."""
        ...


@runtime_checkable
class CachedFragments(Protocol):
    def cached(self, device: DeviceId, key: FragmentKey, offset: int, length: int) -> Fetched | None:
        """Serves a client read from this node's page cache, or returns None. Raises Unavailable or StorageFailed."""
        ...


class FragmentRouter:
    """Routes fragment operations to a local device directly, or to another node over RPC."""

    def __init__(self, topology: Topology, local: Fragments, remote: NodeFragments) -> None:
        self._topology, self._local, self._remote = topology, local, remote
        self._cache = local if isinstance(local, CachedFragments) else None
        self.before_delete: Callable[[float], Awaitable[None]] | None = None
        """An optional hook that is awaited before a delete, and may delay or refuse it.

        Its argument is a lower bound on how many seconds the fragments have been unreferenced.
        """

    def put(self, fragment: PutFragment, *, deadline: float) -> Awaitable[None]:
        node = self._node(fragment.device)
        if node is None:
            return self._local.put(fragment, deadline=deadline)
        return self._remote.put(node, fragment, deadline=deadline)

    def get(
        self,
        device: DeviceId,
        key: FragmentKey,
        *,
        offset: int,
        length: int,
        deadline: float,
        purpose: Purpose = Purpose.CLIENT,
    ) -> Awaitable[Fetched]:
        node = self._node(device)
        if node is None:
            return self._local.get(device, key, offset=offset, length=length, deadline=deadline, purpose=purpose)
        return self._remote.get(node, device, key, offset=offset, length=length, deadline=deadline, purpose=purpose)

    def cached(self, device: DeviceId, key: FragmentKey, offset: int, length: int) -> Fetched | None:
        """Implements `CachedFragments`."""
        if self._cache is None or self._node(device) is not None:
            return None
        return self._cache.cached(device, key, offset, length)

    async def get_many(
        self, device: DeviceId, wanted: Sequence[WantedFragment], *, deadline: float, purpose: Purpose
    ) -> Sequence[Fetched | None]:
        node = self._node(device)
        if node is None:
            return await self._local.get_many(device, wanted, deadline=deadline, purpose=purpose)
        return await self._remote.get_many(node, device, wanted, deadline=deadline, purpose=purpose)

    async def put_many(self, fragments: Sequence[PutFragment], *, deadline: float) -> list[DwError | None]:
        """Other nodes get concurrent puts, which their stream joins into one append."""

        async def put_one(fragment: PutFragment) -> DwError | None:
            try:
                await self.put(fragment, deadline=deadline)
            except DwError as error:
                return error
            return None

        if self._node(fragments[0].device) is not None:
            return await run_all([put_one(fragment) for fragment in fragments])
        return await self._local.put_many(fragments, deadline=deadline)

    async def list_absent(self, device: DeviceId, keys: bytes, *, deadline: float) -> Sequence[FragmentKey]:
        node = self._node(device)
        if node is None:
            return await self._local.list_absent(device, keys, deadline=deadline)
        return await self._remote.list_absent(node, device, keys, deadline=deadline)

    async def delete(self, device: DeviceId, keys: Sequence[FragmentKey], *, deadline: float) -> None:
        if self.before_delete is not None:
            await self.before_delete(GARBAGE_AGE_SECONDS_MIN)
        node = self._node(device)
        if node is None:
            await self._local.delete(device, keys, deadline=deadline)
        else:
            await self._remote.delete(node, device, keys, deadline=deadline)

    async def delete_copies(self, device: DeviceId, copies: Sequence[CopyKey], *, deadline: float) -> None:
        if self.before_delete is not None:
            await self.before_delete(0.0)
        node = self._node(device)
        if node is None:
            await self._local.delete_copies(device, copies, deadline=deadline)
        else:
            await self._remote.delete_copies(node, device, copies, deadline=deadline)

    async def delete_leftovers(self, device: DeviceId, keys: Sequence[FragmentKey], *, deadline: float) -> None:
        node = self._node(device)
        if node is None:
            await self._local.delete_leftovers(device, keys, deadline=deadline)
        else:
            await self._remote.delete_leftovers(node, device, keys, deadline=deadline)

    async def held(
        self, device: DeviceId, blocks: Sequence[BlockId], *, verify: bool, deadline: float
    ) -> tuple[HeldFragment, ...]:
        """Lists the device's fragments of the given blocks. With `verify`, every page is read and checked."""
        node = self._node(device)
        if node is None:
            return await self._local.held(device, blocks, verify=verify, deadline=deadline)
        return await self._remote.held(node, device, blocks, verify=verify, deadline=deadline)

    def _node(self, device: DeviceId) -> NodeId | None:
        """Returns the device's node, or None if it is local. Raises Unavailable for an unknown device."""
        view = self._topology.devices().get(device)
        if view is None:
            raise Unavailable("blocks.unknown_device", f"device {device:016x} is not a member")
        return None if view.node == self._topology.local_node else view.node


class NodeFragments(Protocol):
    """Like `Fragments`, but each call names the node that has the device."""

    def put(self, node: NodeId, fragment: PutFragment, *, deadline: float) -> Awaitable[None]: ...

    def get(
        self,
        node: NodeId,
        device: DeviceId,
        key: FragmentKey,
        *,
        offset: int,
        length: int,
        deadline: float,
        purpose: Purpose = Purpose.CLIENT,
    ) -> Awaitable[Fetched]: ...

    async def get_many(
        self, node: NodeId, device: DeviceId, wanted: Sequence[WantedFragment], *, deadline: float, purpose: Purpose
    ) -> Sequence[Fetched | None]: ...

    async def list_absent(
        self, node: NodeId, device: DeviceId, keys: bytes, *, deadline: float
    ) -> Sequence[FragmentKey]: ...

    async def delete(self, node: NodeId, device: DeviceId, keys: Sequence[FragmentKey], *, deadline: float) -> None: ...

    async def delete_copies(
        self, node: NodeId, device: DeviceId, copies: Sequence[CopyKey], *, deadline: float
    ) -> None: ...

    async def delete_leftovers(
        self, node: NodeId, device: DeviceId, keys: Sequence[FragmentKey], *, deadline: float
    ) -> None: ...

    async def held(
        self, node: NodeId, device: DeviceId, blocks: Sequence[BlockId], *, verify: bool, deadline: float
    ) -> tuple[HeldFragment, ...]:
        """Lists the device's fragments of the given blocks. With `verify`, every page is read and checked."""
        ...
