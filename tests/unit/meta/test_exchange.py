"""The stream between nodes: real gRPC with real certificates, made-up groups behind it."""

import asyncio
import threading
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.base.errors import (
    Conflict,
    DeadlineExceeded,
    InvalidArgument,
    NotFound,
    NotLeader,
    OutcomeUnknown,
    Unavailable,
    VersionRefused,
)
from dwd.base.ids import ClusterId, GroupId, LogIndex, NodeId, ReplicaId, Stamp
from dwd.base.units import MIB
from dwd.meta.codec import decode_envelope, encode_envelope, encode_question
from dwd.meta.core.apply import Envelope
from dwd.meta.core.control.commands import RemoveNode
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import DeleteObject, TrimTombstones
from dwd.meta.core.shard.queries import HeadObject, ObjectAnswer
from dwd.meta.core.versions import NEWEST
from dwd.meta.rpc.leaderships import GrpcLeaderships
from dwd.meta.rpc.peers import SILENT_SECONDS, GrpcPeers
from dwd.meta.rpc.service import ASIDE_BYTES, MetaService, check_proposal
from dwd.meta.state_check import StateChecker
from dwd.net.pki.authority import create_authority
from dwd.net.pki.credentials import Credential, generate_key_and_csr
from dwd.net.pki.peers import Peer
from dwd.net.rpc.channels import Channels
from dwd.net.rpc.exchange.core.server import ServerLimits
from dwd.net.rpc.server import RpcServer
from dwd.pb.meta.v1 import meta_pb2, meta_pb2_grpc
from dwd.raft.core.types import Configuration, Member, MemberRole
from dwd.raft.rpc.silence import HEARD_LOOKS, OVERLOADED_MS, Gaps
from dwd.runtime.clock import SystemClock
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.waiting import until
from tests.support.fakes.windows import fix_windows

CLUSTER = ClusterId("c1" * 16)
CLOCK = SystemClock()
TIME = ManualClock()
"""Of the node that asks. It stands still, so no answer is late or missing before a test says so."""
GROUP = GroupId(1)
SERVER, CLIENT = NodeId(1), NodeId(2)
SECONDS = 60.0
"""Never waited for: only a busy machine needs so long, to print the traceback of a bug among others."""


class Groups:
    """Answers as the payload says; `gate` holds back "wait"."""

    def __init__(self) -> None:
        self.gate = asyncio.Event()
        self.waiting = 0
        self.proposed = 0
        self.answered = 0
        self.renew_caller: Callable[[], None] = lambda: None
        self.channels: Any = None
        """The way here from the client."""

    async def propose(self, group: GroupId, payload: bytes, *, deadline: float) -> Any:
        self.proposed += 1
        word = decode_envelope(payload).command.key  # type: ignore[union-attr]
        match word:
            case "refused":
                return Conflict("test.refused", "the command was refused")
            case "not leader":
                raise NotLeader("raft.not_leader", "somebody else leads", leader_node=7)
            case "bug":
                raise ValueError("a bug")
            case "wait":
                self.waiting += 1
                await self.gate.wait()
        return Receipt(index=LogIndex(len(word)), stamp=Stamp(2), existed=True)

    async def answer(self, group: GroupId, query: Any, *, deadline: float) -> Any:
        self.answered += 1
        return ObjectAnswer(object=None, inline=query.key.encode())


def said(word: str, **changed: Any) -> bytes:
    """A proposal that `Groups` reads a word from."""
    command = changed.pop("command", DeleteObject(bucket="b", key=word, bucket_epoch=1))
    fields: dict[str, Any] = {"session": 1, "sequence": 1, "lowest": 1, "version": NEWEST, "command": command}
    return encode_envelope(Envelope(**(fields | changed)))


class Everyone:
    def __init__(self) -> None:
        self.addresses: dict[int, str] = {}

    def check(self, peer: Peer, method: str) -> None:
        """All may call."""

    def address(self, node_id: NodeId) -> str:
        if node_id not in self.addresses:
            raise NotFound("node.unknown", "no such node")
        return self.addresses[node_id]


