"""Watches the buckets' object counts on the control group's leader, and records those that lose most of them.

Until an upgrade from 1.5 has migrated every row, usage counters take old versions and delete markers for objects. A
versioned bucket is therefore counted by listing it, up to LISTED_MAX. A larger one is reported once fewer than half
that many objects are left, and its counters only tell when the decline began.

A follower that has a replica of every shard counts too, so that it can report a decline that it inherits as leader.
"""

from collections import Counter
from dataclasses import replace

from dwd.api.admin.points import SYSTEM_BUCKETS
from dwd.base import gates
from dwd.base.ids import CONTROL_GROUP, stamp_from_unix_ms, stamp_ms
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import format_instant
from dwd.base.versions import Versioning
from dwd.features.context import FeatureContext
from dwd.features.trash.core.emptying import (
    ALERT_MS,
    IN_FLIGHT_MS,
    OBJECTS_MIN,
    Decline,
    Emptying,
    ObjectCount,
    add_occasion,
    find_start_ms,
)
from dwd.features.trash.signals import EMPTIED
from dwd.features.trash.survey import get_survey
from dwd.meta.core.shard.queries import ListObjects
from dwd.meta.records import Records
from dwd.meta.trash.buckets import find_last_deleted
from dwd.meta.trash.client import Trash
from dwd.objects.restore_plan import Scope, preview
from dwd.runtime.observability.metrics import Reading
from dwd.runtime.worker import UNTIL_CHANGE, Progress

KIND = "trash.emptied"
RECORDS_MAX = 500
ALERTS_MAX = 50
SAMPLE_SECONDS = 2.0
SECONDS_PER_ROW = 0.005
"""The pause for each usage row or listed object. It keeps the cost of sampling below a hundredth of a core."""
REMOTE_SECONDS = 120.0
LISTED_MAX = 1_000
REFILLED_SHARE = 0.75


