"""Re-encodes a block under another redundancy profile while clients read, copy, overwrite and delete it.

The new fragments get a new block id, which contains the current time. Fragments of two profiles therefore never share
an id, and the sweep for orphaned fragments treats them like any new block.

Once all new fragments are durable, the block's metadata row is replaced by compare-and-swap. From then on, references
to the old block lead to the new one (dwd.meta.core.shard.blocks), and the old fragments are garbage. If the swap
certainly failed, the new fragments are discarded. If its outcome is unknown, they are kept, and the sweep removes them
if no row references them.

A reader that has the old row can use the old fragments until garbage collection deletes them, after a delay. The reader
then looks up the row again (dwd.objects.read).
"""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from enum import Enum

from dwd.base.blocks import Owner, StoredBlock
from dwd.base.errors import Conflict, Corrupt, DwError, InvariantViolation, NotFound, OutcomeUnknown
from dwd.base.ids import GroupId
from dwd.base.limits import BLOCK_COPY_SECONDS_MAX, CALL_SECONDS
from dwd.base.policy import Policy
from dwd.blocks.placement.core.profiles import Profile, parse_scheme
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.placement.policies import class_policy, class_remote_tier
from dwd.blocks.store import ErasureBlockStore, estimate_block_memory
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.core.control.queries import Topology as ClusterTopology
from dwd.meta.core.shard.rows import OwnedBlock
from dwd.meta.jobs.kinds import LeaseLost
from dwd.runtime.budget import LEND_SECONDS
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience

Commit = Callable[[StoredBlock, StoredBlock], Awaitable[None]]
"""A callback that replaces the old block with the new one in the metadata, like `BlockCatalogue.replace_block`."""

_REENCODED = metrics.counter(
    "dwd.blocks.reencoded",
    "Blocks re-encoded with another profile",
    "{block}",
    labels=("scheme",),
    needed_by=Audience.PLANNERS,
)


def target_profile(
    store: ErasureBlockStore, owned: OwnedBlock, bucket: Policy, topology: ClusterTopology
) -> tuple[Profile, str]:
    """Returns the profile to encode the block with now, and the value for the `wanted` field of the block's row.

    `wanted` names the scheme that the bucket's policy calls for, while the block has to use another scheme.
    """
    remote_tier = class_remote_tier(owned.storage_class, topology)
    if remote_tier:
        return parse_scheme(remote_tier), ""
    return store.effective(class_policy(owned.storage_class, bucket, topology), owned.stored.length)


class ReencodeResult(Enum):
    STORED = "stored"
    GONE = "gone"
    """The block was deleted or changed meanwhile: nothing was done."""


class Reencoder:
    """Re-encodes blocks. It has no state, so any node can process any block."""

    def __init__(self, store: ErasureBlockStore) -> None:
        self._store = store

    async def reencode(
        self, owned: OwnedBlock, scheme: Profile, commit: Commit, *, wanted: str = "", deadline: float
    ) -> ReencodeResult:
        """Re-encodes the block with `scheme`, and records `wanted` as the desired profile in its row.

        Returns GONE if the block was deleted or changed meanwhile. Raises the errors of reading and writing the block,
        and any other error from `commit`, such as LeaseLost.
        """
        old, owner = owned.stored, Owner(bucket=owned.bucket, key=owned.key)
        budget, is_recall = self._store.background, is_remote_tier(old.profile)
        deadline = min(deadline, budget.deadline_after(BLOCK_COPY_SECONDS_MAX))
        lend_after = LEND_SECONDS if is_recall or is_remote_tier(scheme.scheme) else None  # repairs must not wait
        size = estimate_block_memory(scheme, old.length)
        async with budget.hold(size, deadline=deadline, line=Reencoder, lend_after=lend_after):
            views = await self._store.read(old, owner=owner, offset=0, length=old.length, deadline=deadline)
            if is_recall and deadline < budget.deadline_after(CALL_SECONDS):
                # A slow link used up the time. The deadline may be renewed only if the block has not been collected.
                deadline = budget.deadline_after(BLOCK_COPY_SECONDS_MAX)
                _ = await self._store.read(old, owner=owner, offset=0, length=1, deadline=deadline)
            stored = await self._store.store_as(b"".join(views), scheme, owner=owner, deadline=deadline)
            del views
        return await self.commit_replacement(old, stored, commit, wanted=wanted)

    async def commit_replacement(
        self, old: StoredBlock, stored: StoredBlock, commit: Commit, *, wanted: str = ""
    ) -> ReencodeResult:
        """Replaces `old` with the new block, and discards the new block if the commit certainly failed.

        Raises the same errors as `reencode`.
        """
        if (stored.length, stored.crc32c) != (old.length, old.crc32c):
            self._store.discard((stored,))
            raise Corrupt("blocks.block_checksum", f"block {old.block.hex()} changed during re-encoding")
        new = replace(
            old,
            block=stored.block,
            profile=stored.profile,
            layout_epoch=stored.layout_epoch,
            handoffs=stored.handoffs,
            missing=stored.missing,
            wanted=wanted,
        )
        try:
            await commit(old, new)
        except OutcomeUnknown, LeaseLost, InvariantViolation:
            raise  # the row may name the new block: if it does not, the orphan sweep finds its fragments
        except DwError as error:
            self._store.discard((new,))
            if isinstance(error, (NotFound, Conflict)):
                return ReencodeResult.GONE
            raise
        _REENCODED.add(1, scheme=new.profile)
        return ReencodeResult.STORED

    async def upgrade(
        self, catalogue: BlockCatalogue, group: GroupId, owned: OwnedBlock, *, deadline: float
    ) -> ReencodeResult | None:
        """Re-encodes a block with the profile in its `wanted` field, if enough devices are now available.

        If the cluster now has too few devices for the block's current profile, it uses an equally durable profile with
        fewer fragments. Returns None if neither applies. Raises the same errors as `reencode`.
        """
        old = owned.stored
        if old.wanted == old.profile:
            return await _apply_unless_gone(
                catalogue.update_block(group, old, replace(old, wanted=""), deadline=deadline)
            )
        scheme = self._store.find_better_scheme(old, owned.bucket)
        if scheme is None:
            return None
        wanted = old.wanted or old.profile
        return await self.reencode(
            owned,
            scheme,
            lambda a, b: catalogue.replace_block(group, a, b, deadline=deadline),
            wanted="" if scheme.scheme == wanted else wanted,
            deadline=deadline,
        )


async def _apply_unless_gone(change: Awaitable[None]) -> ReencodeResult:
    try:
        await change
    except NotFound, Conflict:
        return ReencodeResult.GONE
    return ReencodeResult.STORED
