"""Batches of commands, from a worker's batcher to the log."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from dwd.base.byte_lists import pack_list, unpack_list
from dwd.base.errors import Busy, Conflict, InvalidArgument, NotLeader, OutcomeUnknown, WrongShard
from dwd.meta.codec import encode_envelope
from dwd.meta.core.apply import Envelope, RegisterSession
from dwd.meta.core.outcome import decode_outcome, encode_outcome
from dwd.meta.core.proposal_batch import COMMANDS_MAX, encode_batch, split_batch
from dwd.meta.core.receipt import BatchReceipt, Receipt
from dwd.meta.core.shard.commands import PutObject
from dwd.meta.core.shard.resharding.bounds import make_closed_error
from dwd.meta.proposer import EXPIRED
from dwd.node.gateway_workers.worker.proposals import BATCH_BYTES, ProposalBatcher
from dwd.raft.host.proposals import Proposals
from dwd.raft.host.submit import _await_batch
from dwd.raft.ports import Applied
from dwd.runtime.tasks import Tasks
from tests.support.fakes.meta_nodes import SHARD, running, soon
from tests.support.fakes.waiting import until


class Daemon:
    """Holds each batch until `gate` opens. A receipt's index is the length of its command."""

    def __init__(self, tasks: Tasks) -> None:
        self.tasks, self.batcher, self.gate = tasks, ProposalBatcher(self.send, tasks), asyncio.Event()
        self.batches: list[tuple[bytes, ...]] = []
        self.answer: Any = None

    async def send(self, _group: int, batch: bytes, _deadline: float) -> Any:
        self.batches.append(commands := split_batch(batch))
        await self.gate.wait()
        if isinstance(self.answer, Exception):
            raise self.answer
        outcomes = [encode_outcome(Receipt(index=len(command), stamp=1)) for command in commands]
        return self.answer or (BatchReceipt(outcomes=pack_list(outcomes)), False)

    def propose(self, command: bytes, deadline: float = 5.0) -> asyncio.Future[Any]:
        return self.tasks.spawn(self.batcher.propose(SHARD, command, deadline=deadline), name="caller")


@pytest.fixture
async def daemon(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Daemon]:
    monkeypatch.setattr("dwd.node.gateway_workers.worker.proposals.GATHER_SECONDS", 3600)
    async with Tasks("test", lambda _name, _error: None) as tasks:
        yield Daemon(tasks)


async def test_commands_gather_behind_a_batch_and_cancelled_ones_stay_back(daemon: Daemon) -> None:
    sent = daemon.propose(b"a")
    await until(lambda: daemon.batches)
    second, cancelled, last = map(daemon.propose, (b"bb", b"ccc", b"dddd"))
    await until(lambda: daemon.batcher._gathering)
    sent.cancel()
    cancelled.cancel()
    daemon.gate.set()
    assert [(await second).index, (await last).index] == [2, 4]
    assert daemon.batches == [(b"a",), (b"bb", b"dddd")]


async def test_batch_ends_at_its_limits_and_at_a_distant_deadline(daemon: Daemon) -> None:
    daemon.gate.set()
    commands = [*[b"a"] * COMMANDS_MAX, b"a", bytes(BATCH_BYTES), b"a"]
    await asyncio.gather(*map(daemon.propose, commands), daemon.propose(b"a", 25.0))
    assert list(map(len, daemon.batches)) == [COMMANDS_MAX, 2, 1, 1]


@pytest.mark.parametrize(
    ("answer", "kind"),
    [
        (Busy("test.busy", "busy"), Busy),
        (ValueError("a bug"), OutcomeUnknown),
        ((make_closed_error(SHARD), False), WrongShard),
        ((make_closed_error(SHARD), True), OutcomeUnknown),
        ((BatchReceipt(outcomes=pack_list([encode_outcome(Conflict(EXPIRED, "gone"))] * 2)), True), OutcomeUnknown),
    ],
)
async def test_each_caller_learns_what_became_of_the_batch(daemon: Daemon, answer: Any, kind: type) -> None:
    daemon.answer = answer
    daemon.gate.set()
    outcomes = await asyncio.gather(daemon.propose(b"a"), daemon.propose(b"b"), return_exceptions=True)
    assert list(map(type, outcomes)) == [kind, kind]


async def test_repeated_batch_takes_effect_once_and_refuses_commands_singly(tmp_path: Path) -> None:
    put = PutObject(bucket="b", key="k", bucket_epoch=1, size=1, etag="e", inline=b"x")
    envelopes = [
        encode_envelope(Envelope(session=session, sequence=sequence, lowest=0, version=1, command=command))
        for session, sequence, command in ((7, 0, RegisterSession()), (7, 0, put), (9, 0, put), (7, 1, put))
    ]
    async with running(tmp_path, 2, shard_voters=1, control_voters=1) as nodes:
        nodes[2].client._router._hints[SHARD] = 1
        await until(lambda: nodes[1].client.leads(SHARD))
        answers = [
            await node.client.propose_encoded(SHARD, encode_batch(envelopes), deadline=soon())
            for node in nodes.values()
        ]
    first, again = (unpack_list(decode_outcome(encode_outcome(answer)).outcomes)[1:] for answer, _ in answers)
    assert first == again
    earlier, refusal, later = map(decode_outcome, first)
    assert (refusal.code, later.index) == (EXPIRED, earlier.index + 2)


@pytest.mark.parametrize(
    ("first", "kind"),
    [
        (Applied(index=1, term=1, result=None), OutcomeUnknown),
        (OutcomeUnknown("test.lost", "leadership was lost"), OutcomeUnknown),
        (NotLeader("test.refused", "refused"), NotLeader),
    ],
)
async def test_batch_is_refused_only_if_no_command_reached_the_log(first: Any, kind: type[Exception]) -> None:
    proposals = Proposals(SHARD, 3)
    futures = proposals.add_batch([b"a", b"b"], 0.0)
    with pytest.raises(Busy):
        proposals.add_batch([b"c", b"d"], 0.0)
    assert len(proposals) == 2
    (futures[0].set_exception if isinstance(first, Exception) else futures[0].set_result)(first)
    futures[1].set_exception(NotLeader("test.refused", "refused"))
    with pytest.raises(kind):
        await _await_batch(futures)


def test_malformed_batches_are_refused() -> None:
    whole = encode_batch([b"ab", b"c"])
    miscounted = map(encode_batch, ([], [b""], [b"a"] * (COMMANDS_MAX + 1)))
    for batch in (*(whole[:end] for end in range(len(whole))), whole + b"x", b"\0" + b"\xff" * 8, *miscounted):
        with pytest.raises(InvalidArgument):
            split_batch(batch)