@asynccontextmanager
async def connected(
    leading: Any = None, gaps: Gaps | None = None
) -> AsyncIterator[tuple[GrpcPeers, Groups, RpcServer]]:
    authority = create_authority(CLUSTER, clock=CLOCK)
    everyone, groups = Everyone(), Groups()
    server = RpcServer("127.0.0.1:0", credential(authority, SERVER), everyone, clock=CLOCK)
    service = MetaService(groups, leading, StateChecker(Everyone()), CLOCK, gaps)  # type: ignore[arg-type]
    server.add(service.register)
    everyone.addresses[SERVER] = f"127.0.0.1:{await server.start()}"
    channels = Channels(credential(authority, CLIENT), everyone)
    peers = GrpcPeers(channels, TIME, gaps)
    groups.channels = channels
    groups.renew_caller = lambda: channels.renew(credential(authority, CLIENT), leave_seconds=SECONDS)
    try:
        yield peers, groups, server
    finally:
        await peers.close()
        await channels.close()
        await server.stop(0)


def credential(authority: Any, node: NodeId) -> Credential:
    request = generate_key_and_csr()
    certificate = authority.sign_node(request.request, node, clock=CLOCK)
    return Credential(cluster_id=CLUSTER, key=request.key, certificate=certificate, authority=authority.certificate)


def soon(seconds: float = SECONDS) -> float:
    return TIME.monotonic() + seconds


async def test_many_requests_share_one_stream_and_keep_their_answers() -> None:
    async with connected() as (peers, _, _server):
        async with asyncio.TaskGroup() as group:
            proposals = [
                group.create_task(peers.propose(SERVER, GROUP, said("x" * n), deadline=soon())) for n in range(20, 120)
            ]
            answers = [
                group.create_task(peers.answer(SERVER, GROUP, HeadObject(bucket="b", key=f"k{n}"), deadline=soon()))
                for n in range(100)
            ]
        assert [p.result().index for p in proposals] == list(range(20, 120))
        assert [a.result().inline for a in answers] == [f"k{n}".encode() for n in range(100)]


async def test_errors_cross_as_themselves() -> None:
    async with connected() as (peers, _, _server):
        outcome = await peers.propose(SERVER, GROUP, said("refused"), deadline=soon())
        assert isinstance(outcome, Conflict)
        with pytest.raises(NotLeader) as refused:
            await peers.propose(SERVER, GROUP, said("not leader"), deadline=soon())
        assert refused.value.leader_node == 7
        with pytest.raises(OutcomeUnknown, match="ValueError"):
            await peers.propose(SERVER, GROUP, said("bug"), deadline=soon())
        with pytest.raises(Unavailable, match="address of the node is unknown"):
            await peers.propose(NodeId(77), GROUP, said("x"), deadline=soon())


async def test_outcome_is_unknown_when_time_runs_out_after_sending() -> None:
    async with connected() as (peers, groups, _):
        await peers.propose(SERVER, GROUP, said("warm"), deadline=soon())
        async with asyncio.TaskGroup() as tasks:
            late = peers.propose(SERVER, GROUP, said("wait"), deadline=soon(0.5))
            _ = tasks.create_task(expect(OutcomeUnknown, late))
            await until(lambda: groups.waiting == 1)
            TIME.advance(0.5)
        groups.gate.set()
        with pytest.raises(DeadlineExceeded):
            await peers.propose(SERVER, GROUP, said("late"), deadline=soon(-1))


async def test_waiting_proposal_is_given_up_when_the_leader_changes() -> None:
    async with connected() as (peers, groups, _), asyncio.TaskGroup() as tasks:
        waiting = tasks.create_task(expect(OutcomeUnknown, peers.propose(SERVER, GROUP, said("wait"), deadline=soon())))
        await until(lambda: groups.waiting == 1)
        peers.leader_changed(GROUP, SERVER)
        await asyncio.sleep(0)
        assert not waiting.done(), "the new leader is the one that was asked"
        peers.leader_changed(GROUP, NodeId(3))
        await waiting


