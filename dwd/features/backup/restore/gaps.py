"""Finds the objects that a bucket lacks because a restore has not written them yet, or has lost them.

The names of those objects are not stored, because there may be as many as the backup has. A version is missing if the
backup has it, the cluster does not, and no client has deleted it since the restore began. The restore's tracker knows
the deletions.

Invariant: whatever cannot be decided counts as missing.
"""

from collections.abc import Mapping, Sequence
from contextlib import aclosing
from dataclasses import replace

from dwd.base.frozen import frozen
from dwd.base.ids import JobId, Stamp, job_name, stamp_from_unix_ms
from dwd.base.versions import LATEST, NULL_VERSION, Versioning
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import VersionName
from dwd.features.backup.repository.archive import FOR_EVER
from dwd.features.backup.restore.attempts import list_attempts, list_open_restores
from dwd.features.backup.restore.core.items import Item
from dwd.features.backup.restore.core.spec import RestoreSpec, format_abandon_command, parse_spec
from dwd.features.backup.restore.history import Damage, Earlier, find_local_record, list_incomplete_restores
from dwd.features.backup.restore.losses import list_lost_ranges
from dwd.features.backup.restore.missing import explain_absence
from dwd.features.backup.restore.outcome import NEEDS_REVIEW
from dwd.features.backup.restore.source import BATCH_OBJECT_BYTES, Source
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.replication.rows import Content, Slot
from dwd.meta.core.shard.restore.commands import SoughtVersion
from dwd.meta.restore_targets import Lack, RestorePlace
from dwd.objects.restores_port import ALL_VERSIONS, NOT_HERE_YET, OBJECT_LOST, KeySpan, MissingObject, end_of_prefix
from dwd.regions.replication.shard_config import try_get_replication

GAPS_MAX = 64
"""The most restores that can be open at once. Their records have to fit in one page."""


@frozen
class Gap:
    """A restore whose target may lack objects."""

    job: JobId
    arguments: Mapping[str, str]
    spec: RestoreSpec
    tracker: JobId | None
    """The tracker that has all deletions since the restore began, if there is one."""
    has_buckets: bool
    """Whether the restore has created the saved buckets."""
    stopped: Stamp | None = None
    """When its job ended."""
    loss: Damage | None = None
    """What it lacks, if it has come to its end."""
    has_lost_changes: bool = False
    """Whether the latest changes are lost, so that any key may be missing."""

    @property
    def has_unknown_names(self) -> bool:
        return self.has_lost_changes or (self.loss is not None and self.loss.has_lost_names)

    @property
    def lack(self) -> Lack:
        if self.stopped is not None:
            return Lack.STOPPED if self.loss is None else Lack.LOST
        return Lack.OBJECTS

    def concerns(self, row: BucketRow) -> bool:
        """Returns False for other buckets, including one that has taken the name of a restored and deleted one."""
        is_namesake = self.has_buckets and self.stopped is not None and row.created > self.stopped
        return self.spec.target.bucket in {"", row.name} and not is_namesake

    def list_saved_ranges(self, bucket: str, spans: Sequence[KeySpan]) -> list[tuple[VersionName, VersionName]]:
        """Returns the bounds of those names in the backup that may be missing from these spans of the bucket."""
        prefix, ranges = self.spec.target.prefix, []
        for span in spans:
            if (start := max(span.start, prefix)) < (end := min(span.end, end_of_prefix(prefix))):
                after, last = (self._name_origin(bucket, key) for key in (start, end))
                if self.loss and not self.has_unknown_names:
                    after, last = max(after, self.loss.first or last), min(last, self.loss.last or after)
                ranges += [(after, last)] if after < last else []
        return ranges

    def make_error(self, subject: str, *, is_certain: bool = True) -> MissingObject:
        """Builds the error for something that is missing. The remedy is in the message: S3 clients show no hint."""
        job, abandon = job_name(self.job), f"`{format_abandon_command(self.arguments)}`"
        if self.loss is not None:
            message = (
                f"{subject} {'was' if is_certain else 'may have been'} lost in restore {job}; an operator can restore "
                "it from another backup, or accept the loss"
            )
            return MissingObject(OBJECT_LOST, message, hint=f"see `dwctl backup missing {job}`; {abandon} accepts it")
        message = f"{subject} {'has' if is_certain else 'may have'} yet to be restored by {job}"
        if self.stopped is None:
            return MissingObject(NOT_HERE_YET, message, hint="try again")
        message += ", which has stopped; an operator can start it again, or abandon it"
        return MissingObject(NOT_HERE_YET, message, hint=f"{abandon} abandons it")

    def _name_origin(self, bucket: str, key: str) -> VersionName:
        saved_bucket, saved_key = self.spec.origin_of(bucket, key)
        return VersionName(bucket=saved_bucket, key=saved_key, version=0)


