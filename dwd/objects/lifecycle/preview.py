"""Performs a dry run of a bucket's lifecycle rules, and reports which actions they would take next.

A pass is one complete lifecycle scan of a bucket in one metadata shard.
"""

from collections.abc import Iterable

from dwd.base.clock import Clock
from dwd.base.errors import NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId
from dwd.base.units import DAY_MS
from dwd.meta.client import MetaClient
from dwd.meta.core.control.queries import GetBucket, GetBucketDocuments
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.commands import GetCursor
from dwd.objects.core.lifecycle_actions import Calendar, Due, Kind
from dwd.objects.core.lifecycle_rules import LIFECYCLE, Rules, decode_rules
from dwd.objects.core.names import version_name
from dwd.objects.lifecycle.core.days import calendar_of
from dwd.objects.lifecycle.core.passes import PASSES_A_DAY, Pass, decode_pass
from dwd.objects.lifecycle.scanner import Page, Scanner
from dwd.objects.lifecycle.worker import CURSOR

SCANNED_MAX = 1_000_000
"""The maximum number of object versions and uploads that one preview scans."""


@frozen
class PassStatus:
    """The progress of the pass over a bucket in one shard. `at` is None before the first pass."""

    group: GroupId
    at: Pass | None


@frozen
class Plan:
    """A bucket's lifecycle rules and each shard's scan progress."""

    bucket: BucketRow
    rules: Rules
    calendar: Calendar
    standings: tuple[PassStatus, ...]


@frozen
class PlannedAction:
    """A future action on an object version or an upload. `stays` is true if Object Lock prevents the deletion."""

    key: str
    version: str
    size: int
    due: Due
    action: str
    stays: bool = False


@frozen
class Preview:
    """The first actions that a lifecycle scan at `as_of_ms` would take. `more` means that the list is truncated."""

    as_of_ms: int
    coming: tuple[PlannedAction, ...]
    scanned: int
    more: bool


async def read_lifecycle_plan(meta: MetaClient, bucket: str, *, deadline: float) -> Plan:
    """Reads the bucket's lifecycle rules and each shard's scan progress. Raises NotFound if there is no such bucket."""
    row = (await meta.read(GetBucket(name=bucket), deadline=deadline)).bucket
    if row is None:
        raise NotFound("objects.no_such_bucket", f"bucket {bucket} not found", hint="see `dwctl bucket list`")
    response = await meta.read(GetBucketDocuments(bucket=bucket), deadline=deadline)
    document = next((entry.document for entry in response.documents if entry.kind == LIFECYCLE), b"")
    statuses = []
    for group in meta.holders(bucket) if document else ():
        cursor = await meta.read_group(group, GetCursor(bucket=bucket, name=CURSOR), deadline=deadline)
        statuses.append(PassStatus(group=group, at=decode_pass(cursor.value)))
    return Plan(
        bucket=row,
        rules=decode_rules(document),
        calendar=calendar_of(meta.view.topology()),
        standings=tuple(statuses),
    )


async def preview(meta: MetaClient, clock: Clock, plan: Plan, *, limit: int, deadline: float) -> Preview:
    """Returns up to `limit` actions of the next pass, in scan order."""
    as_of_ms = _compute_next_pass_ms(clock.unix_ms(), plan.calendar)
    scanner = Scanner(meta=meta, bucket=plan.bucket, rules=plan.rules, calendar=plan.calendar)
    actions: list[PlannedAction] = []
    scanned = 0
    for status in plan.standings:
        cursor = Pass(rules="", as_of_ms=as_of_ms)
        while not cursor.ended:
            if len(actions) > limit or scanned >= SCANNED_MAX:
                return Preview(as_of_ms=as_of_ms, coming=tuple(actions[:limit]), scanned=scanned, more=True)
            page = await scanner.scan_page(status.group, cursor, deadline=deadline)
            actions += _list_actions(page, as_of_ms)
            scanned, cursor = scanned + page.scanned, page.behind
    return Preview(as_of_ms=as_of_ms, coming=tuple(actions[:limit]), scanned=scanned, more=len(actions) > limit)


def _compute_next_pass_ms(now_ms: int, calendar: Calendar) -> int:
    """Returns when the next pass starts, which is normally the next midnight UTC.

    If the setting `lifecycle.day_seconds` shortens the day, the result is one interval between passes from now.
    """
    if calendar.day_ms == DAY_MS:
        return (now_ms // DAY_MS + 1) * DAY_MS
    return now_ms + calendar.day_ms // PASSES_A_DAY


def _list_actions(page: Page, as_of_ms: int) -> Iterable[PlannedAction]:
    for entry in page.versions:
        row, due = entry.version.object, entry.due
        yield PlannedAction(
            key=row.key,
            version=version_name(row.version),
            size=row.size,
            due=due,
            action=f"move to {due.storage_class}" if due.kind is Kind.MOVE else _ACTIONS[due.kind],
            stays=due.kind is Kind.DELETE and bool(entry.version.newer) and row.lock.forbids_deletion(as_of_ms),
        )
    for upload in page.uploads:
        yield PlannedAction(key=upload.upload.key, version="", size=0, due=upload.due, action="give up upload")


_ACTIONS = {Kind.DELETE: "delete", Kind.HIDE: "hide"}
