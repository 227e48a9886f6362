"""Re-encodes blocks when their objects move to another storage class.

Each metadata shard keeps a list of the blocks that are waiting for this (dwd.meta.core.shard.classes). The blocks stay
readable, and concurrent reads, deletes and repairs are unaffected (dwd.blocks.healing.reencode). If the new class is
stored in a remote tier (another S3 server), the blocks are moved there.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial

from dwd.base.clock import Clock
from dwd.base.errors import Corrupt, DwError, InvariantViolation
from dwd.base.ids import BlockId, GroupId
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import KIB
from dwd.blocks.healing.reencode import Reencoder, ReencodeResult, target_profile
from dwd.blocks.placement.core.profiles import Profile
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.placement.goals import policy_of
from dwd.blocks.placement.policies import class_remote_tier
from dwd.blocks.remote_tiers import AWAY
from dwd.blocks.store import ErasureBlockStore
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.commands import DueBlocks, SettleBlocks
from dwd.meta.core.shard.queries import FROM_THE_START
from dwd.meta.core.shard.rows import OwnedBlock
from dwd.meta.idle_groups import IdleGroups
from dwd.meta.trash.buckets import is_owned_by_deleted_bucket
from dwd.runtime.request_window import RequestWindow
from dwd.runtime.worker import Progress

BLOCK_SECONDS = 60.0
PAGE = 16
"""The fewest blocks to request per step. They are processed serially, unless they move to or from a remote tier."""
SMALL_BYTES_MAX = 512 * KIB
SMALL_AT_ONCE_MAX, LARGE_AT_ONCE_MAX = 32, 6
"""The maximum numbers of small and of large blocks that move to or from a remote tier at once.

