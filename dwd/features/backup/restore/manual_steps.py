"""Lists the steps that operators must still take before a restored cluster replaces the lost one."""

from __future__ import annotations

from collections.abc import Iterator

from dwd.features.backup.core.control_kinds import Resumed, saved_kind, to_do
from dwd.features.backup.core.saved_control import SavedControl
from dwd.features.backup.restore.core.spec import time_of
from dwd.features.backup.restore.records import paused_summary
from dwd.features.backup.restore.settings import ACTING
from dwd.features.backup.restore.source import Source

_NO_RECORDS = (
    "this backup holds no alert channels, rule changes, SIEM sinks, grants, frameworks, settings of buckets"
    " (such as auditing) or backup policies: set them again"
)


def manual_steps(source: Source, control: SavedControl) -> tuple[str, ...]:
    """Returns one sentence for each task. Only a restore of another cluster's accounts leaves any."""
    if not source.spec.accounts or source.view.manifest.cluster == source.dr.cluster:
        return ()
    return tuple(dict.fromkeys(_tasks(source, control)))


def _tasks(source: Source, control: SavedControl) -> Iterator[str]:
    spec, paths = source.spec, [one.path for one in control.records.records] if control.records else []
    if spec.connect:
        paths = [one for one in paths if (fate := saved_kind(one)) and fate.resumed is not Resumed.ON_CONNECT]
    held = [paused_summary(paths)]
    if not spec.connect:
        held += [f"remote ({len(control.remotes):,})"] if control.remotes else []
        held += sorted({kind for bucket in control.buckets for kind, _ in bucket.documents if kind in ACTING})
    resumed = f"; that resumes: {listed}" if (listed := ", ".join(filter(None, held))) else ""
    yield f"once the old cluster is gone for good, run `dwctl backup take-over {spec.repo}`{resumed}"
    if control.records is None:
        yield (
            "this backup is of one bucket, and holds nothing else" if source.view.manifest.scope.bucket else _NO_RECORDS
        )
    else:
        yield from map(to_do, control.records.left_out)
    if spec.is_of_latest:
        yield (
            f"check that the old cluster saved nothing after {time_of(source.view.stamp)}:"
            " an older copy of a repository looks complete"
        )
    for key, value in control.local_settings:
        yield f"the setting {key} was {value}, which may not fit this cluster: see `dwctl settings set`"
