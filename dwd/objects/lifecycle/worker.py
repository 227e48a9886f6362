"""Applies bucket lifecycle rules. Each node does so for the metadata shards (Raft groups) that it leads.

Only buckets with rules are scanned. The scan cursor is saved in the shard every few seconds, so that the next leader
resumes from it. That leader may repeat some actions. This is harmless, because the shard checks each object version
again before it changes it (dwd.objects.lifecycle.executor).

The worker goes through all buckets once a day, and when the shards that it leads change. In between it looks only at
the buckets that change. It keeps only unfinished scans in memory.
"""

import math
from collections import OrderedDict
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import islice

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, Corrupt, DwError, Unavailable, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId
from dwd.base.limits import CALL_SECONDS
from dwd.base.regions import Federation
from dwd.base.units import DAY_MS
from dwd.meta.bucket_groups import has_member
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import BucketRow, BucketState
from dwd.meta.core.shard.commands import GetCursor, SetCursor
from dwd.objects.completeness import is_being_filled
from dwd.objects.core.lifecycle_actions import REAL_DAYS, Calendar
from dwd.objects.core.lifecycle_rules import LIFECYCLE, Rules, decode_rules
from dwd.objects.lifecycle.core.days import calendar_of
from dwd.objects.lifecycle.core.passes import (
    PASSES_A_DAY,
    Pass,
    choose_pass,
    compute_next_pass_ms,
    decode_pass,
    hash_lifecycle_document,
)
from dwd.objects.lifecycle.core.rounds import BucketRounds
from dwd.objects.lifecycle.executor import ActionExecutor
from dwd.objects.lifecycle.scanner import Scanner
from dwd.objects.old_disks import require_caught_up
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.worker import UNTIL_CHANGE, Progress

CURSOR = "lifecycle"
IDLE_SECONDS = 10.0
NOTED_SECONDS = 10.0
"""The interval at which the scan cursor is saved. It bounds the work that is repeated after a leader fails."""
PAGES = 16
"""Pages scanned in one call of `work`, each from a different bucket or shard."""
BUCKETS_A_PIECE = 50
"""The most changed buckets whose scans one call of `work` starts."""
SCANS_MAX = 256
"""While this many scans are unfinished, the round through all buckets starts no more."""
RETRY_SECONDS = 60.0
"""How long a failed scan waits while other scans have work, so that its failures do not slow them down."""

_SCANNED = metrics.counter(
    "dwd.lifecycle.scanned", "Rows evaluated against lifecycle rules", "{row}", needed_by=Audience.DEVELOPERS
)
_log = structlog.get_logger("dwd.lifecycle")


@frozen
class Ruled:
    """A bucket with its lifecycle rules and their digest."""

    row: BucketRow
    rules: Rules
    digest: str


@dataclass(slots=True, kw_only=True)
class _ScanState:
    """The scan state of a bucket in a shard that this node leads. The cursor `at` is None before the first scan."""

    at: Pass | None
    noted_at: float
    """When `at` was last saved, on the monotonic clock."""
    ruled: Ruled | None = None


