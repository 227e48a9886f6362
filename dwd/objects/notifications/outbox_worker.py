"""Maintains the outboxes of the metadata shards that this node leads. An outbox queues undelivered bucket events.

The worker enforces the size limits of the outboxes, and keeps each shard's copy of the notification rules up to date.
Normally, the request that changes the rules also sends them to the shards. This worker covers the other cases: an
upgrade, a restore, or a request that failed halfway.
"""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from hashlib import sha256
from math import ceil
from typing import NamedTuple

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.ids import GroupId, LogIndex
from dwd.base.limits import CALL_SECONDS
from dwd.base.notifications import KIND
from dwd.base.units import MIB
from dwd.base.work import collect
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.outbox.commands import PAGE_MAX, EventQueue, RemoveEvents, SetSubscription, Subscription
from dwd.meta.core.tx import INTEGER_MAX
from dwd.objects.notifications.disk_budget import DiskBudget
from dwd.objects.notifications.outboxes import DROPPED, Outboxes, read_subscriptions
from dwd.objects.settings import OUTBOX_BYTES_MAX
from dwd.runtime.observability.metrics import Audience, gauge
from dwd.runtime.turns import run_in_steps
from dwd.runtime.worker import Progress

OUTBOX_BYTES_MIN = 16 * MIB
"""The size that an outbox may reach even if the disk is full. A webhook that keeps up therefore loses no events."""
LOOK_SECONDS, REST_SECONDS = 2.0, 60.0
BUCKETS_A_PIECE = 50

_BACKLOG = gauge(
    "dwd.notifying.backlog", "Events queued in the shards that this node leads", "{event}", needed_by=Audience.OWNERS
)
_FULLNESS = gauge(
    "dwd.notifying.fullness",
    "Fraction of its size limit used by the fullest outbox that this node leads",
    needed_by=Audience.OWNERS,
)
_log = structlog.get_logger("dwd.notifying")


class _Comparison(NamedTuple):
    """Records that a shard's notification rules were up to date at log index `position`.

    `buckets` is this node's list of the buckets that have rules. The list object is replaced whenever a bucket changes,
    so an identity check detects changes. After the monotonic time `until`, a new log index also triggers a new
    comparison.
    """

    buckets: Sequence[str]
    position: LogIndex
    until: float


