"""Scans one page of a bucket in one shard for lifecycle actions that are due."""

from __future__ import annotations

from dataclasses import replace

from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, Stamp, stamp_ms, stamp_of
from dwd.base.versions import Versioning
from dwd.base.work import Work
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.commands import AgedVersion, AgedVersions
from dwd.meta.core.shard.queries import ListUploads
from dwd.meta.core.shard.rows import UploadRow
from dwd.objects.class_retention import retention_classes, with_class_lock
from dwd.objects.core.headers import decode_more
from dwd.objects.core.lifecycle_actions import STANDARD, Calendar, Due, VersionFacts, aborts, due_action
from dwd.objects.core.lifecycle_rules import Rules
from dwd.objects.lifecycle.core.passes import Part, Pass, Stretch, stretches, traces
from dwd.runtime.turns import in_turns

JUDGED_A_PIECE = 2_000
"""Rules times versions that are compared without a pause: a few milliseconds."""
PAGE = 500


@frozen
class DueVersion:
    version: AgedVersion
    due: Due


@frozen
class DueUpload:
    upload: UploadRow
    due: Due


@frozen
class Page:
    """The actions due in the scanned rows, and where the pass continues."""

    versions: tuple[DueVersion, ...] = ()
    uploads: tuple[DueUpload, ...] = ()
    scanned: int = 0
    behind: Pass


@frozen
class Scanner:
    """Scans one bucket with its lifecycle rules."""

    meta: MetaClient
    bucket: BucketRow
    rules: Rules
    calendar: Calendar

    async def look(self, group: GroupId, at: Pass, *, deadline: float) -> Page:
        """Returns the next page of the pass over this shard."""
        ahead = stretches(self.rules, at.as_of_ms, self.calendar)
        if at.stretch >= len(ahead):
            return Page(behind=at.next_stretch(len(ahead)))
        stretch = ahead[at.stretch]
        page = await (self._uploads if stretch.part is Part.UPLOADS else self._versions)(group, at, stretch, deadline)
        return page if page.behind.key else replace(page, behind=page.behind.next_stretch(len(ahead)))

    async def _versions(self, group: GroupId, at: Pass, stretch: Stretch, deadline: float) -> Page:
        query = AgedVersions(
            bucket=self.bucket.name,
            prefix=stretch.prefix,
            before=stamp_of(stretch.before_ms + 1),
            kept=stretch.part is Part.KEPT,
            after_key=at.key,
            after_stamp=Stamp(int(at.behind or 0)),
            limit=PAGE,
            traces=traces(self.rules, stretch, at.as_of_ms, self.calendar),
        )
        answer = await self.meta.read_group(group, query, deadline=deadline)
        return Page(
            versions=await in_turns(self._judged(answer.versions, at.as_of_ms)),
            scanned=answer.scanned,
            behind=at.moved(answer.next_key, str(answer.next_stamp)) if answer.more else at.moved("", ""),
        )

    def _judged(self, versions: tuple[AgedVersion, ...], as_of_ms: int) -> Work[tuple[DueVersion, ...]]:
        found, keeps_versions = [], self.bucket.versioning is not Versioning.OFF
        piece = max(1, JUDGED_A_PIECE // len(self.rules.rules))
        keeping = retention_classes(self.meta.view, self.bucket)
        for number, version in enumerate(versions, 1):
            due = due_action(
                self.rules, version_facts(version), as_of_ms, keeps_versions=keeps_versions, calendar=self.calendar
            )
            if due is not None:
                found.append(
                    DueVersion(version=replace(version, object=with_class_lock(keeping, version.object)), due=due)
                )
            if not number % piece:
                yield
        return tuple(found)

    async def _uploads(self, group: GroupId, at: Pass, stretch: Stretch, deadline: float) -> Page:
        query = ListUploads(
            bucket=self.bucket.name, prefix=stretch.prefix, after_key=at.key, after_upload=at.behind, limit=PAGE
        )
        answer = await self.meta.read_group(group, query, deadline=deadline)
        found = []
        for upload in answer.uploads:
            due = aborts(self.rules, upload.key, stamp_ms(upload.initiated), self.calendar)
            if due is not None and due.at_ms <= at.as_of_ms:
                found.append(DueUpload(upload=upload, due=due))
        last = answer.uploads[-1] if answer.truncated else None
        return Page(
            uploads=tuple(found),
            scanned=len(answer.uploads),
            behind=at.moved("", "") if last is None else at.moved(last.key, last.upload),
        )


def version_facts(version: AgedVersion) -> VersionFacts:
    """Returns what lifecycle rules need to know of a version."""
    row, said = version.object, decode_more(version.object.headers)
    return VersionFacts(
        key=row.key,
        size=row.size,
        written_ms=stamp_ms(row.modified),
        tags=said.tags,
        storage_class=said.storage_class or STANDARD,
        noncurrent_ms=stamp_ms(version.noncurrent) if version.noncurrent else None,
        newer=version.newer_objects,
        marker=row.marker,
        alone=version.alone,
    )
