"""Lists the active mirror jobs, which keep one bucket in sync with another.

The jobs and their status come from this node's copy of the cluster-wide metadata.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import field
from enum import StrEnum
from shlex import quote

from dwd.base.frozen import frozen
from dwd.base.ids import job_name
from dwd.base.units import counted
from dwd.meta.core.control.job_rows import JobRow, JobState
from dwd.meta.jobs.core.retries import is_retrying
from dwd.meta.view import ControlView
from dwd.objects.transfer.core.progress import MirrorStatus, decode_status
from dwd.objects.transfer.foreign_writes import SURVEYING
from dwd.objects.transfer.mirror_job import NAME, MirrorSpec, read_spec
from dwd.objects.transfer.mirror_records import Findings, read_local_findings


class Health(StrEnum):
    """What a mirror found when it last compared its target."""

    IN_SYNC = "in sync"
    INCOMPLETE = "incomplete"
    FOREIGN_WRITES = "foreign writes"
    OVERLAP = "overlap"
    UNKNOWN = "unknown"
    """The mirror has not finished a pass yet, or it cannot look at present."""


@frozen
class Mirror:
    """An active mirror job with its arguments and status."""

    job: JobRow
    spec: MirrorSpec
    following: MirrorStatus
    findings: Findings = field(default_factory=Findings)

    @property
    def troubles(self) -> int:
        """The number of objects that failed. During a pass, the failures of the previous one still count."""
        status = self.following
        is_resolved = status.next_ms or status.in_step_ms >= self.findings.failed_ms
        return max(status.tally.trouble_count, 0 if is_resolved else self.findings.failed)

    @property
    def checked_ms(self) -> int:
        """When the last complete comparison with the target began, in Unix milliseconds. It is 0 before the first."""
        status = self.following
        return status.began_ms if status.next_ms else max(status.in_step_ms, self.findings.failed_ms)

    @property
    def health(self) -> Health:
        if self.findings.overlap:
            return Health.OVERLAP
        if self.findings.foreign:
            return Health.FOREIGN_WRITES
        if self.troubles:
            return Health.INCOMPLETE
        is_working = self.job.state is JobState.RUNNING and not is_retrying(self.job.blocker)
        is_surveying = self.job.blocker == SURVEYING
        return Health.IN_SYNC if is_working and self.following.in_step_ms and not is_surveying else Health.UNKNOWN

    def describe_pause(self) -> str:
        """Describes why the mirror has paused, and the ways to go on. Returns an empty string if it has not."""
        if not self.findings.overlap or self.job.state is not JobState.PAUSED:
            return self.describe_foreign_writes()
        job = job_name(self.job.job)
        return (
            f"a decision: {self.findings.overlap}. To move this mirror, run `dwctl job cancel {job}` and start a new "
            f"one. To go on once the overlap has ended, run `dwctl job resume {job}`."
        )

    def describe_foreign_writes(self) -> str:
        """Does what `describe_pause` does, for a pause that is due to foreign writes."""
        if not self.findings.foreign or self.job.state is not JobState.PAUSED:
            return ""
        job, pair = job_name(self.job.job), self.spec.between
        url, remote = quote(f"s3://{pair.there}/{pair.prefix}"), f"--remote {quote(pair.remote)}"
        options = f"--every {self.spec.every_seconds}s" + (" --delete" if self.spec.deletes else "")
        options += f" --rate {pair.rate}" if pair.rate else ""
        count, keys = counted(self.findings.foreign, "object", commas=True), map(repr, self.findings.foreign_keys)
        return (
            f"a decision: others changed {count} in the target, such as {', '.join(keys)}. "
            f"List them with `dwctl bucket compare {job}`. "
            f"To keep the changes, run `dwctl bucket import {url} {pair.here} {remote} --foreign-writes`, "
            f"and then `dwctl job resume {job}`, which copies deleted objects to the target again. "
            f"To overwrite them, run `dwctl job cancel {job}`, "
            f"and once it has ended, `dwctl bucket mirror {pair.here} {url} {remote} {options}`."
        )


def list_mirrors(view: ControlView) -> Iterator[Mirror]:
    """Yields the active mirrors, oldest first."""
    for row in view.live_jobs():
        if row.kind == NAME:
            yield read_mirror(view, row)


def read_mirror(view: ControlView, row: JobRow) -> Mirror:
    spec = read_spec({argument.name: argument.value for argument in row.arguments})
    return Mirror(job=row, spec=spec, following=decode_status(row.cursor), findings=read_local_findings(view, row.job))