async def test_stream_is_opened_anew_when_it_broke() -> None:
    async with connected() as (peers, groups, server):
        async with asyncio.TaskGroup() as tasks:
            waiting = tasks.create_task(
                expect(OutcomeUnknown, peers.propose(SERVER, GROUP, said("wait"), deadline=soon()))
            )
            await until(lambda: groups.waiting == 1)
            server.close_all(Unavailable("test.closed", "closed by the test"))
            await waiting
        assert (await peers.propose(SERVER, GROUP, said("again"), deadline=soon())).index == 5


async def test_a_request_under_way_is_answered_when_the_node_renews_its_certificate() -> None:
    async with connected() as (peers, groups, _), asyncio.TaskGroup() as tasks:
        waiting = tasks.create_task(peers.propose(SERVER, GROUP, said("wait"), deadline=soon()))
        await until(lambda: groups.waiting == 1)
        before = peers._links.to(SERVER)
        groups.renew_caller()
        assert (await peers.propose(SERVER, GROUP, said("again"), deadline=soon())).index == 5
        assert peers._links.to(SERVER) is not before
        groups.gate.set()
        assert (await waiting).index == 4
        await until(lambda: before.ended)  # the old stream ends with its last answer


@pytest.mark.parametrize(
    "payload",
    [
        b"",
        b"no protobuf \xff",
        said("x")[:-1],
        said("x", session=0),
        said("x", session=1 << 63),
        said("x", sequence=1, lowest=2),
        said("x", command=RemoveNode(node=NodeId(1))),
        said("x", command=TrimTombstones(before=Stamp((1 << 64) - 1), limit=1)),
        meta_pb2.Envelope(
            session=1,
            version=NEWEST,
            set_user_state={"name": "u", "standing": 77},  # type: ignore[arg-type]
        ).SerializeToString(),
    ],
    ids=[
        "empty",
        "noise",
        "cut off",
        "no session",
        "session too large",
        "lowest above",
        "wrong group",
        "id too large",
        "unknown state",
    ],
)
async def test_proposal_is_refused_before_it_reaches_the_log_when_it_is_no_command_of_the_group(payload: bytes) -> None:
    async with connected() as (peers, groups, _):
        with pytest.raises((InvalidArgument, VersionRefused)):
            await peers.propose(SERVER, GROUP, payload, deadline=soon())
        assert not groups.proposed
        assert (await peers.propose(SERVER, GROUP, said("fine"), deadline=soon())).index == 4


async def test_proposal_is_refused_when_its_version_is_not_known() -> None:
    async with connected() as (peers, groups, _):
        with pytest.raises(VersionRefused):
            await peers.propose(SERVER, GROUP, said("x", version=NEWEST + 1), deadline=soon())
        with pytest.raises(VersionRefused):
            await peers.propose(SERVER, GROUP, said("x", command=SetVersion(version=NEWEST + 1)), deadline=soon())
        assert not groups.proposed


@pytest.mark.parametrize(("size", "beside"), [(10, False), (ASIDE_BYTES + 1, True)])
async def test_proposal_is_judged_beside_the_loop_when_it_is_long(
    monkeypatch: pytest.MonkeyPatch, size: int, beside: bool
) -> None:
    threads: list[int] = []

    def judged(group: GroupId, payload: bytes) -> None:
        threads.append(threading.get_ident())
        check_proposal(group, payload)

    monkeypatch.setattr("dwd.meta.rpc.service.check_proposal", judged)
    async with connected() as (peers, _, _):
        assert (await peers.propose(SERVER, GROUP, said("k" * size), deadline=soon())).index == size
        with pytest.raises(VersionRefused):
            await peers.propose(SERVER, GROUP, said("k" * size, version=NEWEST + 1), deadline=soon())
    assert [thread != threading.get_ident() for thread in threads] == [beside, beside]


