"""The courier between a trail in memory, real records of control, and local sinks."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from dwd.base.errors import AlreadyExists
from dwd.base.formats.audit.events import Kind, Outcome
from dwd.base.formats.audit.records import Record
from dwd.features.audit.feature import FEATURE
from dwd.features.audit.recording.metrics import SIEM_LAG
from dwd.features.audit.retention.anchors.ports import AnchorKind, AnchorRow
from dwd.features.audit.siem.core.sinks import Cursor, Receipt, Sink, SinkKind
from dwd.features.audit.siem.delivery import deliver
from dwd.features.audit.siem.exporter import BACK_OFF_SECONDS_MAX, BATCH_RECORDS, REWOUND_ACTION, Outbox, SiemExporter
from dwd.features.audit.siem.store import SinkStore
from dwd.net.keys.keyring import new_keyring
from dwd.runtime.tasks import Tasks
from tests.support.fakes.alert_bench import Bench
from tests.support.fakes.audit_nodes import act
from tests.support.fakes.audit_retention_node import Kept
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.meta_nodes import CLOCK
from tests.support.fakes.object_node import object_node
from tests.support.fakes.proofs import proves
from tests.support.fakes.sinks import Elastic, Splunk
from tests.support.fakes.vendors import Fault
from tests.support.fakes.waiting import until
from tests.support.features.alerts import alerts  # noqa: F401 - a fixture


@dataclass
class Rig:
    kept: Kept
    tasks: Tasks

    def __post_init__(self) -> None:
        self.clock = ManualClock()
        self.clock.set_unix_ms(self.kept.clock.unix_ms())
        self.trail, self.store = self.kept.trail, SinkStore(self.kept.node.meta, CLOCK, new_keyring())
        self.stuck = asyncio.Event()
        self.change_leader()

    def change_leader(self) -> None:
        outbox = Outbox(self.trail, self.trail, self.kept.history, self.clock)
        self.exporter = SiemExporter(self.store, outbox, self._send, self.clock, self.tasks)

    async def _send(self, sink: Sink, secret: str, records: Sequence[Record]) -> Receipt:
        if sink.name == "stuck":
            await self.stuck.wait()
        return await deliver(sink, secret, records, "prod", seconds=60)

    async def add(self, vendor: Splunk | Elastic, name: str = "soc", *, replacing: bool = False, **more: Any) -> None:
        kind = SinkKind.SPLUNK if isinstance(vendor, Splunk) else SinkKind.ELASTIC
        sink = Sink(name=name, kind=kind, endpoint=vendor.endpoint, networks=("127.0.0.1",), index="audit", **more)
        await self.store.add(sink, vendor.key, replacing=replacing, keeps_cursor=True)

    def note(self, count: int, **fields: Any) -> None:
        for number in range(count):
            self.trail.note(act(number, **fields))

    async def turn(self) -> Cursor:
        """Lets every back-off pass, and waits for one round. Returns the cursor that control has then."""
        self.clock.advance(BACK_OFF_SECONDS_MAX)
        await self.exporter.work()
        await asyncio.gather(*(route.task for route in self.exporter._routes.values() if route.task))
        return (await self.store.find("soc")).value.cursor


@pytest.fixture
async def rig(tmp_path: Path) -> AsyncIterator[Rig]:
    async with object_node(tmp_path) as node, Tasks("test", lambda _, error: pytest.fail(repr(error))) as tasks:
        yield Rig(Kept(node), tasks)


def numbers(vendor: Splunk | Elastic) -> list[int]:
    return [one["event"]["sequence"] for one in vendor.taken]


@proves("SiemBehind")
async def test_nothing_is_lost_when_a_sink_is_down_for_a_day(alerts: Bench, rig: Rig) -> None:  # noqa: F811
    SIEM_LAG.watch(lambda: rig.exporter.lags())  # noqa: PLW0108 - the courier changes
    with Splunk() as splunk:
        await rig.add(splunk)
        rig.note(3)
        assert await rig.turn() == Cursor(next=4)
        await alerts.is_quiet("SiemBehind")
        splunk.revoke()
        for _ in range(4):
            rig.note(BATCH_RECORDS // 2)
            rig.clock.advance(6 * 3_600)
            cursor = await rig.turn()
        assert (cursor.next, cursor.failure) == (4, "the server returned 403: the token is invalid")
        await alerts.fires("SiemBehind")
        splunk.revoked = False
        rig.change_leader()
        assert await rig.turn() == Cursor(next=len(rig.trail.records) + 1)
        await alerts.resolves("SiemBehind")
    assert numbers(splunk) == [one.sequence for one in rig.trail.records]


@pytest.mark.parametrize("kind", ["elastic", "elastic with a failure store", "splunk from 0", "splunk from 1"])
async def test_event_that_a_sink_objects_to_is_sent_shortened(rig: Rig, kind: str) -> None:
    with Elastic() if kind.startswith("elastic") else Splunk() as vendor:
        vendor.poison = "hemlock"
        vendor.has_failure_store = "failure store" in kind
        if isinstance(vendor, Splunk):
            vendor.counts_from = int(kind[-1])
        await rig.add(vendor)
        rig.note(4)
        rig.note(1, target="hemlock")
        rig.note(3)
        assert await rig.turn() == Cursor(next=9)
    assert set(numbers(vendor)) == set(range(1, 9))
    (short,) = (one for one in vendor.taken if one["event"]["sequence"] == 5)
    assert short["event"]["hash"] == rig.trail.records[4].hash.hex()
    assert sum("rejected the full" in one["dwd"].get("detail", "") for one in vendor.taken) == 1


async def test_each_event_arrives_once_when_elastic_takes_half(rig: Rig) -> None:
    with Elastic() as elastic:
        elastic.full = {3, 5}
        await rig.add(elastic)
        rig.note(6)
        assert (await rig.turn()).next == 3
        assert await rig.turn() == Cursor(next=7)
    assert sorted(numbers(elastic)) == [1, 2, 3, 4, 5, 6]


async def test_slow_sink_holds_up_no_other_and_is_let_go_when_removed(rig: Rig) -> None:
    with Splunk() as slow, Splunk() as quick:
        await rig.add(slow, "stuck")
        await rig.add(quick, security_only=True)
        rig.note(2)
        rig.note(1, outcome=Outcome.REFUSED)
        rig.note(1, kind=Kind.ADMIN)
        await rig.exporter.work()
        await until(lambda: numbers(quick) == [3, 4])
        await rig.store.remove("stuck")
        assert await rig.turn() == Cursor(next=5)
        assert [labels for _, labels in rig.exporter.lags()] == [{"sink": "soc"}]


async def test_only_the_leader_sends_and_an_idle_one_writes_nothing(rig: Rig) -> None:
    with Splunk() as splunk:
        await rig.add(splunk)
        rig.note(1)
        rig.trail.leader = False
        assert (await rig.turn(), splunk.calls) == (Cursor(), [])
        rig.trail.leader = True
        await rig.turn()
        kept = await rig.store.find("soc")
        await rig.turn()
    assert (await rig.store.find("soc"), len(splunk.calls)) == (kept, 1)
    assert splunk.key.encode() not in kept.sealed


async def test_replaced_sink_goes_on_where_the_old_one_stopped(rig: Rig) -> None:
    with Splunk() as old, Elastic() as new:
        await rig.add(old)
        rig.note(2)
        await rig.turn()
        rig.note(1)
        with pytest.raises(AlreadyExists):
            await rig.add(new)
        await rig.add(new, replacing=True)
        await rig.turn()
    assert (numbers(old), numbers(new)) == ([1, 2], [3])


async def test_sink_begins_anew_when_the_trail_has_lost_its_end(rig: Rig) -> None:
    with Splunk() as splunk:
        await rig.add(splunk, cursor=Cursor(next=50))
        rig.note(2)
        assert await rig.turn() == Cursor(next=4)
    assert numbers(splunk) == [1, 2, 3]


@pytest.mark.parametrize("written", [1, 2, 5])
async def test_sink_gets_the_records_whose_numbers_a_recovery_gave_again(rig: Rig, written: int) -> None:
    with Splunk() as splunk:
        await rig.add(splunk)
        for count in (3, 4):
            rig.kept.clock.advance(86_400)
            rig.note(count)
        await rig.turn()
        rig.trail.lose(5)
        rig.note(written, user="eve")
        rig.change_leader()
        await rig.turn()
    again = [one["event"]["hash"] for one in splunk.taken[7:]]
    assert again == [one.hash.hex() for one in rig.trail.records[3:]]
    assert (rig.trail.acts[-1].action, rig.trail.acts[-1].target) == (REWOUND_ACTION, "soc")


async def test_dead_sink_stops_no_trimming_and_catches_up_from_the_segments(rig: Rig) -> None:
    with Splunk() as splunk:
        await rig.add(splunk)
        splunk.revoke()
        await rig.kept.write("ann", "bob", "eve")
        await rig.turn()
        await rig.kept.settle(91)
        assert (await rig.trail.head()).first == 4
        rig.note(1)
        splunk.revoked = False
        rig.change_leader()
        assert await rig.turn() == Cursor(next=5)
    assert numbers(splunk) == [1, 2, 3, 4]


async def test_sinks_fall_behind_when_the_worker_is_paused(rig: Rig) -> None:
    with Splunk() as splunk:
        await rig.add(splunk)
        await rig.turn()
    rig.clock.advance(1_000)
    assert list(rig.exporter.lags()) == [(1_000, {"sink": "soc"})]


async def test_workers_are_loaded_once_there_is_a_sink_or_an_anchor(rig: Rig) -> None:
    def unused() -> set[str]:
        return {one.name for one in FEATURE.workers if not one.when(rig.kept.context)} - {"audit.levels"}

    assert unused() == {"siem.courier", "audit.anchor"}
    await rig.add(Mock(endpoint="https://127.0.0.1:1", key="k"))
    assert unused() == {"audit.anchor"}
    await rig.kept.anchors._records.put("eu", AnchorRow(kind=AnchorKind.REGION, place="eu"))
    assert not unused()


async def test_receiver_that_crashes_gets_its_last_records_again_but_only_three_times(rig: Rig) -> None:
    with Splunk() as splunk:
        await rig.add(splunk)
        for _ in range(3):
            rig.note(1)
            await rig.turn()
        splunk.taken.pop()  # it was only in memory
        rig.note(1)
        splunk.fail(Fault.GARBAGE)
        assert (await rig.turn()).next == 2
        assert await rig.turn() == Cursor(next=5)
        for resumed in (2, 2, 7):
            rig.note(1)
            splunk.fail(Fault.GARBAGE)
            assert (await rig.turn()).next == resumed
            await rig.turn()
    assert numbers(splunk) == [1, 2, *range(2, 5), *range(2, 6), *range(2, 7), 7]


async def test_receiver_that_crashes_after_a_change_of_leader_gets_its_last_records_again(rig: Rig) -> None:
    with Splunk() as splunk:
        await rig.add(splunk)
        rig.note(2)
        await rig.turn()
        rig.change_leader()
        splunk.taken.clear()
        rig.note(1)
        splunk.fail(Fault.GARBAGE)
        await rig.turn()
        assert await rig.turn() == Cursor(next=4)
    assert numbers(splunk) == [1, 2, 3]
