"""Applies bucket lifecycle rules. Each node does so for the metadata shards (Raft groups) that it leads.

Only buckets with rules are scanned. The scan cursor is saved in the shard every few seconds, so that the next leader
resumes from it. That leader may repeat some actions. This is harmless, because the shard checks each object version
again before it changes it (dwd.objects.lifecycle.executor).
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, Corrupt, DwError, Unavailable, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import DAY_MS
from dwd.base.work import Work
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import BucketRow, BucketState
from dwd.meta.core.shard.commands import GetCursor, SetCursor
from dwd.objects.core.lifecycle_actions import REAL_DAYS, Calendar
from dwd.objects.core.lifecycle_rules import LIFECYCLE, Rules, decode_rules
from dwd.objects.lifecycle.core.days import calendar_of
from dwd.objects.lifecycle.core.passes import PASSES_A_DAY, Pass, choose_pass, decode_pass, hash_lifecycle_document
from dwd.objects.lifecycle.executor import ActionExecutor
from dwd.objects.lifecycle.scanner import Scanner
from dwd.objects.old_disks import require_caught_up
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.turns import run_in_steps
from dwd.runtime.worker import UNTIL_CHANGE, Progress

CURSOR = "lifecycle"
IDLE_SECONDS = 10.0
NOTED_SECONDS = 10.0
"""The interval at which the scan cursor is saved. It bounds the work that is repeated after a leader fails."""
PAGES = 16
"""Pages scanned in one call of `work`, each from a different bucket or shard."""
BUCKETS_A_PIECE = 50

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
    warned_days: dict[str, int] = field(default_factory=dict)


class LifecycleWorker:
    """A worker that scans buckets and executes the lifecycle actions that are due."""

    name = "objects.lifecycle"

    def __init__(self, *, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._cached_rules: tuple[Sequence[str], tuple[Ruled, ...]] = ((), ())
        """The cached names and rules of the buckets that have lifecycle rules."""
        self._scans: dict[tuple[GroupId, str], _ScanState] = {}
        self._next_scan = 0
        """The round-robin position among the scans that are due."""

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
        if self._meta.view.buckets_with_document(LIFECYCLE):
            await self._meta.freshness.ensure()
        names = self._meta.view.buckets_with_document(LIFECYCLE)
        if names is not self._cached_rules[0]:
            self._cached_rules = (names, await run_in_steps(self._read_bucket_rules(names)))
        due = await run_in_steps(self._find_due_scans(self._cached_rules[1]))
        start = self._next_scan % max(1, len(due))
        self._next_scan = start + PAGES
        errors, busy = list[DwError](), len(due) > PAGES
        for group, bucket in (due[start:] + due[:start])[:PAGES]:
            try:
                busy |= await self._process_page(group, bucket)
            except DwError as error:
                errors.append(error)
        if errors:
            raise errors[0]
        return Progress.BUSY if busy else Progress.IDLE

    def _read_bucket_rules(self, names: Sequence[str]) -> Work[tuple[Ruled, ...]]:
        view, buckets = self._meta.view, list[Ruled]()
        for number, name in enumerate(names, 1):
            row, document = view.bucket(name), view.documents(name).get(LIFECYCLE, b"")
            if row is not None and row.state is BucketState.ACTIVE:
                try:
                    buckets.append(
                        Ruled(row=row, rules=decode_rules(document), digest=hash_lifecycle_document(document))
                    )
                except Corrupt as error:
                    _log.error("cannot read lifecycle rules", bucket=name, error=error.message)
            if not number % BUCKETS_A_PIECE:
                yield
        return tuple(buckets)

    def _find_due_scans(self, ruled: Sequence[Ruled]) -> Work[list[tuple[GroupId, Ruled]]]:
        """Returns the scans that are due or whose state is unknown. Forgets those that this node no longer runs."""
        calendar, now_ms, scans = self._read_calendar(), self._clock.unix_ms(), dict[tuple[GroupId, str], _ScanState]()
        due_scans = []
        for number, bucket in enumerate(ruled, 1):
            for group in self._meta.holders(bucket.row.name) if self._has_current_replica(bucket.row.name) else ():
                if not self._meta.leads(group):
                    continue
                scan = self._scans.get((group, bucket.row.name))
                if scan is not None:
                    scans[group, bucket.row.name] = scan
                if scan is None or choose_pass(scan.at, bucket.digest, now_ms, calendar) is not None:
                    due_scans.append((group, bucket))
            if not number % BUCKETS_A_PIECE:
                yield
        self._scans = scans
        return due_scans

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
            require_caught_up(view, federation)
            return view.replication(bucket).is_full_replica(federation.own)
        except (Unavailable, VersionRefused):  # the sender reports the bucket; other buckets continue
            return False

    async def _process_page(self, group: GroupId, ruled: Ruled) -> bool:
        """Executes the actions of the bucket's next page, if a scan is due. Returns whether more pages may follow."""
        row = ruled.row
        scan = self._scans.get((group, row.name)) or await self._load_scan_state(group, row.name)
        self._scans[group, row.name] = scan
        calendar = self._read_calendar()
        cursor = choose_pass(scan.at, ruled.digest, self._clock.unix_ms(), calendar)
        if cursor is None:
            return False
        scanner = Scanner(meta=self._meta, bucket=row, rules=ruled.rules, calendar=calendar)
        page = await scanner.scan_page(group, cursor, deadline=self._new_deadline())
        _SCANNED.add(page.scanned)
        try:
            await ActionExecutor(
                meta=self._meta,
                clock=self._clock,
                bucket=row,
                rules=ruled.digest,
                group=group,
                warned_days=scan.warned_days,
            ).execute_page(page)
        except Conflict as error:
            if error.code != "meta.bucket_stale":
                raise
            return False  # the page is retried once this node knows how the bucket changed
        scan.at = page.behind
        if page.behind.ended or self._clock.monotonic() >= scan.noted_at + NOTED_SECONDS:
            value = page.behind.encode()
            await self._meta.shard(
                group, SetCursor(bucket=row.name, name=CURSOR, value=value), deadline=self._new_deadline()
            )
            scan.noted_at = self._clock.monotonic()
        return not page.behind.ended

    async def _load_scan_state(self, group: GroupId, bucket: str) -> _ScanState:
        """Loads the cursor that the previous leader saved."""
        saved = await self._meta.read_group(group, GetCursor(bucket=bucket, name=CURSOR), deadline=self._new_deadline())
        return _ScanState(at=decode_pass(saved.value), noted_at=self._clock.monotonic())

    def _read_calendar(self) -> Calendar:
        topology = self._meta.view.topology_or_none()
        return REAL_DAYS if topology is None else calendar_of(topology)

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS
