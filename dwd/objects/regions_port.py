"""The ports through which the object API uses other regions. `dwd.regions.replication.levels` and `dwd.regions.strong`
implement them.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator
from dataclasses import dataclass
from typing import Protocol, TypeVar, runtime_checkable

from dwd.base.clock import Clock
from dwd.base.errors import Unavailable
from dwd.base.former_paths import offer_moved_names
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
from dwd.meta.core.shard.replication.rows import Content
from dwd.objects.at_rest import Unsealer
from dwd.objects.core.ranges import ByteRange
from dwd.runtime.files import Buffer

P = TypeVar("P")
Change = Draftable | DeleteSeen | VersionCommand
"""The commands by which clients change an object."""
DRAFTED_FIELD = "drafted"
"""A field of errors: a draft took the write's blocks over, so the writer must not give them up."""
STARTING = "this node has not yet checked with the other regions whether its disks are outdated"
BORROWED = LogIndex(0)
"""Stands for the last change of a row that was read from another region."""


class RemoteSource(Protocol):
    """Reads a version that only another region has. Every method raises Unavailable if that region is unreachable or no
    longer has the version.
    """

    @property
    def name(self) -> int:
        """The name of the version."""
        ...

    async def describe(self) -> tuple[Content, bytes | None]:
        """Returns content and inline bytes, sealed as this region would keep them."""
        ...

    def chunks(self, wanted: ByteRange, unsealer: Unsealer) -> AsyncGenerator[Buffer, None]:
        """Yields the verified bytes of a version that is not inline. Raises Corrupt too."""
        ...

    async def bring(self) -> None:
        """Returns once this region has the version."""
        ...


@runtime_checkable
class KnowsBlocks(Protocol):
    """A `RemoteSource` that knows where its blocks end, so that several can be requested at once."""

    def find_block_end(self, position: int) -> int | None:
        """Returns where the first chunk from `position` would end, or None if that is not known yet."""
        ...


class ReadThrough(Protocol):
    """Finds versions that this region lacks in the other regions."""

    async def find(
        self, federation: Federation, row: BucketRow, key: str, version: int, *, surely: bool, deadline: float
    ) -> RemoteSource | None:
        """Returns None unless another region has a better answer than this one. With `surely` it raises Unavailable
        geo.not_here_yet where no version is known and some region does not answer.
        """
        ...


class Copies(Protocol):
    """What lies in regions, whether they hold its bucket or not."""

    async def lie_in(self, region: Region, bucket: str, *, deadline: float) -> bool:
        """Returns whether the region has objects of the bucket. Raises Unavailable where it does not answer."""
        ...


class Disks(Protocol):
    """Tells whether regions run on old disks."""

    async def why_behind(self, charter: FederationConfig, region: Region, source: Region) -> str:
        """Returns a reason while the region may lack what it had acknowledged to the source. Raises DwError."""
        ...


class Uploads(Protocol):
    """The multipart uploads that go on through this region, wherever they began."""

    async def page(
        self, federation: Federation, query: ListUploads, *, deadline: float
    ) -> tuple[UploadsAnswer, tuple[str, ...]]:
        """Returns the page, and the names of the regions that did not answer. Raises as `MetaClient` does."""
        ...


class Majority(Protocol):
    """The regions that one request about one key goes to. `version` is one that matters besides the latest."""

    async def learn(self, version: int) -> None:
        """Brings here what a majority has of the key. Raises Unavailable geo.no_quorum."""
        ...

    async def spread(self, version: int, *, written: bool) -> None:
        """Returns once a majority has what is here. Raises OutcomeUnknown geo.quorum_incomplete if the request has
        `written`, else Unavailable geo.no_quorum.
        """
        ...


class OtherRegions(Protocol):
    """The other regions, as requests meet them."""

    def majority(
        self, federation: Federation, row: BucketRow, settings: Replication, key: str, *, deadline: float
    ) -> Majority:
        """Returns the way of one request to a majority. Nobody is asked yet."""
        ...

    async def guard(self, row: BucketRow, settings: Replication, *, deadline: float) -> None:
        """Holds a write up while lag threatens the bucket's RPO. Raises Busy geo.rpo_exceeded."""
        ...


class StrongReads(Protocol):
    """Comes before a read of a strong bucket. Raises Unavailable geo.no_quorum, geo.bytes_away; Busy."""

    async def settle(self, pact: Pact, key: str, *, deadline: float) -> None:
        """Returns once this region shows every write of the key that any region had answered or shown before."""
        ...

    async def settle_range(self, pact: Pact, prefix: str, after: str, *, deadline: float) -> dict[str, Unavailable]:
        """Does so for all keys with the prefix behind `after`. Returns those whose bytes are away, with the error."""
        ...


class StrongWrites(Protocol):
    """Changes objects of a strong bucket. Raises what a shard would; Unavailable geo.no_quorum, geo.strong_changing;
    Busy; InvalidArgument geo.level_not_offered; OutcomeUnknown geo.quorum_incomplete.
    """

    async def write(self, pact: Pact, row: BucketRow, change: Change, *, once: Once | None, deadline: float) -> Receipt:
        """Returns once a majority has chosen the change."""
        ...

    async def resume(
        self, pact: Pact, row: BucketRow, key: str, name: int, condition: Precondition, *, deadline: float
    ) -> bool:
        """Finishes the draft of a request that comes again, or repeats its outcome. Returns Receipt.existed."""
        ...


class Lease(Protocol):
    """This region's right to acknowledge writes while it may have been failed over."""

    def why_lapsed(self, federation: Federation) -> str:
        """Returns why no write may be acknowledged now, if none may."""
        ...


@dataclass(slots=True)
class RegionPorts:
    """Holds the ports, which are built on the object API and therefore after it."""

    port: OtherRegions | None = None
    lenders: ReadThrough | None = None
    copies: Copies | None = None
    disks: Disks | None = None
    uploads: Uploads | None = None
    strong_reads: StrongReads | None = None
    strong_writes: StrongWrites | None = None
    lease: Lease | None = None
    first_check: asyncio.Event | None = None
    """It is set once this node has asked the other regions whether its disks are old."""

    async def await_first_check(self, clock: Clock, *, deadline: float) -> None:
        """Raises Unavailable geo.starting at the deadline."""
        if self.first_check is not None and not self.first_check.is_set():
            try:
                await asyncio.wait_for(self.first_check.wait(), deadline - clock.monotonic())
            except TimeoutError:
                raise Unavailable("geo.starting", STARTING, hint="try again") from None


def plugged(port: P | None) -> P:
    """Returns one of the `RegionPorts`. Raises Unavailable while the node starts."""
    if port is None:
        raise Unavailable("geo.starting", "this node has not connected to other regions yet", hint="try again")
    return port


offer_moved_names(__name__)
