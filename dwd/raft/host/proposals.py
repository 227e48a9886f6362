"""Tracks each command proposed to a Raft group, from its submission to its outcome.

A proposal first waits in a queue. It is then handed to the Raft algorithm (the core), which refuses it or appends it to
the log. Only an appended proposal can take effect. It is tracked until its log index is applied.

Proposals go to the core in batches, called rounds. While one round is uncommitted, new proposals wait for the next.
Under load, messages, log writes and transactions therefore become larger rather than more frequent. A full batch
(`ROUND_COUNT` proposals or `ROUND_BYTES`) does not wait. A group's only voter commits quickly, so it also waits until
the round is applied (`HostOptions.rounds_await_apply`).

Invariants:
* At most `limit` proposals are tracked. Further callers get Busy.
* Every future is resolved exactly once: when its proposal is applied, is refused or times out, or when this node loses
  the leadership.
"""

import asyncio
from collections import deque
from collections.abc import Iterable, Sequence

from dwd.base.errors import Busy, DeadlineExceeded, DwError, NoSpace, OutcomeUnknown, Unavailable
from dwd.base.ids import GroupId, LogIndex, Term
from dwd.base.units import KIB
from dwd.raft.core.effects import Accepted, Refused
from dwd.raft.core.types import ConfigurationChange, Entry, JointChange, ProposalId
from dwd.raft.ports import Applied

ProposalBody = bytes | ConfigurationChange | JointChange

ROUND_COUNT = 64
ROUND_BYTES = 256 * KIB


class Proposal:
    """One caller's proposal. `wish` holds the command or configuration change."""

    __slots__ = ("deadline", "future", "id", "term", "wish")

    def __init__(self, wish: ProposalBody, deadline: float, future: asyncio.Future[Applied]) -> None:
        self.id = ProposalId(0)
        self.wish = wish
        self.deadline = deadline
        self.future = future
        self.term = Term(0)

    def fail(self, error: DwError) -> None:
        if not self.future.done():
            self.future.set_exception(error)


