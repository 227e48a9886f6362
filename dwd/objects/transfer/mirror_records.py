"""Stores what a mirror must remember beyond its job's cursor, whose format release 1.5 must still be able to read."""

import hashlib
import json
from collections.abc import Callable, Mapping
from dataclasses import field, replace

from dwd.base import gates
from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, JobId, job_name
from dwd.base.json_form import from_json
from dwd.meta.client import MetaClient
from dwd.meta.core.command_versions import version_needed_error
from dwd.meta.core.control.job_rows import JobRow, JobState
from dwd.meta.core.fencing import Fence
from dwd.meta.jobs.kinds import RunningJob
from dwd.meta.records import RecordCopy, Records
from dwd.objects.s3client.ports import RemoteBucket
from dwd.objects.transfer.core.backlog import Cause, PendingKey
from dwd.objects.transfer.core.progress import OpenUpload, decode_status
from dwd.objects.transfer.core.target_history import CLOCK_SKEW_MS_MAX, TargetHistory
from dwd.objects.transfer.mirror_spec import NAME, MirrorSpec, read_spec

HISTORY_KIND, FINDINGS_KIND = "mirror.target", "mirror.findings"


@frozen
class Findings:
    """What a mirror has found, and how far it has read. Times are Unix milliseconds."""

    failed: int = 0
    """The number of objects that cannot be copied or deleted."""
    foreign: int = 0
    """The number of keys that are held back, because others changed them in the target."""
    foreign_keys: tuple[str, ...] = ()
    """The first few of them."""
    overlap: str = ""
    """If the mirror has paused because it cannot share its target with another job: with which, and what to do."""
    pending: tuple[PendingKey, ...] = ()
    uploads: tuple[OpenUpload, ...] = ()
    """The open uploads. The job's cursor learns of them sooner, but has room for only a few."""
    unlisted: Mapping[Cause, int] = field(default_factory=dict)
    """The numbers of pending keys for which there was no room."""
    recounted: Mapping[Cause, int] = field(default_factory=dict)
    """During a check, what `unlisted` was before it."""
    positions: Mapping[int, int] = field(default_factory=dict)
    wants_check: bool = False
    """Whether a check must begin as soon as none is running."""
    has_gap: bool = False
    """Whether changes may have been missed, which only a thorough check that begins later can find."""
    is_thorough: bool = False
    """Whether the running check compares all headers and tags."""
    thorough_ms: int = 0
    checked_ms: int = 0
    """When the last complete check began. `thorough_ms` is that of the last thorough one."""
    began_remote_ms: int = 0
    remote_ms: int = 0
    """The remote's time when the running check began, and when the last one began that left no key unlisted."""
    same_source_ms: int = 0
    """The latest time of the remote at which its bucket is known to be the one that an inward mirror has copied."""
    objects: int = 0
    objects_peak: int = 0
    """An estimate of the objects in an outward mirror's source, and its highest value since the last check."""


