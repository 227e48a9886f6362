"""Commits a write. In a federation, the bucket's deciding region must first permit a conditional one."""

from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import replace

from dwd.base import gates
from dwd.base.ids import CONTROL_GROUP
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.idempotency import Once
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import commands
from dwd.meta.core.shard.replication.rows import Reservation
from dwd.objects.context import Context, propose
from dwd.objects.regions_port import require_port
from dwd.objects.values import NO_CONDITION, Precondition

_UNCONDITIONAL = commands.Precondition()


def propose_write(
    context: Context,
    row: BucketRow,
    key: str,
    precondition: Precondition,
    make: Callable[[BucketRow], commands.ConditionalCommand],
    *,
    deadline: float,
    once: Once | None = None,
) -> Awaitable[Receipt]:
    """Works like `propose`. For a conditional write, it also raises the errors of `ConditionalWrites`."""
    if not _needs_reservation(context, row, precondition):
        return propose(context, row, make, deadline=deadline, once=once)

    def commit(reservation: Reservation | None) -> Awaitable[Receipt]:
        return propose(
            context, row, lambda now: replace(make(now), reservation=reservation), deadline=deadline, once=once
        )

    return reserve_and_commit(context, row, key, precondition, commit, deadline=deadline)


def reserve_and_commit[T](
    context: Context,
    row: BucketRow,
    key: str,
    precondition: Precondition,
    commit: Callable[[Reservation | None], Awaitable[T]],
    *,
    deadline: float,
) -> Awaitable[T]:
    """Calls `commit` as `ConditionalWrites` does, or once with None if the write needs no reservation."""
    if not _needs_reservation(context, row, precondition):
        return commit(None)
    writes = require_port(context.regions.conditional_writes)
    conditions = {key: shard_precondition(precondition)}
    return writes.write(row, conditions, lambda reservations: commit(reservations[key]), deadline=deadline)


def reserve_keys_and_commit[T](
    context: Context,
    row: BucketRow,
    keys: Collection[str],
    commit: Callable[[Mapping[str, Reservation]], Awaitable[T]],
    *,
    deadline: float,
) -> Awaitable[T]:
    """Works like `reserve_and_commit`, for a job's command that checks by itself whether its keys have changed.

    The shard then knows every conditional write of these keys that another region has acknowledged.
    """
    if not (keys and _has_rival_regions(context, row)):
        return commit({})
    writes = require_port(context.regions.conditional_writes)
    return writes.write(row, dict.fromkeys(keys, _UNCONDITIONAL), commit, deadline=deadline)


def _needs_reservation(context: Context, row: BucketRow, precondition: Precondition) -> bool:
    if not (precondition.if_match or precondition.if_none_match) or precondition.is_regional:
        return False
    return _has_rival_regions(context, row)


def _has_rival_regions(context: Context, row: BucketRow) -> bool:
    """Returns whether a writer in another region could race with this one. A strong bucket votes on each write."""
    view = context.meta.view
    return (
        (federation := view.federation()) is not None
        and bool((settings := view.replication(row.name)).peers(federation) or settings.sources)
        and view.get_strong_config(row.name) is None
        and context.meta.version(CONTROL_GROUP) >= gates.RESERVATIONS
    )


def shard_precondition(precondition: Precondition) -> commands.Precondition:
    if precondition is NO_CONDITION:
        return _UNCONDITIONAL
    return commands.Precondition(if_match=precondition.if_match, if_none_match=precondition.if_none_match)
