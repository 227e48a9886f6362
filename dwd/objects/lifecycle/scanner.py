"""Scans one page of a bucket in one shard for lifecycle actions that are due."""

from dataclasses import replace

from dwd.base.frozen import fast_dataclass, frozen
from dwd.base.ids import GroupId, Stamp, stamp_from_unix_ms, stamp_ms
from dwd.base.versions import Versioning
from dwd.base.work import Work
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.commands import AgedVersion, AgedVersions
from dwd.meta.core.shard.queries import QUERY_PAGE_MAX, ListUploads
from dwd.meta.core.shard.rows import UploadRow
from dwd.objects.class_retention import retention_classes, with_class_lock
from dwd.objects.core.headers import decode_if_extended
from dwd.objects.core.lifecycle_actions import STANDARD, Calendar, Due, VersionFacts, due_action, upload_abort_due
from dwd.objects.core.lifecycle_rules import Rules
from dwd.objects.lifecycle.core.passes import Part, Pass, Stretch, build_tag_filters, plan_scan_ranges
from dwd.runtime.turns import run_in_steps

JUDGED_A_PIECE = 2_000
"""The number of rule evaluations between yields to the event loop. They take a few milliseconds."""
PAGE = QUERY_PAGE_MAX


@fast_dataclass
class DueVersion:
    version: AgedVersion
    due: Due


@frozen
class DueUpload:
    upload: UploadRow
    due: Due


@frozen
class Page:
    """The actions that are due for one page of versions or uploads. `behind` is the cursor for the next page."""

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

    async def scan_page(self, group: GroupId, at: Pass, *, deadline: float) -> Page:
        """Scans the next page of this shard from the cursor `at`, and returns the actions that are due."""
        ranges = plan_scan_ranges(self.rules, at.as_of_ms, self.calendar)
        if at.stretch >= len(ranges):
            return Page(behind=at.advance_to_next_range(len(ranges)))
        stretch = ranges[at.stretch]
        page = await (self._scan_uploads if stretch.part is Part.UPLOADS else self._scan_versions)(
            group, at, stretch, deadline
        )
        return page if page.behind.key else replace(page, behind=page.behind.advance_to_next_range(len(ranges)))

    async def _scan_versions(self, group: GroupId, cursor: Pass, stretch: Stretch, deadline: float) -> Page:
        query = AgedVersions(
            bucket=self.bucket.name,
            prefix=stretch.prefix,
            before=stamp_from_unix_ms(stretch.before_ms + 1),
            kept=stretch.part is Part.KEPT,
            after_key=cursor.key,
            after_stamp=Stamp(int(cursor.behind or 0)),
            limit=PAGE,
            traces=build_tag_filters(self.rules, stretch, cursor.as_of_ms, self.calendar),
        )
        answer = await self.meta.read_group(group, query, deadline=deadline)
        return Page(
            versions=await run_in_steps(self._find_due_versions(answer.versions, cursor.as_of_ms)),
            scanned=answer.scanned,
            behind=cursor.advance_to(answer.next_key, str(answer.next_stamp))
            if answer.more
            else cursor.advance_to("", ""),
        )

    def _find_due_versions(self, versions: tuple[AgedVersion, ...], as_of_ms: int) -> Work[tuple[DueVersion, ...]]:
        due_versions, keeps_versions = [], self.bucket.versioning is not Versioning.OFF
        batch_size = max(1, JUDGED_A_PIECE // len(self.rules.rules))
        data_classes = retention_classes(self.meta.view, self.bucket)
        for number, version in enumerate(versions, 1):
            due = due_action(
                self.rules, version_facts(version), as_of_ms, keeps_versions=keeps_versions, calendar=self.calendar
            )
            if due is not None:
                row = with_class_lock(data_classes, version.object)
                locked = version if row is version.object else replace(version, object=row)
                due_versions.append(DueVersion(version=locked, due=due))
            if not number % batch_size:
                yield
        return tuple(due_versions)

    async def _scan_uploads(self, group: GroupId, cursor: Pass, stretch: Stretch, deadline: float) -> Page:
        query = ListUploads(
            bucket=self.bucket.name, prefix=stretch.prefix, after_key=cursor.key, after_upload=cursor.behind, limit=PAGE
        )
        answer = await self.meta.read_group(group, query, deadline=deadline)
        due_uploads = []
        for upload in answer.uploads:
            due = upload_abort_due(self.rules, upload.key, stamp_ms(upload.initiated), self.calendar)
            if due is not None and due.at_ms <= cursor.as_of_ms:
                due_uploads.append(DueUpload(upload=upload, due=due))
        last = answer.uploads[-1] if answer.truncated else None
        return Page(
            uploads=tuple(due_uploads),
            scanned=len(answer.uploads),
            behind=cursor.advance_to("", "") if last is None else cursor.advance_to(last.key, last.upload),
        )


def version_facts(version: AgedVersion) -> VersionFacts:
    """Returns what lifecycle rules need to know of a version."""
    row, headers = version.object, decode_if_extended(version.object.headers)
    return VersionFacts(
        key=row.key,
        size=row.size,
        written_ms=stamp_ms(row.modified),
        tags=headers.tags,
        storage_class=headers.storage_class or STANDARD,
        noncurrent_ms=stamp_ms(version.noncurrent) if version.noncurrent else None,
        newer=version.newer_objects,
        marker=row.marker,
        alone=version.alone,
    )