class MirrorRecords:
    """Reads and writes the records of mirrors.

    A target's history is named after the two buckets, not the job. Backups include it, but not jobs. So a mirror that
    is started again on a restored cluster finds the history of its predecessor.
    """

    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._histories = Records(HISTORY_KIND, TargetHistory, meta=meta, clock=clock)
        self._findings = Records(FINDINGS_KIND, Findings, meta=meta, clock=clock)
        self._meta, self._clock = meta, clock

    def require_gate(self, what: str, gate: int) -> None:
        """Raises unless the cluster's active version has reached the gate."""
        if self._meta.version(CONTROL_GROUP) < gate:
            raise version_needed_error(what, gate)

    def marks_all_copies(self) -> bool:
        """Returns whether no node of release 1.5, which marks only outward copies, can run a mirror any longer."""
        return self._meta.version(CONTROL_GROUP) >= gates.REMOTE_OPTIONS

    def find_live_job(self, job: int) -> JobRow | None:
        return next((row for row in self._meta.view.live_jobs() if row.job == job and row.kind == NAME), None)

    async def find_history(self, spec: MirrorSpec) -> TargetHistory | None:
        record = await self._histories.find(name_history(spec))
        return None if record is None else record.value

    async def find_current_history(self, spec: MirrorSpec) -> TargetHistory | None:
        """Returns the history of an active mirror, with the time at which that mirror was last in sync."""
        if (history := await self.find_history(spec)) is None or (row := self.find_live_job(history.job)) is None:
            return None
        return history.as_of(decode_status(row.cursor).in_step_ms, outward=spec.outward)

    async def accept_target(
        self, spec: MirrorSpec, job: JobId, target: RemoteBucket, *, waits: bool = True
    ) -> TargetHistory:
        """Lets a new mirror replace what the target holds now. An existing history is kept, with the earlier time.

        With `waits`, every write after the call is protected.
        """
        accepted_ms = await target.mark_time(spec.between.prefix, waits=waits)
        is_unmarked = not (spec.outward or self.marks_all_copies())
        new = TargetHistory(job=job, accepted_ms=accepted_ms, has_unmarked_copies=is_unmarked)

        def merge(stored: TargetHistory | None) -> TargetHistory:
            return replace(stored, accepted_ms=min(stored.accepted_ms, accepted_ms)) if stored else new

        return await self._histories.update(name_history(spec), merge)

    async def take_up(self, spec: MirrorSpec, job: RunningJob, target: RemoteBucket) -> None:
        """Prepares the history for a node that has just leased the job."""
        began_ms, history = decode_status(job.cursor).began_ms, await self.find_history(spec)
        if history is None and began_ms:  # an earlier release kept no history for it
            history = TargetHistory(job=job.id, accepted_ms=began_ms - CLOCK_SKEW_MS_MAX, has_unmarked_copies=True)
        elif history is None:  # the request that started the job does the waiting
            history = await self.accept_target(spec, job.id, target, waits=False)
        # A restored cluster numbers its jobs anew, so the history may name this job although it has not begun.
        is_inherited = bool(history.arguments) and not began_ms
        is_restored = is_inherited if history.job == job.id else self.find_live_job(history.job) is None
        if is_restored or (began_ms and not history.resumed_ms):
            resumed_ms = await target.mark_time(spec.between.prefix)
            history = replace(history, resumed_ms=resumed_ms, resumed_until_ms=history.copied_until_ms)
        taken = replace(
            history,
            job=job.id,
            deletes=spec.deletes,
            is_restored=history.is_restored or is_restored,
        )
        if is_restored:  # backups omit the time of the newest copy
            taken = replace(taken, copied_until_ms=max(history.copied_until_ms, self._clock.unix_ms()))

        def merge(stored: TargetHistory | None) -> TargetHistory:
            stored = stored or taken
            return replace(
                taken,
                accepted_ms=min(taken.accepted_ms, stored.accepted_ms),
                copied_until_ms=max(taken.copied_until_ms, stored.copied_until_ms),
            )

        _ = await self._histories.update(name_history(spec), merge, fence=job.fence)

    async def update_history(
        self, spec: MirrorSpec, change: Callable[[TargetHistory], TargetHistory], fence: Fence
    ) -> None:
        """Changes an existing history. Writes nothing if it stays the same."""
        if (known := await self.find_history(spec)) is not None and change(known) != known:
            _ = await self._histories.update(name_history(spec), lambda stored: change(stored or known), fence=fence)

    async def read_findings(self, job: JobId) -> Findings:
        record = await self._findings.find(job_name(job))
        return Findings() if record is None else record.value

    async def save_findings(self, findings: Findings, fence: Fence) -> None:
        _ = await self._findings.put(job_name(fence.job), findings, fence=fence)

    async def forget_history(self, spec: MirrorSpec, fence: Fence) -> None:
        """Removes the history of a cancelled mirror, so that the next one accepts the target as it is."""
        if (history := await self.find_history(spec)) and history.job == fence.job:
            if twin := self._find_twin(spec, fence.job):
                await self.update_history(spec, lambda old: replace(old, job=twin), fence)
            else:
                _ = await self._histories.remove(name_history(spec), fence=fence)

    async def forget_findings(self, fence: Fence) -> None:
        _ = await self._findings.remove(job_name(fence.job), fence=fence)

    def _find_twin(self, spec: MirrorSpec, job: JobId) -> JobId | None:
        """Returns another active mirror between the same buckets. The two share a history."""
        for row in self._meta.view.live_jobs():
            if row.kind == NAME and row.job != job and row.state is not JobState.CANCELLING:
                other = read_spec({argument.name: argument.value for argument in row.arguments})
                if name_history(other) == name_history(spec):
                    return row.job
        return None


def list_open_uploads(cursor: bytes, findings: Findings) -> dict[str, OpenUpload]:
    """Returns the uploads that a mirror has recorded, by name."""
    return {upload.name: upload for upload in (*findings.uploads, *decode_status(cursor).tally.uploads)}


def read_local_findings(view: RecordCopy, job: JobId) -> Findings:
    """Returns a mirror's findings from this node's copy of the cluster-wide metadata."""
    path = f"{FINDINGS_KIND}/{job_name(job)}"
    return next((from_json(Findings, row.body) for row in view.records(path) if row.path == path), Findings())


def name_history(spec: MirrorSpec) -> str:
    pair, direction = spec.between, [] if spec.outward else ["inward"]
    names = [pair.here, pair.remote, pair.there, pair.prefix, *direction]
    return hashlib.sha256(json.dumps(names).encode()).hexdigest()
