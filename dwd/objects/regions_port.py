"""Defines the interfaces through which the object API uses other regions.

`dwd.regions.replication.levels`, `dwd.regions.conditional` and `dwd.regions.strong` implement them.
"""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Protocol, runtime_checkable

from dwd.base.clock import Clock
from dwd.base.errors import Unavailable
from dwd.base.ids import LogIndex
from dwd.base.regions import Federation, FederationConfig, Region
from dwd.base.replication import Replication
from dwd.base.strong_buckets import Pact
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.idempotency import Once
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import DeleteSeen, Precondition, VersionCommand
from dwd.meta.core.shard.put import Draftable
from dwd.meta.core.shard.queries import ListUploads, UploadsAnswer
from dwd.meta.core.shard.replication.rows import Content, Reservation
from dwd.objects.at_rest import Unsealer
from dwd.objects.core.ranges import ByteRange
from dwd.runtime.files import Buffer

Change = Draftable | DeleteSeen | VersionCommand
"""The commands by which clients change an object."""
DRAFTED_FIELD = "drafted"
"""The name of an error field that tells a writer not to discard the blocks that it has written.

The field is present if the blocks belong to a write that is still pending in a strongly consistent bucket.
"""
STARTING = "this node has not yet checked with the other regions whether its disks are outdated"
BORROWED = LogIndex(0)
"""The log index given to an object's metadata that was read from another region, and is in no local Raft log."""


class RemoteSource(Protocol):
    """Reads an object version that only another region or a backup has.

    Every method raises Unavailable if that source is unreachable or no longer has the version.
    """

    @property
    def name(self) -> int:
        """The version's internal id."""
        ...

    async def describe(self) -> tuple[Content, bytes | None]:
        """Returns the metadata and inline data, encrypted as this region would store them."""
        ...

    def chunks(self, wanted: ByteRange, unsealer: Unsealer) -> AsyncGenerator[Buffer]:
        """Yields the verified bytes of a version that is not inline. Raises Corrupt too."""
        ...

    async def bring(self) -> None:
        """Copies the version to this region, and waits until it has arrived."""
        ...


@runtime_checkable
class KnowsBlocks(Protocol):
    """A `RemoteSource` that knows where its blocks end, so that several can be requested at once."""

    def find_block_end(self, position: int) -> int | None:
        """Returns the end offset of the chunk that a read at `position` would yield first, or None if not yet known."""
        ...


class ReadThrough(Protocol):
    """Finds versions that this region lacks in the other regions."""

    async def find(
        self, federation: Federation, row: BucketRow, key: str, version: int, *, surely: bool, deadline: float
    ) -> RemoteSource | None:
        """Returns a source for the version in another region, or None if this region should answer from its own data.

        With `surely`, raises Unavailable geo.not_here_yet if no version is found and some region does not respond.
        """
        ...


class Copies(Protocol):
    """Checks which regions still store a bucket's objects, even if the bucket is no longer replicated to them."""

    async def lie_in(self, region: Region, bucket: str, *, deadline: float) -> bool:
        """Returns whether the region has objects of the bucket. Raises Unavailable if it does not respond."""
        ...


class Removals(Protocol):
    """Asks other regions about their changes to a bucket's regions."""

    async def was_removed_by_peer(self, region: Region, bucket: str, *, deadline: float) -> bool:
        """Returns whether a reachable peer removed `region` from the bucket within RETURN_MS."""
        ...


class Disks(Protocol):
    """Detects regions whose disks were rolled back to an older state."""

    async def why_behind(self, charter: FederationConfig, region: Region, source: Region) -> str:
        """Explains why `region` may lack writes that it acknowledged to `source`, or returns an empty string.

        Raises DwError.
        """
        ...


class Uploads(Protocol):
    """Lists the multipart uploads that can be continued through this region, wherever they began."""

    async def page(
        self, federation: Federation, query: ListUploads, *, deadline: float
    ) -> tuple[UploadsAnswer, tuple[str, ...]]:
        """Lists one page of uploads, and also returns the names of the regions that did not respond.

        Raises the errors of `MetaClient`.
        """
        ...


class Majority(Protocol):
    """A cross-region quorum for one request on one key.

    Each method covers both the key's latest version and the given `version`.
    """

    async def learn(self, version: int) -> None:
        """Copies the key's state from a majority of regions to this one. Raises Unavailable geo.no_quorum."""
        ...

    async def spread(self, version: int, *, written: bool) -> None:
        """Replicates the key's local state to a majority of regions.

        Raises OutcomeUnknown geo.quorum_incomplete if `written` is true, otherwise Unavailable geo.no_quorum.
        """
        ...


