"""A dry run of a bucket's lifecycle rules: what they would do next, and why."""

from __future__ import annotations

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
"""Rows that one preview looks at."""


@frozen
class PassStatus:
    """The progress of the pass over a bucket in one shard. `at` is None before the first pass."""

    group: GroupId
    at: Pass | None


@frozen
class Plan:
    """A bucket's rules, and how far they are carried out."""

    bucket: BucketRow
    rules: Rules
    calendar: Calendar
    standings: tuple[PassStatus, ...]


@frozen
class PlannedAction:
    """A future action on a version or an upload. `stays` means that a lock prevents it."""

    key: str
    version: str
    size: int
    due: Due
    action: str
    stays: bool = False


@frozen
class Preview:
    """What the pass at `as_of_ms` does first. `more`: and more that was not looked at."""

    as_of_ms: int
    coming: tuple[PlannedAction, ...]
    scanned: int
    more: bool


async def plan_of(meta: MetaClient, bucket: str, *, deadline: float) -> Plan:
    """Reads the current plan from the control group. Raises NotFound."""
    row = (await meta.read(GetBucket(name=bucket), deadline=deadline)).bucket
    if row is None:
        raise NotFound("objects.no_such_bucket", f"bucket {bucket} not found", hint="see `dwctl bucket list`")
    kept = await meta.read(GetBucketDocuments(bucket=bucket), deadline=deadline)
    document = next((one.document for one in kept.documents if one.kind == LIFECYCLE), b"")
    standings = []
    for group in meta.holders(bucket) if document else ():
        found = await meta.read_group(group, GetCursor(bucket=bucket, name=CURSOR), deadline=deadline)
        standings.append(PassStatus(group=group, at=decode_pass(found.value)))
    return Plan(
        bucket=row,
        rules=decode_rules(document),
        calendar=calendar_of(meta.view.topology()),
        standings=tuple(standings),
    )


async def preview(meta: MetaClient, clock: Clock, plan: Plan, *, limit: int, deadline: float) -> Preview:
    """At most `limit` of what the next pass does, key by key."""
    as_of_ms = _next_pass_ms(clock.unix_ms(), plan.calendar)
    scanner = Scanner(meta=meta, bucket=plan.bucket, rules=plan.rules, calendar=plan.calendar)
    coming: list[PlannedAction] = []
    scanned = 0
    for standing in plan.standings:
        at = Pass(rules="", as_of_ms=as_of_ms)
        while not at.ended:
            if len(coming) > limit or scanned >= SCANNED_MAX:
                return Preview(as_of_ms=as_of_ms, coming=tuple(coming[:limit]), scanned=scanned, more=True)
            page = await scanner.look(standing.group, at, deadline=deadline)
            coming += _coming(page, as_of_ms)
            scanned, at = scanned + page.scanned, page.behind
    return Preview(as_of_ms=as_of_ms, coming=tuple(coming[:limit]), scanned=scanned, more=len(coming) > limit)


def _next_pass_ms(now_ms: int, calendar: Calendar) -> int:
    """The midnight to come, or, where a day is shorter, one pass later."""
    if calendar.day_ms == DAY_MS:
        return (now_ms // DAY_MS + 1) * DAY_MS
    return now_ms + calendar.day_ms // PASSES_A_DAY


def _coming(page: Page, as_of_ms: int) -> Iterable[PlannedAction]:
    for one in page.versions:
        row, due = one.version.object, one.due
        yield PlannedAction(
            key=row.key,
            version=version_name(row.version),
            size=row.size,
            due=due,
            action=f"move to {due.storage_class}" if due.kind is Kind.MOVE else _ACTIONS[due.kind],
            stays=due.kind is Kind.DELETE and bool(one.version.newer) and row.lock.protects(as_of_ms),
        )
    for upload in page.uploads:
        yield PlannedAction(key=upload.upload.key, version="", size=0, due=upload.due, action="give up upload")


_ACTIONS = {Kind.DELETE: "delete", Kind.HIDE: "hide"}
