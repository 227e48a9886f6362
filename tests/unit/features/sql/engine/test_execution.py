"""The daemon against a worker that was taken over. The test plays the worker, frame by frame."""

import asyncio
import socket
from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from dwd.base.errors import DwError, PermissionDenied
from dwd.base.json_form import to_json
from dwd.features.sql.core.answers import Batch, Head, Part, Summary
from dwd.features.sql.core.catalogue import Catalogue
from dwd.features.sql.core.findings import InjectionFinding, Technique
from dwd.features.sql.core.frames import (
    HEADER,
    RANGE,
    RANGE_BYTES_MAX,
    Failed,
    Findings,
    Kind,
    Protection,
    Ready,
    WorkerTask,
)
from dwd.features.sql.core.statements import Limits, Statement
from dwd.features.sql.engine import execution
from dwd.features.sql.engine.channel import Channel, Frame
from dwd.features.sql.engine.execution import Execution
from dwd.features.sql.engine.source_server import OPEN_SCANS_MAX, SourceServer
from dwd.features.sql.engine.template import Worker
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.sql_worker import MemoryFiles, sources_of

LIMITS = Limits(scanned_bytes=100)
HEAD = to_json(Head(columns=()))
FAILED = Failed(kind="InvalidArgument", code="sql.syntax", message="m", hint="h", fields={})


class Played:
    """A run, its sources, and the worker's ends of its sockets."""

    def __init__(self) -> None:
        self.clock = ManualClock()
        self.files = MemoryFiles({"b/k": bytes(range(200))})
        self.killed = asyncio.Event()
        self.open_scans = 0
        self.charged: list[int] = []
        pairs = [socket.socketpair() for _ in range(3)]
        self.channels = [Channel(end) for pair in pairs for end in pair]
        line, *lanes = self.channels[0::2]
        self.line, *self.lanes = self.channels[1::2]
        order = WorkerTask(statement=Statement(text=""), catalogue=Catalogue(), limits=LIMITS)
        supply = SourceServer(replace(sources_of(self.files, self), charge=self.charged.append), LIMITS.scanned_bytes)
        self.run = Execution(
            Worker(number=1, line=line, lanes=tuple(lanes), ordered_at=0.0), order, supply, self.clock, self.killed.set
        )
        self.run.start(self.judge)

    def judge(self, findings: tuple[InjectionFinding, ...]) -> None:
        if findings:
            raise PermissionDenied("sql.injection", "refused")

    async def scan(self, request: bytes) -> AsyncIterator[bytes]:
        self.open_scans += 1
        try:
            yield request
            yield b""
        finally:
            self.open_scans -= 1

    async def begin(self, *findings: InjectionFinding) -> None:
        await self.line.send(Kind.READY, to_json(Ready(process=0, protections=frozenset({Protection.LANDLOCK}))))
        await self.line.receive({Kind.ORDER: 10_000})
        await self.line.send(Kind.FINDINGS, to_json(Findings(findings=findings)))

    async def ask(self, kind: Kind, payload: bytes = b"", number: int = 0) -> Frame:
        await self.lanes[0].send(kind, payload, number)
        return await self.lanes[0].receive({Kind.REPLY: 1000, Kind.EXHAUSTED: 0})

    async def parts(self) -> list[Part]:
        async with asyncio.timeout(60):
            return [part async for part in self.run.iter_parts()]

    async def failure(self) -> DwError:
        with pytest.raises(DwError) as failed:
            await self.parts()
        assert self.killed.is_set()
        return failed.value


@pytest.fixture
async def played() -> AsyncIterator[Played]:
    made = Played()
    yield made
    await made.run.close()
    for channel in made.channels:
        channel.close()


async def test_ranges_and_pages_are_served_and_counted(played: Played) -> None:
    await played.begin()
    assert (await played.ask(Kind.READ, RANGE.pack(5, 2) + b"b/k")).payload == b"\x05\x06"
    scan = (await played.ask(Kind.SCAN, b"page")).number
    pages = [await played.ask(Kind.NEXT, number=scan) for _ in range(3)]
    assert pages == [(Kind.REPLY, 0, b"page"), (Kind.REPLY, 0, b""), (Kind.EXHAUSTED, 0, b"")]
    await played.line.send(Kind.HEAD, HEAD)
    await played.line.send(Kind.BATCH, b"rows", 2)
    await played.line.send(Kind.DONE)
    summary = Summary(rows=2, scanned_bytes=6, seconds=0.0)
    assert await played.parts() == [Head(columns=()), Batch(rows=2, data=b"rows"), summary]
    assert played.charged == [2, 4, 0]