def list_gaps(dr: DrContext) -> list[Gap]:
    """Returns the restores whose targets may lack objects, from this node's copy of the cluster state."""
    attempts, gaps = list_attempts(dr), list[Gap]()
    closed = {attempt.tracker for attempt in attempts if attempt.untracked}
    trackers = {attempt.job: attempt.tracker for attempt in attempts if attempt.tracker not in closed}
    for attempt in list_open_restores(dr):
        spec, row = parse_spec(attempt.arguments), dr.meta.view.job(attempt.job)
        record, is_running = find_local_record(dr, attempt.job), bool(row and not row.is_finished)
        stopped = row.updated if row else FOR_EVER  # the time is forgotten together with the job
        if spec.fills_target or (is_running and spec.only and spec.writes_for_clients):
            gaps.append(
                Gap(
                    job=attempt.job,
                    arguments=attempt.arguments,
                    spec=spec,
                    tracker=trackers.get(attempt.job),
                    has_buckets=bool(record and (record.settled or record.earlier.settled)),
                    stopped=None if is_running else stopped,
                )
            )
    for entry in list_incomplete_restores(dr):
        record = find_local_record(dr, entry.job)
        if record and record.arguments and record.proof and entry.summary != NEEDS_REVIEW:
            arguments = {**record.arguments, "repo": entry.repo}
            if (spec := parse_spec(arguments)).fills_target:
                gaps.append(
                    Gap(
                        job=entry.job,
                        arguments=arguments,
                        spec=spec,
                        tracker=trackers.get(entry.job),
                        has_buckets=True,
                        stopped=stamp_from_unix_ms(record.ended_unix_ms + 1),
                        loss=record.proof.damage,
                        has_lost_changes=bool(record.lost_changes),
                    )
                )
    return gaps


def list_places(dr: DrContext) -> list[RestorePlace]:
    """Returns the targets that are incomplete as a whole. Selective restores and deleted buckets are left out."""
    places = []
    for gap in list_gaps(dr):
        record = find_local_record(dr, gap.job)
        target = record.saved_scope if record and not gap.spec.target.bucket else gap.spec.target
        row = dr.meta.view.bucket(target.bucket) if target.bucket else None
        is_gone = target.bucket and (not gap.concerns(row) if row else gap.has_buckets and gap.stopped is not None)
        if gap.spec.fills_target and not is_gone:
            place = RestorePlace(
                job=gap.job, bucket=target.bucket, prefix=target.prefix, lack=gap.lack, has_buckets=gap.has_buckets
            )
            if gap.loss and not gap.has_unknown_names:
                first, last = (_locate_bound(dr, gap.spec, name) for name in (gap.loss.first, gap.loss.last))
                place = replace(place, first=first, last=last)
            places.append(place)
    return places


def _locate_bound(dr: DrContext, spec: RestoreSpec, saved: VersionName | None) -> tuple[str, str]:
    """Returns a bucket and key prefix in the target. It names a key only if all regions may have that key."""
    if saved is None:
        return "", ""
    bucket = spec.bucket_for(saved.bucket)
    settings = try_get_replication(dr.meta.view, bucket)
    is_everywhere = settings is not None and not (settings.regions or settings.rules)
    return bucket, spec.key_for(saved.key) if is_everywhere and saved.key.startswith(spec.scope.prefix) else ""


