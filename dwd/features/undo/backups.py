"""Chooses and opens the backup that supplies what a bucket's versions and trash no longer have."""

from contextlib import suppress

from dwd.base.errors import DwError, NotFound, SafetyRefused
from dwd.base.frozen import frozen
from dwd.base.ids import JobId, Stamp
from dwd.features.backup.capture.flush import force_flush_all
from dwd.features.backup.catalogue.entries import policies
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.repository.salvage.view import SalvageView
from dwd.features.backup.restore.core.spec import parse_spec
from dwd.features.backup.restore.history import Earlier, Restoration
from dwd.features.backup.restore.source import Source
from dwd.features.backup.restore.sources import Sources
from dwd.features.undo.spec import UndoSpec
from dwd.meta.core.control.rows import BucketRow

_HINT = "choose another repository with --repo, or pass --no-backup to use only the bucket's versions and trash"


@frozen
class RecoveryPoint:
    repo: str
    backup: str
    stamp: Stamp


async def choose_backup(
    sources: Sources, spec: UndoSpec, bucket: BucketRow
) -> tuple[RecoveryPoint, SalvageView] | None:
    """Returns the bucket's newest saved state from before `spec.since`, if there is one.

    Raises NotFound if the requested repository has none, SafetyRefused, and what reading a repository raises.
    """
    if spec.no_backup:
        return None
    covering = {
        record.value.repo
        async for record in policies(sources.dr).each()
        if record.value.scope.covers(spec.bucket, spec.prefix)
    }
    best: tuple[RecoveryPoint, SalvageView] | None = None
    for repo in [spec.repo] if spec.repo else sorted(covering):
        try:
            view = await _open_newest(sources, repo, spec)
        except DwError as error:
            error.hint = f"{error.hint}; or {_HINT}" if error.hint else _HINT
            raise
        if view and (best is None or view.stamp > best[0].stamp) and await _has_bucket(sources, repo, view, bucket):
            best = RecoveryPoint(repo=repo, backup=view.manifest.id, stamp=view.stamp), view
    if spec.repo and best is None:
        message = f"repository {spec.repo} has no backup of bucket {spec.bucket} from before that time"
        raise NotFound("undo.no_backup", message, hint=_HINT)
    return best


async def open_source(sources: Sources, point: RecoveryPoint, spec: UndoSpec, job: JobId) -> Source:
    """Opens the recovery point as the input of a restore."""
    record = Restoration(job=job, repo=point.repo, backup=point.backup, recovered=point.stamp, started=spec.since)
    return await sources.open(record, {"repo": point.repo, "bucket": spec.bucket, "prefix": spec.prefix})


async def _open_newest(sources: Sources, repo: str, spec: UndoSpec) -> SalvageView | None:
    reader, wanted = await sources.reader(repo), Stamp(spec.since - 1)
    scope = Scope(bucket=spec.bucket, prefix=spec.prefix)
    with suppress(NotFound):
        return await reader.view_at(wanted, scope=scope)
    await force_flush_all(sources.dr, repo, wanted)
    reached = [
        (min(window.last, wanted), window.policy)
        for window in await reader.list_restore_windows()
        if window.first <= wanted and window.scope.covers(spec.bucket, spec.prefix)
    ]
    if not reached:
        return None
    stamp, policy = max(reached)
    return await reader.view_at(stamp, policy=policy, scope=scope)


async def _has_bucket(sources: Sources, repo: str, view: SalvageView, bucket: BucketRow) -> bool:
    """Returns whether the backup has the bucket. Raises SafetyRefused if that was another user's bucket."""
    spec = parse_spec({"repo": repo, "bucket": bucket.name})
    source = Source(sources.dr, spec, view, job=JobId(0), started=view.stamp, earlier=Earlier())
    if (owner := await source.owner_of(bucket.name)) and not sources.dr.meta.view.has_owned(owner, bucket):
        message = f"bucket {bucket.name} belongs to {bucket.owner}, but to {owner} in repository {repo}"
        raise SafetyRefused("undo.other_owner", message, hint=_HINT)
    has_lost_settings = bool(view.doubts) and view.manifest.cluster == sources.dr.cluster
    return bool(owner) or (has_lost_settings and bucket.created <= view.stamp)