async def expect(kind: type[Exception], work: Any) -> None:
    with pytest.raises(kind):
        await work


async def test_nothing_is_left_pending_when_a_stream_breaks() -> None:
    """A request iterator handed to gRPC stayed behind as a task that nobody ended, and asyncio complained of it."""
    async with connected() as (peers, groups, server):
        async with asyncio.TaskGroup() as tasks:
            waiting = tasks.create_task(
                expect(OutcomeUnknown, peers.propose(SERVER, GROUP, said("wait"), deadline=soon()))
            )
            await until(lambda: groups.waiting == 1)
            server.close_all(Unavailable("test.closed", "closed by the test"))
            await waiting
        assert not [t for t in asyncio.all_tasks() if "_consume_request_iterator" in repr(t.get_coro())]


async def test_a_node_is_left_when_it_is_silent() -> None:
    """Whoever waits is told within the time of silence; who comes then is not sent after them, but one is."""
    async with connected() as (peers, groups, _):
        async with asyncio.TaskGroup() as tasks:
            left = peers.propose(SERVER, GROUP, said("wait"), deadline=soon())
            _ = tasks.create_task(expect(OutcomeUnknown, left))
            await until(lambda: groups.waiting == 1)
            TIME.advance(SILENT_SECONDS)
        async with asyncio.TaskGroup() as tasks:
            trying = tasks.create_task(peers.propose(SERVER, GROUP, said("wait"), deadline=soon()))
            await until(lambda: groups.waiting == 2)
            with pytest.raises(Unavailable) as refused:
                await peers.propose(SERVER, GROUP, said("x"), deadline=soon())
            assert refused.value.code == "meta.peer_silent"
            other = await peers.propose(SERVER, GroupId(2), said("x"), deadline=soon())
            assert isinstance(other, Receipt)
            groups.gate.set()
            _ = await trying
        assert isinstance(await peers.propose(SERVER, GROUP, said("x"), deadline=soon()), Receipt)


async def test_a_slow_node_is_not_silent_when_it_answers_somebody() -> None:
    async with connected() as (peers, groups, _):
        async with asyncio.TaskGroup() as tasks:
            slow = tasks.create_task(peers.propose(SERVER, GROUP, said("wait"), deadline=soon()))
            await until(lambda: groups.waiting == 1)
            for _ in range(4):
                TIME.advance(SILENT_SECONDS / 2)
                _ = await peers.propose(SERVER, GROUP, said("x"), deadline=soon())
                peers._links.to(SERVER)._fail_unresponsive()
            assert not slow.done()
            groups.gate.set()
        assert isinstance(slow.result(), Receipt)


async def test_an_overloaded_node_is_waited_for_while_its_frames_arrive() -> None:
    gaps = Gaps()
    gaps.asked_ms[SERVER] = OVERLOADED_MS
    gaps.update_overload([SERVER])
    async with connected(gaps=gaps) as (peers, groups, _):
        async with asyncio.TaskGroup() as tasks:
            slow = tasks.create_task(peers.propose(SERVER, GROUP, said("wait"), deadline=soon()))
            await until(lambda: groups.waiting == 1)
            TIME.advance(2 * SILENT_SECONDS)
            peers._links.to(SERVER)._fail_unresponsive()
            groups.gate.set()
        assert isinstance(slow.result(), Receipt)
    for _ in range(HEARD_LOOKS):
        gaps.update_overload()
    assert not gaps.is_only_slow(SERVER)


@pytest.mark.parametrize("busy", [SERVER, CLIENT])
async def test_messages_to_a_busy_node_keep_the_gap_that_it_asks_for(busy: NodeId) -> None:
    gaps = Gaps()
    async with connected(gaps=gaps) as (peers, _, _server):
        await peers.propose(SERVER, GROUP, said("warm"), deadline=soon())
        gaps.asked_ms[busy], began = 200, CLOCK.monotonic()
        for _ in range(2):
            await peers.propose(SERVER, GROUP, said("x"), deadline=soon())
        assert CLOCK.monotonic() - began > 0.19


