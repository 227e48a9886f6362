"""Carries out the lifecycle rules of buckets, on the leader of each shard.

Where no bucket has rules nothing is looked at. Where a pass stands is noted in the shard every few seconds, so that the
next leader goes on from there. What is done twice does no harm (dwd.objects.lifecycle.executor).
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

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
from dwd.objects.lifecycle.core.passes import PASSES_A_DAY, Pass, decode_pass, digest_of, pass_now
from dwd.objects.lifecycle.executor import ActionExecutor
from dwd.objects.lifecycle.scanner import Scanner
from dwd.objects.old_disks import require_caught_up
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.turns import in_turns
from dwd.runtime.worker import UNTIL_CHANGE, Progress

CURSOR = "lifecycle"
IDLE_SECONDS = 10.0
NOTED_SECONDS = 10.0
"""How much of a pass is walked again at most when its leader dies."""
PAGES = 16
"""Looked at in one piece of work, each of another bucket or shard."""
BUCKETS_A_PIECE = 50

_SCANNED = metrics.counter(
    "dwd.lifecycle.scanned", "Rows evaluated against lifecycle rules", "{row}", needed_by=Audience.DEVELOPERS
)
_log = structlog.get_logger("dwd.lifecycle")


@frozen
class Ruled:
    """A bucket with its rules, and their digest."""

    row: BucketRow
    rules: Rules
    digest: str


@dataclass(slots=True, kw_only=True)
class _Walk:
    """A bucket in a shard led here. `at` None: there was no pass yet."""

    at: Pass | None
    noted_at: float
    """When `at` was last written down, on the monotonic clock."""


class LifecycleWorker:
    """Worker "objects.lifecycle"."""

    name = "objects.lifecycle"

    def __init__(self, *, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._ruled: tuple[Sequence[str], tuple[Ruled, ...]] = ((), ())
        """The buckets with rules as they were read last."""
        self._walks: dict[tuple[GroupId, str], _Walk] = {}
        self._turn = 0
        """Whose it is among those that are due."""

    @property
    def idle_seconds(self) -> float:
        """Shorter where a day is."""
        day_ms = self._calendar().day_ms
        return IDLE_SECONDS if day_ms == DAY_MS else min(IDLE_SECONDS, day_ms / 1_000 / PASSES_A_DAY / 2)

    @property
    def quiet_seconds(self) -> float:
        return 0.0 if self._meta.view.buckets_with(LIFECYCLE) else UNTIL_CHANGE

    async def work(self) -> Progress:
        """The next pages of what is due. Raises the first failure once all had their turn, and Unavailable while this
        node cannot know whether the rules still hold.
        """
        federation = self._meta.view.federation()
        if federation is not None and not federation.own.takes_writes:
            return Progress.IDLE
        if self._meta.view.buckets_with(LIFECYCLE):
            await self._meta.freshness.ensure()
        names = self._meta.view.buckets_with(LIFECYCLE)
        if names is not self._ruled[0]:
            self._ruled = (names, await in_turns(self._read(names)))
        due = await in_turns(self._due(self._ruled[1]))
        turn = self._turn % max(1, len(due))
        self._turn = turn + PAGES
        trouble, busy = list[DwError](), len(due) > PAGES
        for group, ruled in (due[turn:] + due[:turn])[:PAGES]:
            try:
                busy |= await self._page(group, ruled)
            except DwError as error:
                trouble.append(error)
        if trouble:
            raise trouble[0]
        return Progress.BUSY if busy else Progress.IDLE

    def _read(self, names: Sequence[str]) -> Work[tuple[Ruled, ...]]:
        view, found = self._meta.view, list[Ruled]()
        for number, name in enumerate(names, 1):
            row, document = view.bucket(name), view.documents(name).get(LIFECYCLE, b"")
            if row is not None and row.state is BucketState.ACTIVE:
                try:
                    found.append(Ruled(row=row, rules=decode_rules(document), digest=digest_of(document)))
                except Corrupt as error:
                    _log.error("cannot read lifecycle rules", bucket=name, error=error.message)
            if not number % BUCKETS_A_PIECE:
                yield
        return tuple(found)

    def _due(self, ruled: Sequence[Ruled]) -> Work[list[tuple[GroupId, Ruled]]]:
        """Where a pass goes on or begins, or where nothing is known yet; walks of others are forgotten."""
        calendar, now_ms, walks = self._calendar(), self._clock.unix_ms(), dict[tuple[GroupId, str], _Walk]()
        found = []
        for number, one in enumerate(ruled, 1):
            for group in self._meta.holders(one.row.name) if self._is_held(one.row.name) else ():
                if not self._meta.leads(group):
                    continue
                walk = self._walks.get((group, one.row.name))
                if walk is not None:
                    walks[group, one.row.name] = walk
                if walk is None or pass_now(walk.at, one.digest, now_ms, calendar) is not None:
                    found.append((group, one))
            if not number % BUCKETS_A_PIECE:
                yield
        self._walks = walks
        return found

    def _is_held(self, bucket: str) -> bool:
        """A region that holds the bucket no more has stale copies, and what it did to them would reach the others.
        One that holds a part would sweep delete markers that hide versions elsewhere. Old disks are stale too.
        """
        view = self._meta.view
        federation = view.federation()
        if federation is None:
            return True
        try:
            require_caught_up(view, federation)
            return view.replication(bucket).holds_all(federation.own)
        except (Unavailable, VersionRefused):  # the sender names the bucket; the others go on
            return False

    async def _page(self, group: GroupId, ruled: Ruled) -> bool:
        """The next page, if a pass is due; whether there may be more."""
        row = ruled.row
        walk = self._walks.get((group, row.name)) or await self._resume(group, row.name)
        self._walks[group, row.name] = walk
        calendar = self._calendar()
        at = pass_now(walk.at, ruled.digest, self._clock.unix_ms(), calendar)
        if at is None:
            return False
        scanner = Scanner(meta=self._meta, bucket=row, rules=ruled.rules, calendar=calendar)
        page = await scanner.look(group, at, deadline=self._soon())
        _SCANNED.add(page.scanned)
        try:
            await ActionExecutor(meta=self._meta, clock=self._clock, bucket=row, rules=ruled.digest, group=group).act(
                page
            )
        except Conflict as error:
            if error.code != "meta.bucket_stale":
                raise
            return False  # the page comes again, once this node knows how the bucket changed
        walk.at = page.behind
        if page.behind.ended or self._clock.monotonic() >= walk.noted_at + NOTED_SECONDS:
            value = page.behind.encode()
            await self._meta.shard(group, SetCursor(bucket=row.name, name=CURSOR, value=value), deadline=self._soon())
            walk.noted_at = self._clock.monotonic()
        return not page.behind.ended

    async def _resume(self, group: GroupId, bucket: str) -> _Walk:
        """From where the leader before noted it."""
        kept = await self._meta.read_group(group, GetCursor(bucket=bucket, name=CURSOR), deadline=self._soon())
        return _Walk(at=decode_pass(kept.value), noted_at=self._clock.monotonic())

    def _calendar(self) -> Calendar:
        topology = self._meta.view.topology_or_none()
        return REAL_DAYS if topology is None else calendar_of(topology)

    def _soon(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS
