"""What a node tells the history by itself: its start, elections and repairs; and how seldom it does."""

from collections import Counter
from dataclasses import replace
from typing import Any

import pytest

from dwd.base.errors import OutcomeUnknown
from dwd.base.ids import GroupId, NodeId, Stamp, Term
from dwd.blocks.healing.core.needs import Cause as Need
from dwd.cluster.events.reporter import EVENTS_PER_SECOND, Elections, Repairs, Reporter, Start
from dwd.meta.core.absences import AbsenceKind, Notice, absence_command
from dwd.meta.core.command_versions import version_needed_error
from dwd.meta.core.control.events import table
from dwd.meta.core.control.events.commands import Cause, RecordEvent
from dwd.meta.core.control.rows import Liveness, SettingRow
from dwd.raft.host.leadership import NO_NODE, Election, Leadership
from tests.support.fakes.manual_clock import ManualClock
from tests.support.node.rows import members, node_row, topology

HERE, THERE = NodeId(1), NodeId(2)


class Bench:
    """Node n1 with its reporter. It is that reporter's host and control too."""

    def __init__(self) -> None:
        self.clock, self.topology = ManualClock(), members(1, 2, 3)
        self.won: dict[GroupId, Election] = {}
        self.silence, self.queued = 0.0, 0
        self.untold = Counter[tuple[Need, GroupId]]()
        self.sent: list[RecordEvent] = []
        self.error: Exception | None = None
        sources = (
            Start(node=HERE, version="1.0", boot=7),
            Elections(node=HERE, host=self),
            Repairs(node=HERE, untold=self.untold, waiting=lambda: self.queued, boot=7),
        )
        meta: Any = self
        self.reporter = Reporter(sources=sources, meta=meta, topology=lambda: self.topology, clock=self.clock)

    def take_elections(self) -> dict[GroupId, Election]:
        won, self.won = self.won, {}
        return won

    def last_contact(self, node: NodeId) -> float:
        return self.silence

    async def control(self, command: RecordEvent, **_options: object) -> None:
        table.validate_event(command)
        self.sent.append(command)
        if self.error is not None:
            raise self.error

    def win(self, groups: range, former: NodeId = THERE) -> None:
        self.won |= {GroupId(group): Election(term=Term(2), former=former) for group in groups}

    async def run(self, seconds: float) -> list[str]:
        """Works as the runner would, and returns the texts that were sent."""
        self.sent, until = [], self.clock.monotonic() + seconds
        while self.clock.monotonic() < until:
            await self.reporter.work()
            self.clock.advance(self.reporter.idle_seconds)
        return [event.text for event in self.sent]


@pytest.fixture
async def bench() -> Bench:
    made = Bench()
    assert await made.run(1) == ["n1 started dwd 1.0"]
    return made


async def test_nothing_is_sent_when_nothing_happens(bench: Bench) -> None:
    assert await bench.run(600) == []


async def test_election_is_told_after_its_cause_when_the_former_leader_died(bench: Bench) -> None:
    bench.silence = 4.0
    bench.win(range(3))
    assert await bench.run(8) == []
    bench.topology = topology(node_row(1), node_row(2, liveness=Liveness.DOWN))
    assert await bench.run(1) == ["n1 took over the control group and shards 1, 2 from n2"]
    assert bench.sent[0].causes[0] == Cause(about="node/n2", kinds=("node.down",))
    assert bench.sent[0].about == ("node/n1", "node/n2", "group/0", "group/1", "group/2")


@pytest.mark.parametrize(("silence", "seconds"), [(0.0, 4), (99.0, 13)])
async def test_election_blames_no_death_when_the_former_leader_is_up(
    bench: Bench, silence: float, seconds: int
) -> None:
    bench.silence = silence
    bench.win(range(5, 6))
    assert await bench.run(seconds) == ["n1 took over shard 5 from n2"]
    assert all("node.down" not in cause.kinds for cause in bench.sent[0].causes)


async def test_election_blames_the_failover_when_the_former_leader_was_switched_off_after_it(bench: Bench) -> None:
    notice = absence_command(AbsenceKind.FAILOVER, THERE, Notice())
    rows = (SettingRow(name=notice.name, value=notice.value, changed=Stamp(0)),)
    bench.topology = replace(topology(node_row(1), node_row(2, liveness=Liveness.DOWN)), settings=rows)
    bench.win(range(2))
    await bench.run(4)
    assert "failover.began" in bench.sent[0].causes[0].kinds


async def test_elections_are_told_apart_by_who_led_before(bench: Bench) -> None:
    bench.win(range(1), NO_NODE)
    bench.win(range(1, 7), HERE)
    assert await bench.run(9) == ["n1 was elected leader of the control group", "n1 was reelected leader of 6 shards"]


async def test_ten_thousand_elections_make_ten_events(bench: Bench) -> None:
    bench.win(range(1, 10_001))
    assert await bench.run(60) == ["n1 took over 1,000 shards from n2"] * 10
    assert len({subject for event in bench.sent for subject in event.about}) == 10_002
    assert len({event.key for event in bench.sent}) == 10


async def test_a_thousand_nodes_together_keep_the_rate(bench: Bench) -> None:
    bench.topology = members(*range(1, 1001))
    bench.win(range(1, 10_001))
    assert 0 < len(await bench.run(200)) * 1000 / 200 <= EVENTS_PER_SECOND


async def test_same_event_is_sent_again_when_its_outcome_is_unknown(bench: Bench) -> None:
    bench.win(range(1))
    await bench.run(3)
    bench.error = OutcomeUnknown("meta.outcome_unknown", "lost")
    with pytest.raises(OutcomeUnknown):
        await bench.reporter.work()
    first, bench.error = bench.sent[-1], None
    await bench.run(5)
    assert bench.sent == [first]
    assert first.key


async def test_event_is_dropped_when_control_keeps_no_history_yet(bench: Bench) -> None:
    bench.error = version_needed_error("RecordEvent", table.VERSION)
    bench.win(range(1))
    assert len(await bench.run(20)) == 1


async def test_repairs_are_told_twice_however_long_they_take(bench: Bench) -> None:
    told = []
    for _ in range(100):
        bench.untold[Need.DEAD, GroupId(4)] += 50
        told += await bench.run(1)
    bench.untold[Need.MOVE, GroupId(5)] += 3
    bench.queued = 1
    assert told + await bench.run(60) == ["n1 started to rebuild data from failed devices"]
    bench.queued = 0
    assert await bench.run(60) == ["n1 repaired 5,000 and moved 3 blocks in about 1 min 40 s"]
    assert (bench.sent[0].kind, bench.sent[0].about) == ("repair.ended", ("node/n1", "group/4", "group/5"))


async def test_few_repairs_are_left_to_the_ledger(bench: Bench) -> None:
    for _ in range(3):
        bench.untold[Need.MISSING, GroupId(1)] += 10
        assert await bench.run(20) == []


def test_former_leader_is_remembered_while_nobody_leads() -> None:
    leadership = Leadership(HERE)
    for node, term in ((THERE, 1), (NO_NODE, 2)):
        leadership.set_leader(node, Term(term))
    won_before = leadership.won
    leadership.set_leader(HERE, Term(2))
    assert (won_before, leadership.won) == (None, Election(term=Term(2), former=THERE))