class OutboxWorker:
    """A worker that maintains outboxes. `backlog` and `fullness` hold the values of its gauges."""

    name = "objects.outbox"

    def __init__(self, *, meta: MetaClient, clock: Clock, room: DiskBudget) -> None:
        self._meta, self._clock, self._room = meta, clock, room
        self._caps: dict[GroupId, int] = {}
        """The size limits in bytes of outboxes whose disk is full.

        Each limit is frozen at the outbox's size when space ran out, because dropping events frees database pages but
        no disk space.
        """
        self._outboxes = Outboxes(meta, clock)
        self._compared: dict[GroupId, _Comparison] = {}
        self.backlog, self.fullness = 0, 0.0
        self.idle_seconds = REST_SECONDS

    async def export_metrics(self) -> None:
        """Publishes the gauges until the task is canceled."""
        with ExitStack() as stack:
            stack.callback(_BACKLOG.watch(lambda: self.backlog))
            stack.callback(_FULLNESS.watch(lambda: self.fullness))
            await asyncio.Event().wait()

    async def work(self) -> Progress:
        """Trims full outboxes and reconciles their rules. Raises the first failure once no shard has more work."""
        busy, errors = False, list[DwError]()
        bound = OUTBOX_BYTES_MAX.effective_value(self._meta.view.topology())
        try:
            await self._room.report(bound if self._meta.view.buckets_with_document(KIND) else 0)
        except DwError as error:
            errors.append(error)
        outboxes = await self._outboxes.read_all_queues()
        self.backlog = sum(queue.events for queues in outboxes.values() for queue in queues)
        bounds = self._compute_limits({group: _sum_bytes(queues) for group, queues in outboxes.items()}, bound)
        self.fullness = max((_sum_bytes(queues) / bounds[group] for group, queues in outboxes.items()), default=0.0)
        self.idle_seconds = (
            LOOK_SECONDS if self.backlog or self._meta.view.buckets_with_document(KIND) else REST_SECONDS
        )
        self._compared = {group: last for group, last in self._compared.items() if group in outboxes}
        for group, queues in outboxes.items():
            try:
                busy |= _sum_bytes(queues) > bounds[group] and await self._drop_excess_events(group)
                await self._reconcile_rules(group)
            except DwError as error:
                errors.append(error)
        if errors and not busy:
            raise errors[0]
        return Progress.BUSY if busy else Progress.IDLE

    def _compute_limits(self, sizes: Mapping[GroupId, int], bound: int) -> dict[GroupId, int]:
        """Returns each outbox's size limit: `bound`, or less if the shard's disks are short of space.

        The free space is divided among the outboxes that hold events.
        """
        budgets, growing = self._room.free_bytes_by_shard() if sizes else {}, max(1, sum(map(bool, sizes.values())))
        floored = {group: max(size, OUTBOX_BYTES_MIN) for group, size in sizes.items() if group in budgets}
        self._caps = {group: self._caps.get(group, size) for group, size in floored.items() if not budgets[group]}
        allowed = {group: size + budgets[group] // growing for group, size in floored.items()} | self._caps
        return {group: min(bound, allowed.get(group, bound)) for group in sizes}

    async def _drop_excess_events(self, group: GroupId) -> bool:
        """Drops events if the outbox exceeds its limit, and returns whether it did.

        Only the longest queue loses events, which spares healthy webhooks.
        """
        await self._meta.freshness.ensure()  # the bound may have been raised
        queues = await self._outboxes.read_shard_queues(group)
        bound = OUTBOX_BYTES_MAX.effective_value(self._meta.view.topology())
        excess = _sum_bytes(queues) - min(bound, self._caps.get(group, bound))
        if excess <= 0:
            return False
        longest = max(queues, key=lambda queue: queue.size_bytes)
        limit = min(PAGE_MAX, ceil(excess * longest.events / longest.size_bytes))
        command = RemoveEvents(bucket=longest.bucket, webhook=longest.webhook, position=INTEGER_MAX, limit=limit)
        dropped = (await self._meta.shard(group, command, deadline=self._new_deadline())).count
        DROPPED.add(dropped)
        remote = longest.webhook.partition("/")[0]
        _log.error("outbox is full: events dropped", group=group, bucket=longest.bucket, remote=remote, events=dropped)
        return True

    async def _reconcile_rules(self, group: GroupId) -> None:
        buckets, position, now = (
            self._meta.view.buckets_with_document(KIND),
            self._meta.position(group),
            self._clock.monotonic(),
        )
        last = self._compared.get(group)
        if last is not None and last.buckets is buckets and (last.position == position or now < last.until):
            return
        present = await read_subscriptions(self._meta, group, deadline=self._new_deadline())
        names = sorted({*buckets, *present})
        differing = (name if self._build_rules_update(group, name, present.get(name), 0) else "" for name in names)
        if due := list(filter(None, await run_in_steps(collect(differing, BUCKETS_A_PIECE)))):
            revision = self._meta.view.log_index()
            await self._meta.refresh_view(
                deadline=self._new_deadline()
            )  # the rules must not be older than their revision
            for name in due:
                if command := self._build_rules_update(group, name, present.get(name), revision):
                    await self._meta.shard(group, command, deadline=self._new_deadline())
        else:
            self._compared[group] = _Comparison(buckets, position, now + REST_SECONDS)

    def _build_rules_update(
        self, group: GroupId, bucket: str, present: Subscription | None, revision: int
    ) -> SetSubscription | None:
        if group not in self._meta.holders(bucket):
            return None
        row, rules = self._meta.view.bucket(bucket), self._meta.view.documents(bucket).get(KIND, b"")
        owner = "" if row is None else row.owner
        is_equal = not rules if present is None else (present.owner, present.digest) == (owner, sha256(rules).digest())
        return None if is_equal else SetSubscription(bucket=bucket, revision=revision, owner=owner, rules=rules)

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS


def _sum_bytes(queues: Sequence[EventQueue]) -> int:
    return sum(queue.size_bytes for queue in queues)
