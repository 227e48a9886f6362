"""Imports what others wrote to the target of an outward mirror, and nothing else.

An ordinary import would also bring back the mirror's own copies of objects that have since been deleted here. It would
also compare the clocks of two servers to find the newer object.
"""

from collections.abc import Sequence
from dataclasses import replace

from dwd.base.errors import InvalidArgument
from dwd.meta.jobs.kinds import RunningJob
from dwd.objects.s3client.ports import RemoteBucket, RemoteObject
from dwd.objects.transfer.bucket_pair import BucketPair, read_flag
from dwd.objects.transfer.contents import Passing, ignore_bytes
from dwd.objects.transfer.core.comparison import SyncAction, compare_head
from dwd.objects.transfer.core.differences import FOREIGN, DifferenceKind
from dwd.objects.transfer.core.marks import Marking, read_mark
from dwd.objects.transfer.core.progress import decode
from dwd.objects.transfer.core.target_history import TargetHistory
from dwd.objects.transfer.differences import Mismatch, ObjectComparison
from dwd.objects.transfer.mirror_records import MirrorRecords
from dwd.objects.transfer.mirror_spec import MirrorSpec
from dwd.objects.transfer.sweep import Sweep
from dwd.runtime.pacing import TokenBucket

RECENT_MS = 3_600_000
"""How long before the mirror was last in sync an object may have been brought back, to count in the result."""


async def require_history(records: MirrorRecords | None, pair: BucketPair) -> TargetHistory:
    """Returns the history of the outward mirror between these buckets. Raises InvalidArgument if there is none."""
    spec = MirrorSpec(between=pair, outward=True, every_seconds=0, deletes=False)
    if records and (history := await records.find_current_history(spec)):
        return history
    raise InvalidArgument(
        "transfer.arguments",
        f"there is no mirror from bucket {pair.here} to {pair.url}",
        hint="see `dwctl bucket mirrors`, or omit `--foreign-writes`",
    )


def compare_with_mirror(
    local: RemoteBucket, remote: RemoteBucket, history: TargetHistory, prefix: str, passing: Passing = ignore_bytes
) -> ObjectComparison:
    """Compares the two buckets as their outward mirror does."""
    compares_tags = not read_flag(history.arguments, "no_tags")
    return ObjectComparison(local, remote, prefix=prefix, history=history, compares_tags=compares_tags, passing=passing)


class ForeignWriteSweep(Sweep):
    """Copies the foreign writes from a mirror's target into its source. `sides` are the remote and the local bucket.

    A key that also changed here since the mirror was last in sync is kept, unless `replaces_newer` is set. The mark
    tells what an earlier sweep brought back from such a change.
    """

    def __init__(
        self,
        job: RunningJob,
        sides: tuple[RemoteBucket, RemoteBucket],
        history: TargetHistory,
        *,
        prefix: str,
        replaces_newer: bool,
        rate: TokenBucket | None,
    ) -> None:
        tally, marking = decode(job.cursor), Marking.WITHOUT_DIGESTS
        super().__init__(job, *sides, tally, prefix=prefix, replaces_newer=replaces_newer, rate=rate, marking=marking)
        self._comparison = compare_with_mirror(sides[1], sides[0], history, prefix, self._count_and_throttle)
        self._history = history
        self._planned: list[Mismatch] = []

    async def _sync_page(self, page: Sequence[RemoteObject]) -> None:
        local, remote = await self._find_in_target(page), {entry.key: entry for entry in page}
        found = await self._comparison.find_mismatches([(local.get(entry.key), entry) for entry in page])
        self._planned = [
            replace(
                mismatch,
                kind=DifferenceKind.NEWER if self._is_kept(mismatch) else mismatch.kind,
                source=remote[mismatch.key],
                target=mismatch.source,
                tags=mismatch.target.headers.tags if mismatch.target and mismatch.tags is not None else None,
                lacks_encryption=False,
            )
            for mismatch in found
            if mismatch.is_unsure or mismatch.kind in FOREIGN - {DifferenceKind.DELETED_THERE}
        ]
        keys = {mismatch.key for mismatch in self._planned}
        chosen = [entry for entry in page if entry.key in keys or await self._is_imported(entry, local.get(entry.key))]
        if chosen:
            await super()._sync_page(chosen)
        self.tally = replace(self.tally, after=page[-1].key)
        await self._report_page()

    def _is_kept(self, mismatch: Mismatch) -> bool:
        return mismatch.kind is DifferenceKind.CHANGED_BOTH and not self._replaces_newer

    async def _plan_copies(self, page: Sequence[RemoteObject]) -> list[Mismatch]:
        del page
        return self._planned

    async def _is_imported(self, entry: RemoteObject, local: RemoteObject | None) -> bool:
        """Returns whether an earlier sweep has brought this object back. It still counts in the job's result."""
        if local is None or (copy := await self._target.find(entry.key)) is None:
            return False
        since_ms, edits = self._history.in_step_ms - RECENT_MS, copy.tag_history.earlier if copy.tag_history else ()
        if not copy.client_tags_ms and any(edited_ms >= since_ms for edited_ms, _ in edits):
            return True
        is_recent_copy = copy.modified_unix_ms >= since_ms and read_mark(copy) is not None
        return is_recent_copy and compare_head(entry, copy) is SyncAction.SAME
