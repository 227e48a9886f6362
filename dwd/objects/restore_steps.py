"""Carries out the steps of `dwd.objects.restore_plan`, and counts their outcomes. Callers check access."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import groupby

from dwd.base.crdt.clock import SKEW_MS_MAX, dot_at
from dwd.base.errors import Conflict, DwError, NotFound, Unavailable
from dwd.base.ids import JobId, RegionId, Stamp, stamp_from_unix_ms, stamp_ms
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import DAY_MS, counted
from dwd.base.versions import LATEST
from dwd.base.writers import Writer, read_writer
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.commands import Precondition, RevertKeys
from dwd.meta.core.shard.queries import HeadObject
from dwd.meta.core.shard.replication.rows import Reservation
from dwd.meta.trash.client import Trash
from dwd.meta.trash.settings import TRASH_PERIOD
from dwd.objects.conditional import reserve_keys_and_commit
from dwd.objects.context import Context
from dwd.objects.expiration import is_expiring
from dwd.objects.restore_plan import PAUSE_MS, Outcome, Scope, Step
from dwd.objects.reversions import build_reversion, remove_obstacle
from dwd.objects.trash import IF_ABSENT, restore_entry
from dwd.runtime.concurrency import for_each_concurrent

KEYS_AT_ONCE = 32


@dataclass(slots=True)
class Result:
    """The number of steps with each outcome, by its name."""

    counts: dict[str, int] = field(default_factory=dict)
    expiring: int = 0
    """How many of the returning versions a lifecycle rule may expire again within a day."""
    first_removed_ms: int = 0
    """The earliest removal of the versions that are back, or 0."""

    def add(self, outcome: Outcome, count: int = 1) -> None:
        self.counts[outcome.name] = self.count(outcome) + count

    def add_step(self, context: Context, step: Step, outcome: Outcome) -> None:
        self.add(outcome)
        if outcome in {Outcome.RESTORED, Outcome.NONCURRENT, Outcome.RESTORED_BEFORE}:
            removed_ms = stamp_ms(step.removed)
            self.first_removed_ms = min(removed_ms, self.first_removed_ms or removed_ms)
        if outcome in {Outcome.RESTORED, Outcome.NONCURRENT}:
            now_ms = context.clock.unix_ms()
            written_ms = now_ms if step.as_latest else stamp_ms(step.row.modified)
            is_noncurrent = outcome is Outcome.NONCURRENT
            if is_expiring(context, step.row, written_ms, now_ms + DAY_MS, is_noncurrent=is_noncurrent):
                self.expiring += 1

    def count(self, *outcomes: Outcome) -> int:
        return sum(self.counts.get(outcome.name, 0) for outcome in outcomes or Outcome)

    def __str__(self) -> str:
        parts = (f"{self.count(outcome):,} {outcome}" for outcome in Outcome if self.count(outcome))
        total = counted(self.count(), "entry", "entries", commas=True)
        return f"{total}: {', '.join(parts)}" + (f"; {describe_expiry(self.expiring)}" if self.expiring else "")


def describe_expiry(count: int) -> str:
    versions = counted(count, "restored version", commas=True)
    return f"a lifecycle rule may expire {versions} again within a day, unless it is changed"


async def find_loss(context: Context, scope: Scope, result: Result) -> Stamp | None:
    """Returns the time of the last removal that the trash lacks, if a finished restore may have needed it.

    Without `since`, a loss counts if it borders on what has returned, and the entry had not expired. A single key then
    needs only the entry that it found.
    """
    trash, since = Trash(context.meta, context.clock), scope.since
    if scope.entry or not (since or (result.first_removed_ms and not scope.exact)):
        return None
    if not since:
        expired_ms = context.clock.unix_ms() - int(1000 * (trash.seconds(scope.bucket) or TRASH_PERIOD.default))
        since = stamp_from_unix_ms(max(result.first_removed_ms - PAUSE_MS, expired_ms + 1))
    last_loss = (await trash.read_reach(scope.bucket, scope.created)).last_loss
    return last_loss if last_loss >= max(since, scope.created) else None


async def run_steps(
    context: Context, steps: Sequence[Step], run: Callable[[Step], Awaitable[Outcome]], result: Result
) -> list[tuple[str, DwError]]:
    """Calls `run` for each step that writes. Returns the keys that failed, and raises retryable errors."""
    failures = []

    async def run_key(of_key: list[Step]) -> None:
        for index, step in enumerate(of_key):
            try:
                result.add_step(context, step, await run(step) if step.in_place or step.as_latest else step.outcome)
            except DwError as error:
                if error.retryable:
                    raise
                failures.append((step.row.key, error))
                result.add(Outcome.FAILED, len(of_key) - index)  # or an older version would become current
                return

    keys = [list(of_key) for _, of_key in groupby(steps, lambda step: step.row.key)]
    await for_each_concurrent(keys, run_key, at_once=KEYS_AT_ONCE)
    return failures


async def apply_step(context: Context, bucket: BucketRow, writer: Writer, step: Step) -> Outcome:
    """Writes what the step plans, unless the key has changed since. Raises the errors of a put."""
    deadline, latest = context.clock.monotonic() + CALL_SECONDS, step.latest
    try:
        if step.obstacle:
            await remove_obstacle(context, bucket, writer, step.obstacle, deadline=deadline)
        if step.entry:
            precondition = Precondition(if_match=(latest.etag,)) if latest and not latest.marker else IF_ABSENT
            await restore_entry(
                context,
                bucket,
                step.entry,
                writer,
                precondition=precondition,
                in_place=step.in_place,
                deadline=deadline,
            )
        if step.as_latest and (step.in_place or step.entry is None):
            await _copy_hidden_version(context, bucket, writer, step, deadline)
    except (Conflict, NotFound) as error:
        if error.code == "trash.no_such_entry":
            return Outcome.GONE
        if error.code not in {"objects.precondition_failed", "objects.no_such_key"}:
            raise
        query = HeadObject(bucket=bucket.name, key=step.row.key, version=LATEST)
        current = (await context.meta.read(query, deadline=deadline)).object
        is_copied = current is not None and read_writer(current.headers).source == step.row.modified
        is_back = is_copied or (not step.as_latest and step.row.version > LATEST)
        return Outcome.RESTORED_BEFORE if is_back else Outcome.KEY_EXISTS
    return step.outcome


async def _copy_hidden_version(
    context: Context, bucket: BucketRow, writer: Writer, step: Step, deadline: float
) -> None:
    """Adds the version again, as an undo does. Removing the marker instead would let a rule expire it at once."""
    meta, row, latest = context.meta, step.row, step.latest.modified if step.latest else step.removed
    federation = meta.view.federation()
    # The time must follow the marker's, and precede that of the shard, whose clock may be behind.
    unix_ms = max(stamp_ms(latest) + 1, context.clock.unix_ms() - SKEW_MS_MAX)
    if unix_ms >= context.clock.unix_ms():
        await asyncio.sleep((unix_ms + 1 - context.clock.unix_ms()) / 1000)
    command = RevertKeys(
        job=JobId(0),
        bucket=bucket.name,
        bucket_epoch=bucket.epoch,
        stamp=dot_at(stamp_from_unix_ms(unix_ms), federation.own.number if federation else RegionId(0)),
        reversions=(build_reversion(context, bucket, writer, row, step.entry, latest),),
    )

    async def commit(reservations: Mapping[str, Reservation]) -> int:
        async def send() -> int:
            group = meta.view.group_of(bucket.name, row.key)
            return (await meta.shard(group, command.with_reservations(reservations), deadline=deadline)).count

        return await context.gate.write(lambda: meta.retry_on_wrong_shard(send, deadline=deadline), deadline=deadline)

    try:
        count = await reserve_keys_and_commit(context, bucket, (row.key,), commit, deadline=deadline)
    except Conflict as error:
        raise Unavailable(error.code, error.message) if error.code == "meta.bucket_stale" else error from None
    if not count:
        raise Conflict("objects.precondition_failed", "the key has changed")