class EmptiedBucketWorker:
    name = "trash.emptied"
    quiet_seconds = UNTIL_CHANGE

    def __init__(self, context: FeatureContext) -> None:
        self._context, self._meta, self._clock = context, context.meta, context.clock
        self._survey = get_survey(context)
        self._records = Records(KIND, Emptying, meta=context.meta, clock=context.clock)
        self._counts: dict[str, ObjectCount] = {}
        self._currents: dict[str, ObjectCount] = {}
        """The same buckets' counters of current objects."""
        self._versions = Counter[str]()
        self._sampled_ms = 0
        self.idle_seconds = SAMPLE_SECONDS

    def read_gauge(self) -> Reading:
        """Returns the latest emptyings. Those that have ended stay for a while as 0, which resolves their alerts."""
        now_ms = self._clock.unix_ms()
        records = self._records.read_local(self._meta.view) if self._meta.leads(CONTROL_GROUP) else ()
        recent = [kept for kept in records if now_ms < kept.value.noticed_ms + 2 * ALERT_MS]
        recent.sort(key=lambda kept: (kept.value.is_alarming(now_ms), kept.value.noticed_ms), reverse=True)
        return [
            (int(kept.value.is_alarming(now_ms)), {"bucket": kept.name, "since": format_instant(kept.value.since_ms)})
            for kept in recent[:ALERTS_MAX]
        ]

    async def work(self) -> Progress:
        """Takes one sample of every bucket, unless a shard cannot be read."""
        if not (self._meta.leads(CONTROL_GROUP) or all(map(self._meta.position, self._meta.shards()))):
            self._counts.clear()
            self._currents.clear()
            self._sampled_ms = 0
            return Progress.IDLE
        now_ms, survey = self._clock.unix_ms(), self._survey
        if await survey.refresh(remote_seconds=REMOTE_SECONDS) or survey.shards.keys() != set(self._meta.shards()):
            return Progress.IDLE
        versions, currents = Counter[str](), Counter[str]()
        for usage in survey.list_usage():
            versions[usage.bucket] += usage.objects
            currents[usage.bucket] += usage.current
        self.idle_seconds = SAMPLE_SECONDS + SECONDS_PER_ROW * (len(versions) + survey.count_unnamed())
        recorded = {kept.name: kept.value for kept in self._records.read_local(self._meta.view)}
        for bucket in {name for name, count in versions.items() if count >= OBJECTS_MIN} | self._counts.keys():
            current = self._currents.setdefault(bucket, ObjectCount(objects=0, seen_ms=self._sampled_ms))
            current.add(currents[bucket], now_ms)
            await self._sample(bucket, versions[bucket], recorded.get(bucket), now_ms)
        self._versions, self._sampled_ms = versions, now_ms
        return Progress.IDLE

    async def _sample(self, bucket: str, versions: int, last: Emptying | None, now_ms: int) -> None:
        count = self._counts.get(bucket)
        is_unchanged = versions == self._versions[bucket]
        objects = count.objects if count and is_unchanged else await self._count_objects(bucket, versions)
        count = self._counts[bucket] = count or ObjectCount(objects=0, seen_ms=self._sampled_ms)
        decline = count.add(objects, now_ms)
        leads = self._meta.leads(CONTROL_GROUP)
        if last is not None and last.is_open(now_ms):
            count.decline = None
            if leads and objects >= REFILLED_SHARE * last.objects:
                await self._records.put(bucket, replace(last, is_refilled=True))
        elif leads and decline is not None:
            await self._record(bucket, decline, last)
            count.decline = self._currents[bucket].decline = None
        if not versions and count.decline is None:
            del self._counts[bucket], self._currents[bucket]

    async def _count_objects(self, bucket: str, versions: int) -> int:
        if not self._is_versioned(bucket):
            return versions
        page = await self._meta.list_objects(ListObjects(bucket=bucket, limit=LISTED_MAX), deadline=self._deadline())
        self.idle_seconds += SECONDS_PER_ROW * len(page.objects)
        if not page.truncated:
            return len(page.objects)
        known = self._counts.get(bucket)  # it may be from before versioning was enabled
        return max(LISTED_MAX, known.objects if known else 0)

    async def _record(self, bucket: str, decline: Decline, last: Emptying | None) -> None:
        view, now_ms = self._meta.view, self._clock.unix_ms()
        if any(is_system(view, bucket) for is_system in await SYSTEM_BUCKETS.load_active(self._context)):
            return
        emptying = Emptying(
            objects=decline.objects,
            since_ms=await self._find_start_ms(bucket, decline),
            noticed_ms=now_ms,
            occasions_ms=add_occasion(last.occasions_ms if last else (), now_ms),
        )
        await self._records.put(bucket, emptying)
        for kept in sorted(self._records.read_local(view), key=lambda kept: kept.value.noticed_ms)[:-RECORDS_MAX]:
            await self._records.remove(kept.name)

    async def _find_start_ms(self, bucket: str, decline: Decline) -> int:
        """Returns a time just before the first deletion, so that an undo keeps the uploads that preceded it."""
        earliest_ms, search_ms = decline.earliest_ms, 0
        if self._is_versioned(bucket) and decline.objects >= LISTED_MAX:  # it may have been shrinking for long
            if self._meta.version(CONTROL_GROUP) < gates.OLD_VERSION_COUNTS:
                earliest_ms -= ALERT_MS
            else:
                earliest_ms, search_ms = (self._currents[bucket].decline or decline).earliest_ms, ALERT_MS
        if not all(map(self._meta.position, self._meta.holders(bucket))):
            earliest_ms -= int(REMOTE_SECONDS * 1000)
        row = self._meta.view.bucket(bucket) or find_last_deleted(self._meta.view, bucket)
        if row is None:
            return earliest_ms - IN_FLIGHT_MS
        since = stamp_from_unix_ms(earliest_ms - search_ms - IN_FLIGHT_MS)
        scope = Scope(bucket=bucket, created=row.created, since=since)
        steps, is_whole = await preview(self._meta, self._clock, scope)
        reach = await Trash(self._meta, self._clock).read_reach(bucket, row.created)
        is_whole &= reach.last_loss < since  # the trash may have dropped the first deletions already
        deletions = [(stamp_ms(step.row.modified), stamp_ms(step.removed)) for step in steps if not step.is_overwrite]
        return find_start_ms(deletions, earliest_ms, is_whole=is_whole, search_ms=search_ms)

    def _is_versioned(self, bucket: str) -> bool:
        row = self._meta.view.bucket(bucket)
        return row is not None and row.versioning is not Versioning.OFF

    def _deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS


def build_workers(context: FeatureContext) -> tuple[EmptiedBucketWorker]:
    """Builds the worker, and exports the gauge behind the alert."""
    worker = EmptiedBucketWorker(context)
    context.stack.callback(EMPTIED.watch(worker.read_gauge))
    return (worker,)
