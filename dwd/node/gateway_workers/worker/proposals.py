"""Sends a gateway worker's encoded commands to the daemon in batches, which reduces the daemon's work per command.

A command is sent at once if its Raft group has no batch in flight. Otherwise it joins the next batch. That batch is
sent when an earlier batch is answered, when it is full, or after GATHER_SECONDS.

Invariants:
* Each command keeps its own sequence number in its client session. If a batch is sent again, no command is applied
  twice.
* A batch has the earliest deadline of its commands. If the batch fails, each caller's `Router` retries its own command.
* A command is dropped if its caller cancels before the batch is sent.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from contextvars import Context
from copy import copy
from typing import NamedTuple

from dwd.base.byte_lists import unpack_list
from dwd.base.errors import DwError, OutcomeUnknown
from dwd.base.ids import GroupId
from dwd.base.units import KIB
from dwd.meta.core.outcome import Outcome, decode_outcome
from dwd.meta.core.proposal_batch import COMMANDS_MAX, encode_batch
from dwd.meta.core.receipt import BatchReceipt
from dwd.meta.proposer import require_conclusive
from dwd.runtime.observability import tracing
from dwd.runtime.tasks import Tasks

GATHER_SECONDS = 0.1
BATCH_BYTES = 256 * KIB
"""The size at which a batch is sent without further waiting. A larger command must be sent alone."""
DEADLINE_SPREAD_SECONDS = 1.0
"""A command joins a batch only if its deadline is within this much of the deadline of the batch's first command."""

Send = Callable[[GroupId, bytes, float], Awaitable[tuple[Outcome, bool]]]
"""A callback that has the daemon propose an encoded command to a Raft group, through `Router.propose`."""


class _Command(NamedTuple):
    envelope: bytes
    deadline: float
    span: tracing.Span | None
    answer: asyncio.Future[tuple[Outcome, bool]]


class _Batch:
    def __init__(self, timer: asyncio.Handle) -> None:
        self.timer = timer
        self.commands: list[_Command] = []
        self.bytes = 0


class ProposalBatcher:
    """Batches one worker's proposals.

    It needs no queue limit of its own, because each Raft client session limits its commands in flight.
    """

    def __init__(self, send: Send, tasks: Tasks) -> None:
        self._send, self._tasks = send, tasks
        self._gathering: dict[GroupId, _Batch] = {}
        self._in_flight: Counter[GroupId] = Counter()

    async def propose(self, group: GroupId, envelope: bytes, *, deadline: float) -> Outcome:
        """Returns the command's own outcome. Raises what `Router.propose` raises for its batch."""
        loop = asyncio.get_running_loop()
        batch = self._gathering.get(group)
        if batch is None or abs(batch.commands[0].deadline - deadline) > DEADLINE_SPREAD_SECONDS:
            self._flush(group)
            timer = loop.call_later(GATHER_SECONDS if group in self._in_flight else 0, self._flush, group)
            batch = self._gathering[group] = _Batch(timer)
        with tracing.span("gateway.propose", group=group) as span:
            batch.commands.append(command := _Command(envelope, deadline, span, loop.create_future()))
            batch.bytes += len(envelope)
            if batch.bytes >= BATCH_BYTES or len(batch.commands) >= COMMANDS_MAX:
                self._flush(group)
            outcome, ambiguous = await command.answer
        return require_conclusive(outcome, ambiguous=ambiguous)

    def _flush(self, group: GroupId) -> None:
        if (batch := self._gathering.pop(group, None)) is None:
            return
        batch.timer.cancel()
        if not (commands := [command for command in batch.commands if not command.answer.done()]):
            return
        try:  # in an empty context, because the batch belongs to no single request
            task = Context().run(self._tasks.spawn, self._send_batch(group, commands), name="proposals")
        except DwError as error:
            _fail(commands, error)
        else:
            self._in_flight[group] += 1
            task.add_done_callback(lambda _: self._finish(group, commands))

    async def _send_batch(self, group: GroupId, commands: list[_Command]) -> None:
        batch = encode_batch([command.envelope for command in commands])
        try:
            with tracing.record_shared_span("gateway.send_batch", [command.span for command in commands]):
                outcome, ambiguous = await self._send(group, batch, min(command.deadline for command in commands))
        except DwError as error:
            _fail(commands, error)
            return
        if isinstance(outcome, BatchReceipt):
            outcomes = list(map(decode_outcome, unpack_list(outcome.outcomes)))
        else:  # the shard is closed
            outcomes = [outcome] * len(commands)
        for command, own_outcome in zip(commands, outcomes, strict=True):
            if not command.answer.done():
                command.answer.set_result((own_outcome, ambiguous))

    def _finish(self, group: GroupId, commands: list[_Command]) -> None:
        if not all(command.answer.done() for command in commands):
            _fail(commands, OutcomeUnknown("meta.outcome_unknown", "the command was interrupted; it may take effect"))
        self._in_flight[group] -= 1
        if not self._in_flight[group]:
            del self._in_flight[group]
        self._flush(group)


def _fail(commands: list[_Command], error: DwError) -> None:
    for command in commands:
        if not command.answer.done():
            command.answer.set_exception(copy(error))
