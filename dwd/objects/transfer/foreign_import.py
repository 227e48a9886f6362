"""Imports what others wrote to the target of a paused mirror, and nothing else.

An ordinary import would also bring back the mirror's own copies of objects that have since been deleted here. It would
also compare the clocks of two servers to find the newer object.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import JobId
from dwd.meta.jobs.kinds import RunningJob
from dwd.objects.s3client.ports import RemoteBucket, RemoteObject
from dwd.objects.transfer.bucket_pair import BucketPair
from dwd.objects.transfer.core.comparison import SyncAction, compare_head
from dwd.objects.transfer.core.differences import FOREIGN, DifferenceKind
from dwd.objects.transfer.core.progress import decode
from dwd.objects.transfer.core.target_history import TargetHistory
from dwd.objects.transfer.differences import ObjectComparison
from dwd.objects.transfer.mirror_records import MirrorRecords
from dwd.objects.transfer.sweep import Due, Sweep
from dwd.runtime.pacing import TokenBucket


@frozen
class PausedMirror:
    pair: BucketPair
    history: TargetHistory
    paused_ms: int


async def require_paused_mirror(records: MirrorRecords | None, pair: BucketPair) -> PausedMirror:
    """Returns the mirror between these buckets. Raises InvalidArgument unless it has paused for foreign writes."""
    if records and (history := await records.find_history(pair)):
        findings = await records.read_findings(JobId(history.job))
        if findings.foreign:
            return PausedMirror(pair=pair, history=history, paused_ms=findings.paused_ms)
    raise InvalidArgument(
        "transfer.arguments",
        f"no mirror from bucket {pair.here} to {pair.url} has paused for foreign writes",
        hint="use the command that `dwctl bucket mirrors` shows, or omit `--foreign-writes`",
    )


class ForeignWriteSweep(Sweep):
    """Copies the foreign writes from a mirror's target into its source. `sides` are the remote and the local bucket.

    A key that also changed here since the mirror was last in sync is kept, unless `replaces_newer` is set. The mark
    tells what an earlier sweep brought back from such a change.
    """

    marks_copies = True

    def __init__(
        self,
        job: RunningJob,
        sides: tuple[RemoteBucket, RemoteBucket],
        mirror: PausedMirror,
        *,
        replaces_newer: bool,
        rate: TokenBucket | None,
    ) -> None:
        (remote, local), prefix = sides, mirror.pair.prefix
        super().__init__(job, *sides, decode(job.cursor), prefix=prefix, replaces_newer=replaces_newer, rate=rate)
        self._comparison = ObjectComparison(local, remote, prefix=prefix, history=mirror.history)
        self._paused_ms = mirror.paused_ms
        self._planned: tuple[list[Due], list[RemoteObject]] = [], []

    async def _sync_page(self, page: Sequence[RemoteObject]) -> None:
        local = await self._find_in_target(page)
        differences = await self._comparison.compare_pairs([(local.get(entry.key), entry) for entry in page])
        kinds = {difference.key: difference.kind for difference in differences if difference.kind in FOREIGN}
        kept = set() if self._replaces_newer else {key for key in kinds if kinds[key] is DifferenceKind.CHANGED_BOTH}
        wanted = kinds.keys() - kept
        due = [Due(wanted=entry, there=local.get(entry.key)) for entry in page if entry.key in wanted]
        self._planned = due, [entry for entry in page if entry.key in kept]
        chosen = [entry for entry in page if entry.key in kinds or await self._is_imported(entry, local.get(entry.key))]
        if chosen:
            await super()._sync_page(chosen)
        self.tally = replace(self.tally, after=page[-1].key)
        await self._report_page()

    async def _plan_copies(self, page: Sequence[RemoteObject]) -> tuple[list[Due], list[RemoteObject]]:
        del page
        return self._planned

    async def _is_imported(self, entry: RemoteObject, local: RemoteObject | None) -> bool:
        """Returns whether an earlier sweep has brought this object back. It still counts in the job's result."""
        if local is None or local.modified_unix_ms < self._paused_ms:
            return False
        return compare_head(entry, await self._target.find(entry.key)) is SyncAction.SAME