class Proposals:
    """All proposals of one group on this node."""

    def __init__(self, group: GroupId, limit: int) -> None:
        self._group = group
        self._limit = limit
        self._waiting: deque[Proposal] = deque()
        self._handed: dict[ProposalId, Proposal] = {}
        self._placed: dict[LogIndex, Proposal] = {}
        self._last_id = 0
        self._waiting_bytes = 0
        self._uncommitted = LogIndex(0)
        """The last index of the batch of proposals that awaits its commit, or 0 if there is none."""

    def __len__(self) -> int:
        return len(self._waiting) + len(self._handed) + len(self._placed)

    def add(self, wish: ProposalBody, deadline: float, future: asyncio.Future[Applied]) -> None:
        """Queues a proposal. Raises Busy if the queue is full."""
        self._require_room(1)
        self._waiting.append(Proposal(wish, deadline, future))
        self._waiting_bytes += _count_bytes(wish)

    def add_batch(self, commands: Sequence[bytes], deadline: float) -> list[asyncio.Future[Applied]]:
        """Adds all commands and returns their futures, or adds none and raises Busy."""
        self._require_room(len(commands))
        loop = asyncio.get_running_loop()
        proposals = [Proposal(command, deadline, loop.create_future()) for command in commands]
        self._waiting.extend(proposals)
        self._waiting_bytes += sum(map(len, commands))
        return [proposal.future for proposal in proposals]

    def _require_room(self, count: int) -> None:
        if len(self) + count > self._limit:
            raise Busy(
                "raft.proposals_full",
                f"{self._limit} proposals are waiting in group {self._group}",
                group=self._group,
                limit=self._limit,
            )

    def has_waiting(self) -> bool:
        return bool(self._waiting)

    def is_round_due(self) -> bool:
        """Returns whether the waiting proposals should go to the core now."""
        if not (self._uncommitted or self._handed):
            return bool(self._waiting)
        return self.is_round_full()

    def has_unapplied(self) -> bool:
        """Returns whether a caller waits for a proposal that is in the log."""
        return bool(self._placed)

    def is_round_full(self) -> bool:
        return len(self._waiting) >= ROUND_COUNT or self._waiting_bytes >= ROUND_BYTES

    def take_batch(self, count_max: int) -> list[Proposal]:
        """Dequeues the next proposals, assigns their IDs and returns them. Skips canceled and expired proposals."""
        batch: list[Proposal] = []
        waiting = self._waiting
        while waiting and len(batch) < count_max:
            proposal = waiting.popleft()
            self._waiting_bytes -= _count_bytes(proposal.wish)
            if proposal.future.done():
                continue
            self._last_id += 1
            proposal.id = ProposalId(self._last_id)
            self._handed[proposal.id] = proposal
            batch.append(proposal)
        return batch

    def refuse_waiting(self, reason: NoSpace | Busy) -> None:
        """Fails the queued proposals because this node cannot write. None of them took effect."""
        message = f"the leader cannot write: {reason.message}"
        for proposal in self._waiting:
            if isinstance(reason, NoSpace):
                proposal.fail(NoSpace("raft.no_space", message, hint="free up disk space"))
            else:
                proposal.fail(Busy(reason.code, message, hint=reason.hint))
        self._waiting.clear()
        self._waiting_bytes = 0

    def record_accepted(self, answers: Iterable[Accepted]) -> None:
        for answer in answers:
            proposal = self._handed.pop(answer.proposal, None)
            if proposal is not None:
                proposal.term = answer.term
                self._placed[answer.index] = proposal
                self._uncommitted = answer.index

    def record_commit(self, index: LogIndex) -> None:
        """Records the commit index. Once the current batch of proposals is committed, the next batch may start."""
        if index >= self._uncommitted:
            self._uncommitted = LogIndex(0)

    def fail_refused(self, answers: Iterable[Refused]) -> None:
        for answer in answers:
            proposal = self._handed.pop(answer.proposal, None)
            if proposal is not None:
                proposal.fail(answer.error)

    def applied(self, entries: Sequence[Entry], results: Sequence[object]) -> None:
        """Reports that `entries` were applied, and passes each result to the caller that proposed the entry."""
        placed = self._placed
        if not placed:
            return
        for entry, result in zip(entries, results, strict=True):
            proposal = placed.pop(entry.index, None)
            if proposal is None or proposal.future.done():
                continue
            if proposal.term == entry.term:
                proposal.future.set_result(Applied(index=entry.index, term=entry.term, result=result))
            else:
                proposal.fail(_make_overwritten_error(self._group))

    def fail_appended(self) -> None:
        """Fails appended proposals with OutcomeUnknown, since the next leader may still commit them."""
        placed, self._placed = self._placed, {}
        self._uncommitted = LogIndex(0)
        for proposal in placed.values():
            proposal.fail(_make_unknown_error(self._group, "leadership was lost before the command was committed"))

    def fail_overdue(self, now: float) -> None:
        """Fails expired proposals. An appended one stays in the log, but no longer counts toward the limit."""
        for proposal in self._waiting:
            if proposal.deadline <= now:
                proposal.fail(
                    DeadlineExceeded("raft.not_proposed", "the command was not proposed in time; nothing was changed")
                )
        for index in [i for i, p in self._placed.items() if p.deadline <= now or p.future.done()]:
            self._placed.pop(index).fail(_make_unknown_error(self._group, "the command was not committed in time"))

    def close(self, error: DwError) -> None:
        """Fails all proposals because the replica is stopping. `error` must mean that nothing was changed.

        Proposals already given to the core may have been sent, so they fail with OutcomeUnknown instead.
        """
        self.fail_appended()
        for proposal in self._handed.values():
            proposal.fail(
                _make_unknown_error(self._group, "the replica stopped while the command was being written to the log")
            )
        for proposal in self._waiting:
            proposal.fail(error)
        self._handed.clear()
        self._waiting.clear()
        self._waiting_bytes = 0


def _count_bytes(body: ProposalBody) -> int:
    return len(body) if isinstance(body, bytes) else 0


def _make_unknown_error(group: GroupId, message: str) -> OutcomeUnknown:
    return OutcomeUnknown("raft.outcome_unknown", f"{message}; it may still take effect", group=group)


def _make_overwritten_error(group: GroupId) -> Unavailable:
    return Unavailable(
        "raft.overwritten",
        "the command was overwritten by an entry from another leader; nothing was changed",
        group=group,
    )