class LifecycleWorker:
    """A worker that scans buckets and executes the lifecycle actions that are due."""

    name = "objects.lifecycle"

    def __init__(self, *, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._rounds = BucketRounds()
        self._scans = OrderedDict[tuple[GroupId, str], _ScanState | None]()
        """The unfinished scans, which take turns in this order. None means that the cursor has not been loaded."""
        self._postponed: set[str] = set()
        """The buckets to look at again, because their scan failed or is due again at once."""
        self._retry_at = 0.0
        self._warned_days: dict[tuple[GroupId, str], dict[str, int]] = {}
        self._changes_position: int | None = None
        self._duties: object = None
        self._next_round_ms = math.inf
        self._newest_pass_ms = 0

    @property
    def idle_seconds(self) -> float:
        """The polling interval. It shrinks if the setting `lifecycle.day_seconds` shortens the day for a test."""
        day_ms = self._read_calendar().day_ms
        return IDLE_SECONDS if day_ms == DAY_MS else min(IDLE_SECONDS, day_ms / 1_000 / PASSES_A_DAY / 2)

    @property
    def quiet_seconds(self) -> float:
        """How long the worker may sleep while the cluster is idle.

        The value is 0 if any bucket has lifecycle rules. Otherwise the worker sleeps until something changes, for at
        most UNTIL_CHANGE seconds.
        """
        return 0.0 if self._meta.view.buckets_with_document(LIFECYCLE) else UNTIL_CHANGE

    async def work(self) -> Progress:
        """Processes one page from each of up to PAGES bucket scans.

        Tries every scan before raising the first failure. Raises Unavailable if this node's rules may be stale.
        """
        federation = self._meta.view.federation()
        if federation is not None and not federation.own.takes_writes:
            return Progress.IDLE
        if not self._meta.view.buckets_with_document(LIFECYCLE):
            return Progress.IDLE
        await self._meta.freshness.ensure()
        self._plan_visits()
        try:
            self._start_scans(self._meta.view.buckets_with_document(LIFECYCLE))
        except DwError:
            self._rounds.start_round()  # the buckets that were already handed out would be lost
            raise
        errors = list[DwError]()
        for group, bucket in list(islice(self._scans, PAGES)):
            try:
                has_more = await self._process_page(group, bucket)
            except DwError as error:
                errors.append(error)
                self._postponed.add(bucket)
                has_more = False
            if has_more:
                self._scans.move_to_end((group, bucket))
            else:
                del self._scans[group, bucket]
        if errors:
            raise errors[0]
        return Progress.BUSY if self._has_work() else Progress.IDLE

    def _has_work(self) -> bool:
        return bool(self._scans) or self._rounds.has_more

    def _plan_visits(self) -> None:
        """Queues the buckets that changed or were postponed, and starts a round through all buckets if one is due."""
        meta, now_ms = self._meta, self._clock.unix_ms()
        if self._postponed and (not self._has_work() or self._clock.monotonic() >= self._retry_at):
            self._rounds.ask_for(sorted(self._postponed))
            self._postponed.clear()
        if not self._postponed:
            self._retry_at = self._clock.monotonic() + RETRY_SECONDS
        changes, federation = meta.view.list_changes(self._changes_position), meta.view.federation()
        duties = (
            [shard for shard in meta.view.shard_ranges() if meta.leads(shard.group)],
            self._read_calendar(),
            federation and (federation.own, self._is_caught_up(federation)),
        )
        was_clock_set_back = self._newest_pass_ms > now_ms + DAY_MS
        if not changes.is_complete or duties != self._duties or now_ms >= self._next_round_ms or was_clock_set_back:
            self._rounds.start_round()
            self._duties, self._next_round_ms, self._newest_pass_ms = duties, math.inf, 0
        self._rounds.ask_for(sorted(changes.buckets))
        self._changes_position = changes.position

    def _start_scans(self, names: tuple[str, ...]) -> None:
        """Adds scans for the next few buckets. Those of changed buckets get the next turn."""
        for bucket in self._rounds.take_asked(BUCKETS_A_PIECE):
            for group in self._list_led_shards(bucket) if has_member(names, bucket) else ():
                if (group, bucket) not in self._scans:
                    self._scans[group, bucket] = None
                    self._scans.move_to_end((group, bucket), last=False)
        for bucket in self._rounds.take_from_round(names, PAGES if len(self._scans) < SCANS_MAX else 0):
            for group in self._list_led_shards(bucket):
                self._scans.setdefault((group, bucket), None)

    def _list_led_shards(self, bucket: str) -> Sequence[GroupId]:
        holders = self._meta.holders(bucket) if self._has_current_replica(bucket) else ()
        if holders and is_being_filled(self._meta.view, bucket):
            # A delete marker that seems to be alone may hide versions that have yet to arrive.
            self._postponed.add(bucket)
            return []
        return [group for group in holders if self._meta.leads(group)]

    def _read_bucket_rules(self, name: str, known: Ruled | None) -> Ruled | None:
        """Returns the bucket's rules, or None if it has none to apply. `known` saves decoding them again."""
        row, document = self._meta.view.bucket(name), self._meta.view.documents(name).get(LIFECYCLE)
        if row is None or row.state is not BucketState.ACTIVE or not document:
            return None
        digest = hash_lifecycle_document(document)
        try:
            rules = known.rules if known and known.digest == digest else decode_rules(document)
        except Corrupt as error:
            _log.error("cannot read lifecycle rules", bucket=name, error=error.message)
            return None
        return Ruled(row=row, rules=rules, digest=digest)

    def _is_caught_up(self, federation: Federation) -> bool:
        try:
            require_caught_up(self._meta.view, federation)
        except Unavailable:
            return False
        return True

    def _has_current_replica(self, bucket: str) -> bool:
        """Returns whether this region has a complete and current replica of the bucket. Only then may it apply rules.

        A region that dropped the bucket or whose disks were rolled back has stale objects. Lifecycle actions on them
        would replicate to other regions. A region with only part of the bucket could remove a delete marker that still
        hides versions in another region.
        """
        view = self._meta.view
        federation = view.federation()
        if federation is None:
            return True
        try:
            return self._is_caught_up(federation) and view.replication(bucket).is_full_replica(federation.own)
        except VersionRefused:  # the sender reports the bucket; other buckets continue
            return False

    async def _process_page(self, group: GroupId, bucket: str) -> bool:
        """Executes the actions of the bucket's next page, if a scan is due. Returns whether more pages may follow."""
        if group not in self._list_led_shards(bucket):
            self._postponed.add(bucket)  # the shard may be back before the worker notices that its duties changed
            return False
        scan = self._scans[group, bucket] = self._scans[group, bucket] or await self._load_scan_state(group, bucket)
        ruled = scan.ruled = self._read_bucket_rules(bucket, scan.ruled)
        if ruled is None:
            self._warned_days.pop((group, bucket), None)
            return False
        calendar = self._read_calendar()
        if cursor := choose_pass(scan.at, ruled.digest, self._clock.unix_ms(), calendar):
            try:
                scan.at = await self._execute_page(group, ruled, cursor, calendar)
            except Conflict as error:
                if error.code != "meta.bucket_stale":
                    raise
                self._postponed.add(bucket)  # the page is retried once this node knows how the bucket changed
                return False
            if scan.at.ended or self._clock.monotonic() >= scan.noted_at + NOTED_SECONDS:
                command = SetCursor(bucket=bucket, name=CURSOR, value=scan.at.encode())
                await self._meta.shard(group, command, deadline=self._new_deadline())
                scan.noted_at = self._clock.monotonic()
        if scan.at and scan.at.ended:
            self._plan_next_pass(bucket, scan.at, calendar)
            return False
        return True

    async def _execute_page(self, group: GroupId, ruled: Ruled, cursor: Pass, calendar: Calendar) -> Pass:
        """Executes the actions that are due in the page at `cursor`, and returns the cursor of the next page."""
        scanner = Scanner(meta=self._meta, bucket=ruled.row, rules=ruled.rules, calendar=calendar)
        page = await scanner.scan_page(group, cursor, deadline=self._new_deadline())
        _SCANNED.add(page.scanned)
        warned_days = self._warned_days.get((group, ruled.row.name), {})
        try:
            await ActionExecutor(
                meta=self._meta,
                clock=self._clock,
                bucket=ruled.row,
                rules=ruled.digest,
                group=group,
                warned_days=warned_days,
            ).execute_page(page)
        finally:
            if warned_days:
                self._warned_days[group, ruled.row.name] = warned_days
        return page.behind

    def _plan_next_pass(self, bucket: str, ended: Pass, calendar: Calendar) -> None:
        due_ms = compute_next_pass_ms(ended, calendar)
        self._newest_pass_ms = max(self._newest_pass_ms, ended.as_of_ms)
        if due_ms <= self._clock.unix_ms():  # the pass ran past midnight, which is no reason to visit all buckets
            self._postponed.add(bucket)
        else:
            self._next_round_ms = min(self._next_round_ms, due_ms)

    async def _load_scan_state(self, group: GroupId, bucket: str) -> _ScanState:
        """Loads the cursor that the previous leader saved."""
        saved = await self._meta.read_group(group, GetCursor(bucket=bucket, name=CURSOR), deadline=self._new_deadline())
        return _ScanState(at=decode_pass(saved.value), noted_at=self._clock.monotonic())

    def _read_calendar(self) -> Calendar:
        topology = self._meta.view.topology_or_none()
        return REAL_DAYS if topology is None else calendar_of(topology)

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS
