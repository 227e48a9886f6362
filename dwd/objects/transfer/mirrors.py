"""Lists the active mirror jobs, which keep one bucket in sync with another.

The jobs and their status come from this node's copy of the cluster-wide metadata.
"""

from collections.abc import Iterator
from dataclasses import field
from enum import StrEnum
from shlex import quote

from dwd.base.frozen import frozen
from dwd.base.ids import job_name
from dwd.base.json_form import from_json
from dwd.base.units import counted
from dwd.meta.core.control.job_rows import JobRow, JobState
from dwd.meta.jobs.core.retries import is_retrying
from dwd.meta.view import ControlView
from dwd.objects.transfer.core.progress import MirrorStatus, decode_status
from dwd.objects.transfer.core.target_history import TargetHistory
from dwd.objects.transfer.mirror_records import HISTORY_KIND, Findings, name_history, read_local_findings
from dwd.objects.transfer.mirror_spec import NAME, MirrorSpec, read_spec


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
        """The number of objects that cannot be copied or deleted."""
        status = self.following
        return max(self.findings.failed, 0 if status.next_ms else status.tally.trouble_count)

    @property
    def checked_ms(self) -> int:
        """When the last complete comparison with the target began, in Unix milliseconds. It is 0 before the first."""
        return self.following.began_ms if self.following.next_ms else self.findings.checked_ms

    @property
    def health(self) -> Health:
        if self.findings.overlap:
            return Health.OVERLAP
        if self.findings.foreign:
            return Health.FOREIGN_WRITES
        if self.troubles:
            return Health.INCOMPLETE
        is_working = self.job.state is JobState.RUNNING and not is_retrying(self.job.blocker)
        found = self.findings
        is_whole = not (found.has_gap or found.pending or (self.spec.outward and found.is_thorough))
        return Health.IN_SYNC if is_working and is_whole and self.following.in_step_ms else Health.UNKNOWN

    def measure_overdue_seconds(self, now_ms: int) -> float:
        """Returns by how much the lag exceeds what the mirror's interval explains. It is 0 before the first sync."""
        expected_seconds = 0 if self.spec.outward else 2 * self.spec.every_seconds
        return max(0.0, (self.following.lag_seconds(now_ms) or 0.0) - expected_seconds)

    def describe_pause(self) -> str:
        """Describes the decision that the mirror waits for, or returns an empty string."""
        if not self.findings.overlap or self.job.state is not JobState.PAUSED:
            return self.describe_foreign_writes()
        job = job_name(self.job.job)
        return (
            f"a decision: {self.findings.overlap}. To move this mirror, run `dwctl job cancel {job}` and start a new "
            f"one. To go on once the overlap has ended, run `dwctl job resume {job}`."
        )

    def describe_foreign_writes(self) -> str:
        """Does what `describe_pause` does, for keys that are held back."""
        if not self.findings.foreign:
            return ""
        job, count = job_name(self.job.job), counted(self.findings.foreign, "object", commas=True)
        keep = f"To keep the changes, run `dwctl job cancel {job}`"
        if self.spec.outward:
            keep = (
                f"To keep what they wrote, run `dwctl bucket resolve {job} --keep target`; "
                "what they deleted is then copied again, unless you delete it in the source"
            )
        return (
            f"a decision: others changed {count} in the target, such as "
            f"{', '.join(map(repr, self.findings.foreign_keys))}. List them with `dwctl bucket compare {job}`. "
            f"{keep}. To overwrite the changes, run `dwctl bucket resolve {job} --keep source`."
        )


def list_mirrors(view: ControlView) -> Iterator[Mirror]:
    """Yields the active mirrors, oldest first."""
    for row in view.live_jobs():
        if row.kind == NAME:
            yield read_mirror(view, row)


def list_restored_mirrors(view: ControlView) -> Iterator[MirrorSpec]:
    """Yields the mirrors that a backup has brought, and that nobody has started yet."""
    live = {name_history(mirror.spec) for mirror in list_mirrors(view)}
    for row in view.records(f"{HISTORY_KIND}/"):
        if (arguments := from_json(TargetHistory, row.body).arguments) and row.path.partition("/")[2] not in live:
            yield read_spec(arguments)


def format_start_command(spec: MirrorSpec) -> str:
    pair = spec.between
    sides = [pair.here, quote(f"s3://{pair.there}/{pair.prefix}")]
    flags = {"--delete": spec.deletes, "--versions": spec.versions, "--no-tags": not spec.tags}
    flags |= {"--no-encryption": not spec.encryption}
    options = [f"--remote {quote(pair.remote)} --every {spec.every_seconds}s", *filter(flags.get, flags)]
    options += [f"--rate {pair.rate}"] if pair.rate else []
    return " ".join(["dwctl bucket mirror", *(sides if spec.outward else reversed(sides)), *options])


def read_mirror(view: ControlView, row: JobRow) -> Mirror:
    spec = read_spec({argument.name: argument.value for argument in row.arguments})
    return Mirror(job=row, spec=spec, following=decode_status(row.cursor), findings=read_local_findings(view, row.job))
