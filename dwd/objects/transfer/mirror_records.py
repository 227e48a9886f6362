"""Stores what a mirror must remember beyond its job's cursor, whose format release 1.4 must still be able to read."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import JobId, job_name
from dwd.base.json_form import from_json
from dwd.meta.client import MetaClient
from dwd.meta.core.fencing import Fence
from dwd.meta.records import RecordCopy, Records
from dwd.objects.transfer.bucket_pair import BucketPair
from dwd.objects.transfer.core.target_history import TargetHistory

HISTORY_KIND, FINDINGS_KIND = "mirror.target", "mirror.findings"


@frozen
class Findings:
    """What kept a mirror from being in sync when it last looked. Times are Unix milliseconds."""

    failed: int = 0
    """The number of objects that the last complete pass could not copy or delete."""
    failed_ms: int = 0
    """When that pass began."""
    foreign: int = 0
    """The number of objects that others changed in the target, for which the mirror has paused."""
    foreign_keys: tuple[str, ...] = ()
    """The first few of them."""
    paused_ms: int = 0
    overlap: str = ""
    """If the mirror has paused because it cannot share its target with another job: with which, and what to do."""


class MirrorRecords:
    """Reads and writes the records of mirrors.

    A target's history is named after the two buckets, not the job. Backups include it, but not jobs. So a mirror that
    is started again on a restored cluster finds the history of its predecessor.
    """

    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._histories = Records(HISTORY_KIND, TargetHistory, meta=meta, clock=clock)
        self._findings = Records(FINDINGS_KIND, Findings, meta=meta, clock=clock)
        self._meta = meta

    def is_live(self, job: int) -> bool:
        """Returns whether the job is an active mirror. Several of them may copy the same source to the same target."""
        return any(row.job == job and row.kind == "bucket.mirror" for row in self._meta.view.live_jobs())

    async def find_history(self, pair: BucketPair) -> TargetHistory | None:
        record = await self._histories.find(_name_pair(pair))
        return None if record is None else record.value

    async def save_history(self, pair: BucketPair, history: TargetHistory, fence: Fence) -> TargetHistory:
        """Stores and returns the history. Its `copied_until_ms` never decreases."""

        def merge(stored: TargetHistory | None) -> TargetHistory:
            return replace(history, copied_until_ms=max(history.copied_until_ms, (stored or history).copied_until_ms))

        return await self._histories.update(_name_pair(pair), merge, fence=fence)

    async def read_findings(self, job: JobId) -> Findings:
        record = await self._findings.find(job_name(job))
        return Findings() if record is None else record.value

    async def update_findings(self, fence: Fence, change: Callable[[Findings], Findings]) -> None:
        """Changes the findings of the job that holds `fence`. Writes nothing if they stay the same."""
        stored = await self.read_findings(fence.job)
        if (changed := change(stored)) != stored:
            _ = await self._findings.put(job_name(fence.job), changed, fence=fence)

    async def forget(self, pair: BucketPair, fence: Fence) -> None:
        """Removes the records of a cancelled mirror, so that the next one accepts the target as it is."""
        if (history := await self.find_history(pair)) and history.job == fence.job:
            _ = await self._histories.remove(_name_pair(pair), fence=fence)
        _ = await self._findings.remove(job_name(fence.job), fence=fence)


def read_local_findings(view: RecordCopy, job: JobId) -> Findings:
    """Returns a mirror's findings from this node's copy of the cluster-wide metadata."""
    path = f"{FINDINGS_KIND}/{job_name(job)}"
    return next((from_json(Findings, row.body) for row in view.records(path) if row.path == path), Findings())


def _name_pair(pair: BucketPair) -> str:
    return hashlib.sha256(json.dumps([pair.here, pair.remote, pair.there, pair.prefix]).encode()).hexdigest()
