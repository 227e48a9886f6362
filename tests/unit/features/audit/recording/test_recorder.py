"""The recorder in virtual time, before the real state machine: every act arrives once and in order, or is counted."""

import asyncio
import functools
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import OutcomeUnknown, Unavailable
from dwd.base.formats.audit.events import CRASH_ACTION, AuditEvent, encode_event
from dwd.base.ids import AUDIT_GROUP, NodeId
from dwd.features.audit.recording import recorder as limits
from dwd.features.audit.recording.core import backlog
from dwd.features.audit.recording.core.backlog import LOST_ACTION
from dwd.features.audit.recording.recorder import Recorder
from dwd.features.audit.recording.spool import Spool
from dwd.meta.core.audit.chunks import unpack_records
from dwd.meta.core.audit.commands import AppendActs, GetTrailHead, SelectRecords
from dwd.meta.core.receipt import Receipt
from dwd.testing.faulty_files import FaultyFiles
from dwd.testing.files import MemoryFiles
from tests.support.fakes.audit_nodes import act
from tests.support.fakes.meta_group import Group
from tests.support.fakes.virtual_time import VirtualClock, run_virtually

CLOCK = VirtualClock()
SPOOL = Path("/audit")
COMMIT_SECONDS = 0.002


class World:
    """One node's disk, and the group as its recorder meets it."""

    def __init__(self, directory: Path) -> None:
        self.group, self.files = Group(directory, AUDIT_GROUP), FaultyFiles(MemoryFiles())
        self.quorum = self.answers = True
        self.commits = self._streams = 0

    def has_trail(self) -> bool:
        return True

    def random_id(self) -> int:
        self._streams += 1
        return 1000 - self._streams

    async def trail(self, command: AppendActs, *, deadline: float) -> Receipt:
        await asyncio.sleep(COMMIT_SECONDS)
        if not self.quorum:
            raise Unavailable("meta.unavailable", f"no leader until {deadline}")
        self.commits += 1
        receipt = self.group.send(command)
        if not self.answers:
            raise OutcomeUnknown("meta.outcome_unknown", "the answer got lost")
        return receipt

    @asynccontextmanager
    async def daemon(self, **options: Any) -> AsyncIterator[Recorder]:
        recorder = Recorder(node=NodeId(1), meta=self, spool=Spool(self.files, SPOOL), clock=CLOCK, **options)
        failures: list[BaseException] = []
        async with recorder.running(failures.append):
            yield recorder
        assert not failures

    def spooled(self) -> list[str]:
        return [name for name in self.files.list(SPOOL) if name != "running"]

    def acts(self) -> list[AuditEvent]:
        last = self.group.ask(GetTrailHead()).last
        packed = self.group.ask(SelectRecords(first=1, last=last, limit=last)).records if last else b""
        return [record.act for record in unpack_records(packed)]


@pytest.fixture
def world(tmp_path: Path) -> Iterator[World]:
    made = World(tmp_path)
    yield made
    made.group.close()