async def test_a_worker_that_could_open_the_keys_of_the_node_gets_no_query(played: Played) -> None:
    bare = frozenset(Protection) - {Protection.OWN_USER, Protection.EMPTY_ROOT, Protection.LANDLOCK}
    await played.line.send(Kind.READY, to_json(Ready(process=0, protections=bare)))
    await played.line.send(Kind.FAILED, to_json(FAILED))
    assert (await played.failure()).code == "sql.no_sandbox"
    with pytest.raises(BlockingIOError):
        played.line._socket.recv(1)


async def test_nothing_is_read_for_a_worker_whose_findings_are_refused(played: Played) -> None:
    await played.lanes[0].send(Kind.READ, RANGE.pack(0, 1) + b"b/k")
    await played.begin(InjectionFinding(technique=Technique.UNION))
    assert (await played.failure()).code == "sql.injection"
    assert played.files.reads == []


async def test_the_query_ends_with_the_error_of_its_source(played: Played) -> None:
    await played.begin()
    await played.lanes[0].send(Kind.FIND, b"b/nothing")
    assert (await played.failure()).code == "sql.no_such_file"


async def test_the_query_ends_when_it_has_scanned_too_much(played: Played) -> None:
    await played.begin()
    await played.ask(Kind.READ, RANGE.pack(0, 100) + b"b/k")
    await played.lanes[1].send(Kind.READ, RANGE.pack(0, 1) + b"b/k")
    assert (await played.failure()).code == "sql.too_many_bytes"
    assert played.charged == [100, 1]


async def test_open_scans_are_bounded_and_closed_at_the_end(played: Played) -> None:
    await played.begin()
    for _ in range(OPEN_SCANS_MAX):
        await played.ask(Kind.NEXT, number=(await played.ask(Kind.SCAN)).number)
    await played.lanes[0].send(Kind.SCAN)
    assert ((await played.failure()).code, played.open_scans) == ("sql.too_complex", OPEN_SCANS_MAX)
    await played.run.close()
    assert played.open_scans == 0


@pytest.mark.parametrize(
    ("on_lane", "kind", "payload", "length"),
    [
        (False, 99, b"", 0),
        (False, Kind.HEAD, b"", 2**32 - 1),
        (False, Kind.HEAD, b"\x80\x04N.", None),
        (False, Kind.HEAD, b"[" * 50_000, None),
        (False, Kind.BATCH, b"before the head", None),
        (False, Kind.READY, to_json(Ready(process=1, protections=frozenset())), None),
        (False, Kind.FAILED, to_json(replace(FAILED, kind="SystemExit")), None),
        (False, Kind.FAILED, to_json(replace(FAILED, code="access.denied")), None),
        (True, Kind.READ, b"short", None),
        (True, Kind.READ, RANGE.pack(0, RANGE_BYTES_MAX + 1) + b"b/k", None),
        (True, Kind.FIND, b"\xff", None),
        (True, Kind.NEXT, b"", None),
        (True, Kind.BATCH, b"", None),
    ],
    ids=range(13),
)
async def test_a_worker_is_killed_when_it_breaks_the_protocol(
    played: Played, on_lane: bool, kind: int, payload: bytes, length: int | None
) -> None:
    await played.begin()
    channel = played.lanes[0] if on_lane else played.line
    channel._socket.sendall(HEADER.pack(kind, 7, len(payload) if length is None else length) + payload)
    assert "violated the protocol" in (await played.failure()).message


async def test_a_worker_waits_for_a_caller_who_takes_nothing_and_is_killed_in_time(played: Played) -> None:
    await played.begin()
    await played.line.send(Kind.HEAD, HEAD)
    for _ in range(5):
        await played.line.send(Kind.BATCH, b"row", 1)
    await played.line.send(Kind.DONE)
    for _ in range(200):
        await asyncio.sleep(0)
    assert not played.killed.is_set()
    assert played.run._parts.qsize() <= 2
    played.clock.advance(LIMITS.seconds)
    await asyncio.wait_for(played.killed.wait(), 60)
    assert (await played.failure()).code == "sql.timeout"


async def test_a_worker_is_killed_when_it_holds_memory_that_duckdb_does_not_count(
    played: Played, monkeypatch: pytest.MonkeyPatch
) -> None:
    await played.begin()
    monkeypatch.setattr(execution, "anonymous_bytes", lambda _: LIMITS.memory_bytes + 1)
    assert (await played.failure()).code == "sql.out_of_memory"
