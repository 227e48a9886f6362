"""Hands the corrupt fragments that a scrub or compaction found on this node to repair.

Only the key is reliable, because the fragment's header may be the corrupt part. So every shard is asked for a row that
refers to it, and that row marks the fragment as missing. Repair then finds it even if this node fails.
A corrupt fragment that no shard refers to is deleted.
"""

from __future__ import annotations

import structlog

from dwd.base.blocks import Owner
from dwd.base.clock import Clock
from dwd.base.errors import DwError, Unavailable
from dwd.base.ids import BlockId, stamp_of
from dwd.base.limits import ORPHAN_GRACE_SECONDS
from dwd.blocks.devices.bad_fragments import BadFragment, BadFragments
from dwd.blocks.devices.fragments import Fragments
from dwd.blocks.healing.drain_progress import Shards
from dwd.blocks.placement.topology import Topology
from dwd.blocks.reader import locations
from dwd.blocks.reports import Reports
from dwd.meta.core.shard.queries import FindBlocks
from dwd.meta.core.shard.rows import OwnedBlock
from dwd.runtime.worker import Progress

PAGE = 256
ASK_SECONDS = 30.0

_log = structlog.get_logger("dwd.blocks")


class BadFragmentWorker:
    """Worker "blocks.findings"."""

    name = "blocks.findings"
    idle_seconds = 2.0

    def __init__(
        self,
        *,
        findings: BadFragments,
        local: Fragments,
        reports: Reports,
        topology: Topology,
        shards: Shards,
        clock: Clock,
        grace_seconds: float = ORPHAN_GRACE_SECONDS,
    ) -> None:
        self._bad_fragments, self._local, self._reports = findings, local, reports
        self._topology, self._shards, self._clock = topology, shards, clock
        self._grace_ms = int(grace_seconds * 1000)

    async def work(self) -> Progress:
        """Raises Unavailable while a shard does not answer, because that shard might refer to a fragment."""
        found = self._bad_fragments.first(PAGE)
        if not found:
            return Progress.IDLE
        deadline = self._clock.monotonic() + ASK_SECONDS
        blocks = tuple({finding.key.block for finding in found})
        owned: dict[BlockId, OwnedBlock] = {}
        for group in self._shards.shards():
            answer = await self._shards.read_group(group, FindBlocks(blocks=blocks), deadline=deadline)
            owned.update({row.stored.block: row for row in answer.blocks})
        for finding in found:
            row = owned.get(finding.key.block)
            if row is not None:
                self._hand_on(finding, row)
            else:
                await self._forget(finding)
        self._bad_fragments.done(found)
        return Progress.BUSY if len(self._bad_fragments) else Progress.IDLE

    def _hand_on(self, finding: BadFragment, row: OwnedBlock) -> None:
        try:
            place = locations(self._topology, row.stored).get(finding.key.index)
        except Unavailable:
            return  # a layout this node does not know yet: found again by the next pass
        if place != finding.device:
            return  # moved, or known to be missing: nobody reads it here
        owner = Owner(bucket=row.bucket, key=row.key)
        self._reports.add(row.stored, owner, finding.key.index, finding.cause)

    async def _forget(self, finding: BadFragment) -> None:
        """Deletes the fragment. If its block is so new that a row may still appear, it stays until the next pass."""
        young = stamp_of(max(0, self._clock.unix_ms() - self._grace_ms)).to_bytes(8)
        if finding.key.block[:8] > young:
            return
        try:
            await self._local.delete(finding.device, (finding.key,), deadline=self._clock.monotonic() + ASK_SECONDS)
        except DwError as error:
            _log.info("bad fragment not removed", block=finding.key.block.hex(), error=error.message)