def virtually(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    @functools.wraps(test)
    def run(**fixtures: Any) -> None:
        run_virtually(test(**fixtures))

    return run


def acts(count: int) -> list[AuditEvent]:
    return [act(number) for number in range(count)]


@virtually
async def test_noted_acts_share_a_commit_and_touch_no_file(world: World) -> None:
    async with world.daemon() as recorder:
        for one in acts(50):
            recorder.note(one)
            await asyncio.sleep(0.001)
        await asyncio.sleep(60)
        assert (world.acts(), world.commits, world.spooled()) == (acts(50), 1, [])
        loop: Any = asyncio.get_running_loop()
        before = loop.callbacks_run
        await asyncio.sleep(3600)
        assert loop.callbacks_run - before <= 2, "only this test's own sleep"


@virtually
async def test_callers_wait_for_a_commit_and_at_most_five_milliseconds_more(world: World) -> None:
    async with world.daemon() as recorder:
        recorder.note(act(0))
        for waiting, most in ((1, 0.0), (64, 0.0), (64, 0.005)):
            began, before = CLOCK.monotonic(), world.commits
            await asyncio.gather(*(recorder.record(act()) for _ in range(waiting)))
            assert world.commits == before + 1
            assert CLOCK.monotonic() - began <= COMMIT_SECONDS + most + 1e-9
        assert len(world.acts()) == 130


@virtually
async def test_burst_shares_a_commit_while_callers_keep_coming_but_none_waits_for_ever(world: World) -> None:
    async def waited(recorder: Recorder, after: float) -> float:
        await asyncio.sleep(after)
        began = CLOCK.monotonic()
        await recorder.record(act())
        return CLOCK.monotonic() - began

    async with world.daemon() as recorder:
        await asyncio.gather(recorder.record(act()), recorder.record(act()))
        await asyncio.gather(*(waited(recorder, number * 0.003) for number in range(10)))
        assert world.commits == 2
        waits = await asyncio.gather(*(waited(recorder, number * 0.003) for number in range(100)))
        assert max(waits) <= limits.GATHER_SECONDS_MAX + 2 * limits.GLANCE_SECONDS + COMMIT_SECONDS


@virtually
async def test_batch_is_appended_once_when_answers_get_lost_even_across_a_restart(world: World) -> None:
    world.answers = False
    async with world.daemon() as recorder:
        recorder.note(act(0))
        await asyncio.sleep(2)
        recorder.note(act(1))
    assert world.commits > 1
    world.answers = True
    async with world.daemon() as recorder:
        await recorder.record(act(2))
    assert (world.acts(), world.spooled()) == (acts(3), [])


@virtually
async def test_durable_act_is_refused_without_a_quorum_and_the_node_says_so(world: World) -> None:
    world.quorum = False
    async with world.daemon() as recorder:
        for number, seconds in enumerate((limits.RECORD_SECONDS, limits.UNAVAILABLE_SECONDS)):
            began = CLOCK.monotonic()
            with pytest.raises(Unavailable, match=r"audit\.unavailable"):
                await recorder.record(act(number))
            assert CLOCK.monotonic() - began == pytest.approx(seconds)
            await asyncio.sleep(0.1)
        standing = recorder.status()
        assert (recorder.available(), standing.stalled, standing.waiting) == (False, True, 1)
        assert standing.behind_seconds > limits.RECORD_SECONDS
        world.quorum = True
        await recorder.record(act(2))
        assert recorder.available()
    assert world.acts() == [act(0), act(2)]


@virtually
async def test_spool_keeps_order_over_batches_and_restarts_and_holds_little_memory(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(backlog, "BATCH_BYTES", 300)
    monkeypatch.setattr(backlog, "HELD_BYTES_MAX", 1_500)
    world.quorum = False
    for part in (acts(120)[:60], acts(120)[60:]):
        async with world.daemon() as recorder:
            for one in part:
                recorder.note(one)
                await asyncio.sleep(0.2)
            await asyncio.sleep(1)
            saved = world.spooled()
        assert world.spooled() == saved, "a crash would have lost nothing"
    world.quorum = True
    async with world.daemon() as recorder:
        assert recorder.status().waiting == 120
        await recorder.flush()
    assert (world.acts(), world.spooled()) == (acts(120), [])


@virtually
async def test_overflow_is_counted_in_its_place_and_the_count_survives_a_restart(world: World) -> None:
    world.quorum = False
    async with world.daemon(bytes_max=3 * len(encode_event(act()))) as recorder:
        for one in acts(10):
            recorder.note(one)
            await asyncio.sleep(0.3)
        with pytest.raises(Unavailable, match="this node's spool is full"):
            await recorder.record(act())
        assert recorder.status().lost == 7
    world.quorum = True
    async with world.daemon() as recorder:
        await recorder.record(act(99))
    *kept, gap, last = world.acts()
    assert (kept, last) == (acts(3), act(99))
    assert (gap.action, gap.detail) == (LOST_ACTION, "7 events were lost: the node's spool was full")


@pytest.mark.parametrize(("at", "told"), [(-1, "2 events"), (6, "")])
@virtually
async def test_damaged_spool_file_is_told_and_holds_nothing_up(world: World, at: int, told: str) -> None:
    world.quorum = False
    async with world.daemon() as recorder:
        recorder.note(act(0))
        recorder.note(act(1))
    (name,) = world.spooled()
    content = bytearray(world.files.read(SPOOL / name))
    content[at] ^= 1
    world.files.write_durably(SPOOL / name, content)
    world.files.write_durably(SPOOL / ".cut-off", b"x")
    world.quorum = True
    async with world.daemon() as recorder:
        await recorder.record(act(2))
    if told:
        assert [one.detail for one in world.acts()] == [f"{told} were lost: a spool file on the node was corrupt", ""]
    else:
        assert world.acts() == acts(3), "the acts have a checksum of their own"
    assert world.spooled() == []


@virtually
async def test_bad_sector_in_the_spool_stops_neither_the_daemon_nor_later_acts(world: World) -> None:
    world.quorum = False
    async with world.daemon() as recorder:
        recorder.note(act(0))
    (name,) = world.spooled()
    world.quorum, world.files.failing_ranges[SPOOL / name] = True, (0, 512)
    async with world.daemon() as recorder:
        await recorder.record(act(1))
    assert [one.action for one in world.acts()] == [LOST_ACTION, act(1).action]


@virtually
async def test_full_disk_and_a_malformed_act_hold_nothing_up(world: World) -> None:
    world.quorum, world.files.space_bytes = False, 0
    async with world.daemon() as recorder:
        for one in (act(0), b"no act", act(1)):
            recorder.note(one)
        await asyncio.sleep(10)
        world.quorum = True
        await recorder.flush()
    assert [one.action for one in world.acts()] == ["s3:PutObject", LOST_ACTION, "s3:PutObject"]


@virtually
async def test_acts_are_spooled_when_they_come_during_a_write_and_the_node_stops(world: World) -> None:
    loop: Any = asyncio.get_running_loop()
    world.quorum, loop.work_seconds = False, lambda: 5.0
    async with world.daemon() as recorder:
        for one in acts(3):
            recorder.note(one)
            await asyncio.sleep(1)
    world.quorum, loop.work_seconds = True, lambda: 0.0
    async with world.daemon() as recorder:
        await recorder.flush()
    assert world.acts() == acts(3)


@virtually
async def test_start_after_a_crash_tells_once_that_acts_may_be_lost(world: World) -> None:
    async with world.daemon() as recorder:
        await recorder.record(act(0))
        at_the_crash = {name: world.files.read(SPOOL / name) for name in world.files.list(SPOOL)}
    for name, content in at_the_crash.items():
        world.files.write_durably(SPOOL / name, content)
    for number in (1, 2):
        async with world.daemon() as recorder:
            await recorder.record(act(number))
    assert [one.target or one.action for one in world.acts()] == ["key-0", CRASH_ACTION, "key-1", "key-2"]


@virtually
async def test_start_tells_of_a_loss_when_the_last_stop_could_not_spool(world: World) -> None:
    async with world.daemon() as recorder:
        world.quorum, world.files.space_bytes = False, 0
        recorder.note(act(0))
    world.quorum = True
    async with world.daemon() as recorder:
        await recorder.flush()
    assert [one.action for one in world.acts()] == [CRASH_ACTION]
