"""Submits a proposal or a batch to the local leader replica, and records its metrics and spans."""

import asyncio

from dwd.base.clock import Clock
from dwd.base.errors import DeadlineExceeded, DwError, NotLeader, OutcomeUnknown
from dwd.raft.core.types import Role
from dwd.raft.host.engine import Engine
from dwd.raft.host.persister import Persister
from dwd.raft.host.proposals import ProposalBody
from dwd.raft.host.replica import Replica
from dwd.raft.ports import Applied, CommandBatch
from dwd.raft.telemetry import COMMIT_SECONDS, PROPOSALS_FAILED
from dwd.runtime.observability import tracing


async def submit(
    replica: Replica, wish: ProposalBody, deadline: float, *, engine: Engine, persister: Persister, clock: Clock
) -> Applied:
    """Submits the proposal `wish` and waits until it is applied. Raises whatever `Host.propose` raises."""
    group, began = replica.group, clock.monotonic()
    if replica.soft.role is not Role.LEADER:
        raise NotLeader(
            "raft.not_leader", "this node is not the group leader", group=group, leader_node=replica.leadership.node
        )
    with tracing.span("raft.commit", group=group) as span:
        try:
            if deadline <= began:
                raise DeadlineExceeded("raft.not_proposed", "the deadline has passed; nothing was changed", group=group)
            engine.mark_ready(group)
            if isinstance(wish, CommandBatch):
                applied = await _await_batch(replica.proposals.add_batch(wish.commands, deadline))
            else:
                future: asyncio.Future[Applied] = asyncio.get_running_loop().create_future()
                replica.proposals.add(wish, deadline, future)
                applied = await future
        except DwError as error:
            PROPOSALS_FAILED.add(len(wish.commands) if isinstance(wish, CommandBatch) else 1, code=error.code)
            raise
        COMMIT_SECONDS.record(clock.monotonic() - began)
        # One write of the log serves many proposals, so its span is made afterwards.
        if (
            span
            and (times := persister.get_write_times(group, applied.index))
            and (write := span.start_child("device.write_log", {}))
        ):
            write.began, write.ended = times
        return applied


async def _await_batch(futures: list[asyncio.Future[Applied]]) -> Applied:
    """Waits for all commands of a batch, and returns the last log position with the list of results.

    Raises OutcomeUnknown if only some commands were applied, or if any command's outcome is unknown. Any other DwError
    means that no command took effect.
    """
    applied: list[Applied] = []
    errors: list[DwError] = []
    try:
        for future in futures:
            try:
                applied.append(await future)
            except DwError as error:
                errors.append(error)
    except asyncio.CancelledError:
        for future in futures:
            _ = future.cancel()
        raise
    if not errors:
        return Applied(index=applied[-1].index, term=applied[-1].term, result=[entry.result for entry in applied])
    if applied:
        raise OutcomeUnknown("raft.outcome_unknown", "only a part of the batch is known to be applied") from errors[0]
    raise next((error for error in errors if isinstance(error, OutcomeUnknown)), errors[0])