class OtherRegions(Protocol):
    """Provides cross-region quorums, and delays writes to keep a bucket's recovery point objective (RPO)."""

    def majority(
        self, federation: Federation, row: BucketRow, settings: Replication, key: str, *, deadline: float
    ) -> Majority:
        """Creates the quorum handle for one request, without contacting any region."""
        ...

    async def guard(self, row: BucketRow, settings: Replication, *, deadline: float) -> None:
        """Delays a write while replication lag threatens the bucket's RPO. Raises Busy geo.rpo_exceeded."""
        ...


class StrongReads(Protocol):
    """The read barrier for buckets that are linearizable across regions.

    `pact` is the bucket's consensus configuration. The methods raise Busy, and Unavailable geo.no_quorum or
    geo.bytes_away.
    """

    async def settle(self, pact: Pact, key: str, *, deadline: float) -> None:
        """Waits until this region reflects every write to the key that any region has acknowledged or served."""
        ...

    async def settle_range(self, pact: Pact, prefix: str, after: str, *, deadline: float) -> dict[str, Unavailable]:
        """Runs the read barrier `settle` for the keys under `prefix` that sort after `after`.

        Returns an error for each key whose data is unreachable.
        """
        ...


class StrongWrites(Protocol):
    """Writes to buckets that are linearizable across regions.

    Besides a shard's errors, its methods raise Busy, Unavailable geo.no_quorum or geo.strong_changing, InvalidArgument
    geo.level_not_offered and OutcomeUnknown geo.quorum_incomplete.
    """

    async def write(self, pact: Pact, row: BucketRow, change: Change, *, once: Once | None, deadline: float) -> Receipt:
        """Proposes the change, and returns once a majority of regions has committed it."""
        ...

    async def resume(
        self, pact: Pact, row: BucketRow, key: str, name: int, condition: Precondition, *, deadline: float
    ) -> bool:
        """Finishes the pending write of a retried request, or repeats that write's outcome.

        Returns whether the object existed before (`Receipt.existed`).
        """
        ...


class ConditionalWrites(Protocol):
    """Lets at most one of the conditional writes that race in different regions succeed."""

    async def write[T](
        self,
        row: BucketRow,
        conditions: Mapping[str, Precondition],
        commit: Callable[[Mapping[str, Reservation]], Awaitable[T]],
        *,
        deadline: float,
    ) -> T:
        """Brings the keys up to date, and calls `commit` with their reservations, which its one command must carry.

        It calls `commit` again if that raises Conflict geo.reservation_lost. Besides the other errors of `commit`, it
        raises Conflict objects.precondition_failed, and Unavailable geo.undecided if nothing was written. That error
        has a `recheck`.
        """
        ...


class Lease(Protocol):
    """This region's time-limited right to acknowledge writes. Its expiry stops a region that was failed over."""

    def why_lapsed(self, federation: Federation) -> str:
        """Returns why the lease has lapsed, or an empty string while it is valid."""
        ...


@dataclass(slots=True)
class RegionPorts:
    """Holds the interfaces to other regions. They are set late, because they depend on the object API.

    `lenders` finds remote versions for read-through.
    """

    port: OtherRegions | None = None
    lenders: ReadThrough | None = None
    copies: Copies | None = None
    disks: Disks | None = None
    uploads: Uploads | None = None
    strong_reads: StrongReads | None = None
    strong_writes: StrongWrites | None = None
    conditional_writes: ConditionalWrites | None = None
    lease: Lease | None = None
    first_check: asyncio.Event | None = None
    """An event that is set once this node has asked the other regions whether its disks were rolled back."""
    removals: Removals | None = None

    async def await_first_check(self, clock: Clock, *, deadline: float) -> None:
        """Waits for the startup check for rolled-back disks. Raises Unavailable geo.starting at the deadline."""
        if self.first_check is not None and not self.first_check.is_set():
            try:
                await asyncio.wait_for(self.first_check.wait(), deadline - clock.monotonic())
            except TimeoutError:
                raise Unavailable("geo.starting", STARTING, hint="try again") from None


def require_port[P](port: P | None) -> P:
    """Returns `port`, a field of `RegionPorts`. Raises Unavailable if it is unset because the node is starting."""
    if port is None:
        raise Unavailable("geo.starting", "this node has not connected to other regions yet", hint="try again")
    return port
