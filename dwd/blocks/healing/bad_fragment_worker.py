"""Tells repair about the corrupt fragments that a scrub or compaction found on this node.

A fragment's header names its object, but the header may be the corrupt part. The worker therefore cannot tell which
metadata shard has the block's row, and asks every shard. It marks the fragment as missing in that row, so the repair
happens even if this node fails. A corrupt fragment that no shard refers to is deleted.
"""

import structlog

from dwd.base.blocks import Owner
from dwd.base.clock import Clock
from dwd.base.errors import DwError, Unavailable
from dwd.base.ids import BlockId, DeviceId, hex_id, stamp_from_unix_ms
from dwd.base.limits import ORPHAN_GRACE_SECONDS
from dwd.blocks.devices.bad_fragments import BadFragment, BadFragments
from dwd.blocks.devices.fragments import Fragments
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.healing.drain_progress import Shards
from dwd.blocks.placement.topology import Topology
from dwd.blocks.reports import Reports
from dwd.meta.core.shard.queries import FindBlocks
from dwd.meta.core.shard.rows import OwnedBlock
from dwd.runtime.isolated_steps import IsolatedSteps
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import UNTIL_CHANGE, Progress

PAGE = 256
ASK_SECONDS = 30.0

_log = structlog.get_logger("dwd.blocks")


class BadFragmentWorker:
    """Reports this node's corrupt fragments to repair, in batches of up to PAGE."""

    name = "blocks.findings"
    idle_seconds = 2.0
    quiet_seconds = UNTIL_CHANGE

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
        tasks: Tasks | None = None,
    ) -> None:
        self._deletes = IsolatedSteps[DeviceId](tasks)
        self._bad_fragments, self._local, self._reports = findings, local, reports
        self._topology, self._shards, self._clock = topology, shards, clock
        self._grace_ms = int(grace_seconds * 1000)

    async def work(self) -> Progress:
        """Reports one batch of corrupt fragments to repair, and deletes those whose block has no metadata row.

        Raises Unavailable while a metadata shard does not answer, because that shard might have the row.
        """
        findings = self._bad_fragments.peek(PAGE)
        if not findings:
            return Progress.IDLE
        deadline = self._clock.monotonic() + ASK_SECONDS
        blocks = tuple({finding.key.block for finding in findings})
        owned: dict[BlockId, OwnedBlock] = {}
        for group in self._shards.shards():
            answer = await self._shards.read_group(group, FindBlocks(blocks=blocks), deadline=deadline)
            owned.update({row.stored.block: row for row in answer.blocks})
        unowned: dict[DeviceId, list[FragmentKey]] = {}
        for finding in findings:
            row = owned.get(finding.key.block)
            if row is not None:
                self._report_damage(finding, row)
            else:
                unowned.setdefault(finding.device, []).append(finding.key)
        _ = await self._deletes.run(unowned, lambda device: self._delete(device, unowned[device]))
        self._bad_fragments.remove(findings)
        return Progress.BUSY if len(self._bad_fragments) else Progress.IDLE

    def _report_damage(self, finding: BadFragment, row: OwnedBlock) -> None:
        try:
            place = locate_fragments(self._topology, row.stored).get(finding.key.index)
        except Unavailable:
            return  # a layout this node does not know yet: found again by the next pass
        if place != finding.device:
            return  # moved, or known to be missing: nobody reads it here
        owner = Owner(bucket=row.bucket, key=row.key)
        self._reports.add(row.stored, owner, finding.key.index, finding.cause)

    async def _delete(self, device: DeviceId, keys: list[FragmentKey]) -> None:
        """Deletes unreferenced fragments, except those so new that their block's row may still be committed."""
        cutoff = stamp_from_unix_ms(max(0, self._clock.unix_ms() - self._grace_ms)).to_bytes(8)
        if old_keys := [key for key in keys if key.block[:8] <= cutoff]:
            try:
                await self._local.delete(device, old_keys, deadline=self._clock.monotonic() + ASK_SECONDS)
            except DwError as error:
                _log.info("bad fragments not removed", device=hex_id(device), error=error.message)