class GapSearch:
    """Searches one bucket for what one restore has not written. Raises what reading the repository raises."""

    def __init__(self, gap: Gap, source: Source, row: BucketRow) -> None:
        self._gap, self._row, self._restore = gap, row, source
        # The job's own tracker may be closed, and it also records writes, which the cluster's state shows anyway.
        earlier = Earlier(tracker=gap.tracker)
        self._source = Source(source.dr, gap.spec, source.view, job=JobId(0), started=source.started, earlier=earlier)

    async def is_foreign(self) -> bool:
        """Returns whether another user has created a bucket of this name, which the restore will not write to."""
        row, restore = self._row, self._restore
        if row.created <= restore.started or self._gap.loss:
            return False
        owner = await restore.owner_of(self._gap.spec.scope.bucket or row.name)
        return bool(owner) and not restore.dr.meta.view.has_owned(owner, row)

    async def find_missing(self, after: VersionName, last: VersionName, version: int) -> Item | None:
        """Returns a missing item between two saved names. `version` is as for `Restores.require_complete`."""
        async with aclosing(self._source.scan_range(after, last, lambda: BATCH_OBJECT_BYTES)) as scan:
            async for batch, _ in scan:
                items = [self._fit(item) for item in batch if not item.is_conflict_record and not item.absence]
                if version == LATEST:
                    missing = await self._find_missing_object([i for i in items if i.resume or self._gap.spec.only])
                else:
                    missing = await self._find_absent([i for i in items if version in {ALL_VERSIONS, i.slot.name}])
                if missing:
                    return missing
        return None

    async def has_lost_names(self, after: VersionName, last: VersionName) -> bool:
        """Returns whether unknown versions may be missing between two names, which `find_missing` has searched."""
        restore = self._restore
        if not (self._gap.has_lost_changes or list_lost_ranges(self._source, after, last)):
            return False
        # A loss of all names does not reach the buckets that the cluster had, and the backup did not.
        is_saved = bool(await restore.owner_of(after.bucket) or restore.view.doubts)
        return is_saved or bool(self._gap.spec.scope.bucket) or self._row.created > restore.started

    async def was_deleted(self, key: str) -> bool:
        """Returns whether a client has deleted the key, or a version of it, since the restore began."""
        (latest,) = await self._source.inspect(self._row.name, [SoughtVersion(slot=Slot(key=key, name=LATEST))])
        return latest.touched or bool(latest.content and latest.content.modified > self._source.started)

    def _fit(self, item: Item) -> Item:
        is_unnamed = self._row.versioning is Versioning.OFF
        return replace(item, slot=replace(item.slot, name=NULL_VERSION)) if is_unnamed else item

    async def _find_absent(self, items: Sequence[Item]) -> Item | None:
        states = await self._source.inspect(self._row.name, [item.version_lookup for item in items])
        for item, state in zip(items, states, strict=True):
            if state.content is None and not state.touched and await self._cannot_be_deleted(item):
                return item
        return None

    async def _cannot_be_deleted(self, item: Item) -> bool:
        """Without a tracker, an ended restore has written all that the repository can supply, so that was deleted."""
        gap = self._gap
        return gap.loss is None or gap.tracker is not None or bool(await explain_absence(self._source, item.saved))

    async def _find_missing_object(self, items: Sequence[Item]) -> Item | None:
        """Takes the latest saved versions of keys. Returns one that clients should see, where they see nothing."""
        items = [item for item in items if not item.content.marker]
        shown = await self._source.inspect(self._row.name, [item.latest_lookup for item in items])
        for item, latest in zip(items, shown, strict=True):
            if (current := latest.content) is None or (current.marker and self._is_provisional(current, item)):
                if await self._find_absent([item]):
                    return item
                if current and self._is_to_be_overwritten(current, item):
                    return item
                if current is None and item.saved.versioned and (older := await self._find_older(item)):
                    return older
        return None

    def _is_provisional(self, marker: Content, item: Item) -> bool:
        """Returns whether the delete marker gives way to the item. One that stands in for it may be just newer."""
        return marker.modified <= item.content.modified + 1 or self._is_to_be_overwritten(marker, item)

    def _is_to_be_overwritten(self, marker: Content, item: Item) -> bool:
        return self._gap.spec.overwrite and item.content.modified < marker.modified < self._source.started

    async def _find_older(self, deleted: Item) -> Item | None:
        """Returns a missing version that takes the place of a key's latest one, which a client has deleted."""
        name = replace(deleted.saved.name, version=0)
        return await self.find_missing(name, replace(name, key=name.key + "\0"), ALL_VERSIONS)
