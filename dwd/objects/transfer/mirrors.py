"""Lists the active mirror jobs, which keep one bucket in sync with another.

The jobs and their status come from this node's copy of the cluster-wide metadata.
"""

from __future__ import annotations

from collections.abc import Iterator

from dwd.base.frozen import frozen
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.view import ControlView
from dwd.objects.transfer.core.progress import MirrorStatus, decode_status
from dwd.objects.transfer.mirror_job import NAME, MirrorSpec, read_spec


@frozen
class Mirror:
    """An active mirror job with its arguments and status."""

    job: JobRow
    spec: MirrorSpec
    following: MirrorStatus


def list_mirrors(view: ControlView) -> Iterator[Mirror]:
    """Yields the active mirrors, oldest first."""
    for row in view.live_jobs():
        if row.kind == NAME:
            spec = read_spec({argument.name: argument.value for argument in row.arguments})
            yield Mirror(job=row, spec=spec, following=decode_status(row.cursor))