class LeadsTwo:
    """Node SERVER leads groups 1 and 2; the voters of 2 are of another priority, or far behind, or witnesses."""

    def __init__(self) -> None:
        self.handed: list[tuple[GroupId, NodeId | None]] = []

    def groups(self) -> tuple[GroupId, ...]:
        return (GroupId(1), GroupId(2), GroupId(3))

    def leads(self, group: GroupId) -> bool:
        return group != 3

    def status(self, group: GroupId) -> Any:
        def member(node: int, **changes: Any) -> Any:
            facts: dict[str, Any] = {"role": MemberRole.VOTER, "priority": 1, **changes}
            found = Member(node=NodeId(node), replica=ReplicaId(node), role=facts["role"], priority=facts["priority"])
            return SimpleNamespace(
                member=found, state=changes.get("state", "replicate"), last_contact_seconds=changes.get("silent", 0.0)
            )

        others = [member(11), member(12)]
        if group == 2:
            others = [
                member(11, priority=2),
                member(12, role=MemberRole.WITNESS),
                member(13, state="probe"),
                member(14, silent=9.0),
                member(15, role=MemberRole.LEARNER),
            ]
        members = [member(int(SERVER)), *others]
        return SimpleNamespace(
            replica=ReplicaId(int(SERVER)),
            quarantined=None,
            is_sending_snapshot=False,
            members=members,
            configuration=Configuration(members=tuple(m.member for m in members)),
        )

    def clock(self) -> Any:
        return SimpleNamespace(off=False)

    def disk(self) -> Any:
        return SimpleNamespace(slow=True)

    async def transfer(self, group: GroupId, to: NodeId | None, *, deadline: float) -> NodeId:
        self.handed.append((group, to))
        return to or NodeId(0)


async def test_a_node_tells_what_it_leads_and_hands_over_when_asked() -> None:
    leading = LeadsTwo()
    async with connected(leading) as (_, groups, _server):
        leaderships = GrpcLeaderships(CLIENT, leading, groups.channels, CLOCK)
        told = await leaderships.tell(SERVER, seconds=SECONDS)
        assert told.reluctant
        assert [(led.group, led.fit) for led in told.groups] == [(1, (11, 12)), (2, ())]
        await leaderships.hand_over(SERVER, GroupId(1), NodeId(12), seconds=SECONDS)
    assert leading.handed == [(1, 12)]


async def test_nothing_more_is_taken_from_a_peer_that_does_not_read_its_answers(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("dwd.meta.rpc.service.STREAM_LIMITS", ServerLimits(window_bytes=MIB))
    question = encode_question(HeadObject(bucket="b", key="k" * (MIB // 4)))
    fix_windows(monkeypatch)
    async with connected() as (_, groups, _server):
        stream: Any = meta_pb2_grpc.MetaStub(groups.channels.to(SERVER)).Exchange()
        asked = 0

        async def ask() -> None:
            nonlocal asked
            for asked in range(1, 101):
                request = meta_pb2.Request(id=asked, group=GROUP, milliseconds_left=10_000, question=question)
                await stream.write(meta_pb2.RequestBatch(requests=[request]))

        async with asyncio.timeout(SECONDS), asyncio.TaskGroup() as tasks:
            asking = tasks.create_task(ask())
            answered = -1
            while answered < groups.answered:
                answered = groups.answered
                await asyncio.sleep(0.2)
            assert not asking.done()
            assert answered < 50
            seen: list[int] = []
            while len(seen) < 100:
                seen.extend(reply.id for reply in (await stream.read()).replies)
        stream.cancel()
    assert sorted(seen) == list(range(1, 101))