The limits differ because small blocks transfer quickly even on a link that a single large block saturates.
"""


@dataclass(slots=True)
class _PageResult:
    settled: dict[str, list[BlockId]] = field(default_factory=dict)
    """The blocks that are already stored as their class requires, by class."""
    has_reencoded: bool = False
    away: DwError | None = None
    """The error from an unavailable remote tier. It does not stop the other blocks."""
    failure: DwError | None = None


class ClassWorker:
    """Re-encodes the blocks whose storage class has changed, using the erasure-coding profile of the new class."""

    name = "blocks.classes"
    idle_seconds = 15.0

    def __init__(self, *, meta: MetaClient, catalogue: BlockCatalogue, store: ErasureBlockStore, clock: Clock) -> None:
        self._meta, self._catalogue, self._store, self._clock = meta, catalogue, store, clock
        self._reencoder = Reencoder(store)
        self._after: dict[GroupId, BlockId] = {}
        self._idle_groups = IdleGroups()
        self._small, self._large = RequestWindow(most=SMALL_AT_ONCE_MAX), RequestWindow(most=LARGE_AT_ONCE_MAX)

    @property
    def quiet_seconds(self) -> float:
        """How long this worker may sleep while the cluster is idle."""
        return self._idle_groups.seconds_until_recheck(
            self._catalogue.groups(), self._catalogue.position, self._clock.monotonic()
        )

    async def work(self) -> Progress:
        """Processes one page of pending blocks in each shard that this node leads.

        If a shard fails, the others are still processed. The first error is raised only if no shard has more work.
        """
        groups = self._catalogue.groups()
        self._idle_groups.retain_only(groups)
        busy, errors = False, list[DwError]()
        for group in groups:
            if not self._idle_groups.is_idle(group, self._catalogue.position(group), self._clock.monotonic()):
                try:
                    busy |= await self._process_page(group)
                except DwError as error:
                    errors.append(error)
        if not busy:
            self._reset_transfer_concurrency()
        if errors and not busy:
            raise errors[0]
        return Progress.BUSY if busy else Progress.IDLE

    async def _process_page(self, group: GroupId) -> bool:
        """Converts the next page of pending blocks, and returns whether to run again soon.

        Unreadable blocks stay pending. A re-encoded block also stays pending until a later run, which checks its
        storage class again and then marks it as done.
        """
        position, after = self._catalogue.position(group), self._after.get(group, FROM_THE_START)
        query = DueBlocks(after=after, limit=max(PAGE, 2 * self._small.size))
        page = await self._meta.read_group(group, query, deadline=self._new_deadline(CALL_SECONDS))
        if not page.blocks and after == FROM_THE_START:
            self._idle_groups.mark_idle(group, position)
            return False
        result = await self._convert_blocks(group, page.blocks)
        if result.away or result.failure:
            self._reset_transfer_concurrency()
        if result.failure is not None:
            raise result.failure
        for storage_class, blocks in result.settled.items():
            command = SettleBlocks(blocks=tuple(blocks), storage_class=storage_class)
            await self._meta.shard(group, command, deadline=self._new_deadline(CALL_SECONDS))
        if not page.more:
            self._after.pop(group, None)
        if result.away is not None and not result.has_reencoded:
            raise result.away
        return page.more or result.has_reencoded

    async def _convert_blocks(self, group: GroupId, blocks: Sequence[OwnedBlock]) -> _PageResult:
        """Converts a page of blocks, and advances the shard's cursor.

        Every block that the cursor passes is attempted, so a block that always fails cannot starve the others.
        """
        result, small, large = _PageResult(), list[OwnedBlock](), list[OwnedBlock]()
        handle = partial(self._convert_block, group, result)
        await self._meta.freshness.ensure()
        for owned in blocks:
            self._after[group] = owned.stored.block
            if self._needs_tier_transfer(owned):
                (small if owned.stored.length <= SMALL_BYTES_MAX else large).append(owned)
                continue
            await handle(owned)
            if result.failure is not None:
                break
        await self._small.run(small, handle)
        await self._large.run(large, handle)
        return result

    async def _convert_block(self, group: GroupId, result: _PageResult, owned: OwnedBlock) -> None:
        try:
            await self._meta.freshness.ensure()  # stale settings could send blocks to the wrong tier
            if (effective := self._find_target_profile(owned)) is None:
                return
            scheme, wanted = effective
            if owned.stored.profile == scheme.scheme:
                result.settled.setdefault(owned.storage_class, []).append(owned.stored.block)
            elif await self._reencode(group, owned, scheme, wanted):
                result.has_reencoded = True
        except InvariantViolation:
            raise
        except DwError as error:
            if error.code == AWAY:
                result.away = error
            else:
                result.failure = result.failure or error

    def _needs_tier_transfer(self, owned: OwnedBlock) -> bool:
        """Returns whether the block has to move to or from a remote tier."""
        tier, stored = class_remote_tier(owned.storage_class, self._meta.view.topology()), owned.stored.profile
        return tier != stored if tier else is_remote_tier(stored)

    def _reset_transfer_concurrency(self) -> None:
        self._small.reset()
        self._large.reset()

    def _find_target_profile(self, owned: OwnedBlock) -> tuple[Profile, str] | None:
        """Returns the profile to encode the block with, and the value for its row's `wanted` field (`target_profile`).

        Returns None if the block's bucket is not known to this node yet, or has been deleted.
        """
        if is_owned_by_deleted_bucket(self._meta.view, owned):
            return None
        bucket = self._meta.view.bucket(owned.bucket)
        topology = self._meta.view.topology()
        return None if bucket is None else target_profile(self._store, owned, policy_of(bucket, topology), topology)

    async def _reencode(self, group: GroupId, owned: OwnedBlock, scheme: Profile, wanted: str) -> bool:
        """Re-encodes the block with `scheme`, and returns whether the new block was stored.

        A corrupt block yields False. All other errors propagate.
        """
        try:
            result = await self._reencoder.reencode(
                owned,
                scheme,
                lambda old, new: self._catalogue.replace_block(
                    group, old, new, deadline=self._new_deadline(BLOCK_SECONDS)
                ),
                wanted=wanted,
                deadline=self._new_deadline(BLOCK_SECONDS),
            )
        except Corrupt:
            return False  # reads have reported it; repair comes first
        return result is ReencodeResult.STORED

    def _new_deadline(self, seconds: float) -> float:
        return self._clock.monotonic() + seconds
