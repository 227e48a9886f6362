"""Re-encodes blocks when their objects move to another storage class.

The shard remembers which are due (dwd.meta.core.shard.classes). They stay readable, and concurrent reads, deletes and
repairs are unaffected (dwd.blocks.healing.reencode). If a class has a remote tier, its blocks go there.
"""

from __future__ import annotations

from dwd.base.clock import Clock
from dwd.base.errors import Corrupt, DwError, Unavailable
from dwd.base.ids import BlockId, GroupId
from dwd.base.limits import CALL_SECONDS
from dwd.blocks.healing.reencode import Reencoder, ReencodeResult, target_profile
from dwd.blocks.placement.core.profiles import Profile
from dwd.blocks.placement.goals import policy_of
from dwd.blocks.remote_tiers import AWAY
from dwd.blocks.store import ErasureBlockStore
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.commands import DueBlocks, SettleBlocks
from dwd.meta.core.shard.queries import FROM_THE_START
from dwd.meta.core.shard.rows import OwnedBlock
from dwd.meta.idle_groups import IdleGroups
from dwd.runtime.worker import Progress

BLOCK_SECONDS = 60.0
PAGE = 16
"""Blocks in one piece of work, one after another."""


class ClassWorker:
    """Worker "blocks.classes"."""

    name = "blocks.classes"
    idle_seconds = 15.0

    def __init__(self, *, meta: MetaClient, catalogue: BlockCatalogue, store: ErasureBlockStore, clock: Clock) -> None:
        self._meta, self._catalogue, self._store, self._clock = meta, catalogue, store, clock
        self._anew = Reencoder(store)
        self._after: dict[GroupId, BlockId] = {}
        self._none = IdleGroups()

    @property
    def quiet_seconds(self) -> float:
        return self._none.seconds_left(self._catalogue.groups(), self._catalogue.position, self._clock.monotonic())

    async def work(self) -> Progress:
        """One page of each shard led here. Raises the first failure once no other shard has more to do."""
        groups = self._catalogue.groups()
        self._none.keep(groups)
        busy, trouble = False, list[DwError]()
        for group in groups:
            if not self._none.holds(group, self._catalogue.position(group), self._clock.monotonic()):
                try:
                    busy |= await self._page(group)
                except DwError as error:
                    trouble.append(error)
        if trouble and not busy:
            raise trouble[0]
        return Progress.BUSY if busy else Progress.IDLE

    async def _page(self, group: GroupId) -> bool:
        """Handles the next due blocks and returns whether to run again soon. Unreadable blocks stay due. Re-encoded
        ones are settled in the next run, which checks their class again.
        """
        position, after = self._catalogue.position(group), self._after.get(group, FROM_THE_START)
        page = await self._meta.read_group(group, DueBlocks(after=after, limit=PAGE), deadline=self._soon(CALL_SECONDS))
        if not page.blocks and after == FROM_THE_START:
            self._none.note(group, position)
            return False
        settled: dict[str, list[BlockId]] = {}
        anew, away = False, None
        for owned in page.blocks:
            await self._meta.freshness.ensure()  # else blocks could go where their class is kept no longer
            self._after[group] = owned.stored.block
            effective = self._effective(owned)
            if effective is None:
                continue
            scheme, wanted = effective
            if owned.stored.profile != scheme.scheme:
                try:
                    anew |= await self._reencode(group, owned, scheme, wanted)
                except Unavailable as error:
                    if error.code != AWAY:
                        raise
                    away = error  # the others do not wait for a remote tier
            else:
                settled.setdefault(owned.storage_class, []).append(owned.stored.block)
        for storage_class, blocks in settled.items():
            command = SettleBlocks(blocks=tuple(blocks), storage_class=storage_class)
            await self._meta.shard(group, command, deadline=self._soon(CALL_SECONDS))
        if not page.more:
            self._after.pop(group, None)
        if away is not None and not anew:
            raise away
        return page.more or anew

    def _effective(self, owned: OwnedBlock) -> tuple[Profile, str] | None:
        """Returns the block's `target_profile`, or None if its bucket is not known here yet or is being deleted."""
        bucket = self._meta.view.bucket(owned.bucket)
        topology = self._meta.view.topology()
        return None if bucket is None else target_profile(self._store, owned, policy_of(bucket, topology), topology)

    async def _reencode(self, group: GroupId, owned: OwnedBlock, scheme: Profile, wanted: str) -> bool:
        """Whether it was. Raises what may pass by itself."""
        try:
            done = await self._anew.reencode(
                owned,
                scheme,
                lambda old, new: self._catalogue.replace_block(group, old, new, deadline=self._soon(BLOCK_SECONDS)),
                wanted=wanted,
                deadline=self._soon(BLOCK_SECONDS),
            )
        except Corrupt:
            return False  # reads have reported it; repair comes first
        return done is ReencodeResult.STORED

    def _soon(self, seconds: float) -> float:
        return self._clock.monotonic() + seconds
