"""From requests to a job, on a real node of metadata: the gauges, the worker and its books."""

from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.base.errors import DwError, SafetyRefused
from dwd.base.ids import CONTROL_GROUP, GroupId, NodeId
from dwd.base.json_form import to_json
from dwd.cluster.sharding import store as books
from dwd.cluster.sharding.balancer_worker import BalancerWorker
from dwd.cluster.sharding.core.budget import ChangeBudget
from dwd.cluster.sharding.core.facts import Report
from dwd.cluster.sharding.gauges import Gauges
from dwd.cluster.sharding.resharding import TRIM, Details
from dwd.cluster.sharding.survey import ShardSurvey
from dwd.features.backup.capture.policy_cursors import RUN_KIND
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.core.control.events.commands import ListEvents
from dwd.meta.core.shard.commands import DeleteObject
from dwd.meta.core.shard.queries import HeadObject
from dwd.meta.core.versions import NEWEST, OLDEST
from dwd.meta.jobs.kinds import JobPlan
from dwd.meta.jobs.store import JobStore
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.meta_nodes import CLOCK, Node, running, soon

SHARD = GroupId(1)


class Steered:
    """It is its own `Reporters`, and a kind of job that is only planned."""

    name = "shard.split"

    def __init__(self, node: Node) -> None:
        self.meta, self.clock, self.refusal = node.client, ManualClock(), ""
        self.clock.advance(int(CLOCK.monotonic()))  # its deadlines must lie ahead; whole seconds add up exactly
        self.gauges = Gauges(
            node=node.id,
            host=node.host,
            meta=self.meta,
            meter=node.databases.meter,
            clock=self.clock,
            databases=node.databases,
        )
        self.survey = ShardSurvey(self.meta.view, self)
        self.lead_anew()

    def lead_anew(self) -> None:
        kind: Any = self
        jobs = JobStore(meta=self.meta, kinds=[kind], clock=self.clock)
        self.store = books.BalancerStore(self.meta, self.clock)
        self.worker = BalancerWorker(meta=self.meta, survey=self.survey, store=self.store, jobs=jobs, clock=self.clock)

    async def tell(self, _node: NodeId, groups: Collection[GroupId], *, keys: bool) -> Sequence[Report]:
        return await self.gauges.tell(groups, keys=keys)

    async def plan(self, _arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        if self.refusal and not force:
            raise SafetyRefused("test.refused", self.refusal)
        return JobPlan(steps=("split",), warnings=("backups begin anew",))

    async def set(self, **values: str) -> None:
        for name, value in values.items():
            await self.meta.control(SetSetting(name=f"shards.{name}", value=value), deadline=soon())

    async def windows(self, count: int, *, reads: int = 120, seconds: int = 60) -> None:
        for _ in range(count):
            for number in range(reads):
                await self.meta.read(HeadObject(bucket="b", key=f"{number:03}"), deadline=soon())
            self.clock.advance(seconds)
            await self.gauges.work()
            await self.worker.work()


@pytest.fixture
async def steered(tmp_path: Path) -> AsyncIterator[Steered]:
    async with running(tmp_path, 1) as nodes:
        made = Steered(nodes[NodeId(1)])
        for version in range(OLDEST + 1, NEWEST + 1):
            await made.meta.set_version(CONTROL_GROUP, version, deadline=soon())
        await made.set(mode="aggressive", split_operations="1")
        await made.gauges.work()
        yield made


async def test_reads_and_writes_are_measured_with_their_cost(steered: Steered) -> None:
    for _ in range(30):
        with suppress(DwError):
            await steered.meta.keyed(DeleteObject(bucket="b", key="hot", bucket_epoch=1), deadline=soon())
    await steered.windows(1)
    shard = await steered.survey.shard(SHARD)
    assert (shard.load.reads, shard.load.writes) == pytest.approx((2, 0.5))
    assert min(shard.load.log_bytes, shard.load.processor) > 0
    assert (await steered.survey.read_key_load(shard)).hot[0].key == b"b\0hot"


async def test_leader_reports_the_size_of_its_database(steered: Steered) -> None:
    assert 50_000 < (await steered.survey.shard(SHARD)).database_bytes < 5_000_000


async def test_shard_that_a_split_still_trims_is_left_alone(steered: Steered) -> None:
    async def plan(*_arguments: Any, **_options: Any) -> JobPlan:
        return JobPlan(steps=(TRIM,), details=to_json(Details(parents=(GroupId(99),), start=b"", end=b"z")))

    split: Any = SimpleNamespace(name=steered.name, plan=plan)
    book = JobStore(meta=steered.meta, kinds=[split], clock=steered.clock)
    await book.start(steered.name, {"shard": "99"}, asked_by="op", deadline=soon())
    await steered.windows(4, reads=70)
    assert await steered.store.list_decisions(SHARD, 9) == []


async def test_hot_shard_gets_a_job_with_a_decision_an_event_and_a_gap(steered: Steered) -> None:
    await steered.windows(3)
    (job,), (row,) = steered.meta.view.live_jobs(), await steered.store.list_decisions(SHARD, 9)
    at = bytes.fromhex(job.arguments[0].value)
    assert (job.kind, job.asked_by, b"b\x00050" < at < b"b\x00070") == ("shard.split", "shards.steering", True)
    assert (row.job, row.chosen) == (f"j{job.job}", f"split at b/{at[2:].decode()}")
    assert row.considered[-1] == "backups begin anew"
    assert (await steered.store.read_budget())[0].changed_unix_ms == steered.clock.unix_ms()
    decided, started = (await steered.meta.read(ListEvents(about=("group/1",)), deadline=soon())).events[-2:]
    assert (decided.kind, started.kind) == ("shard.decided", "job.started")
    assert steered.worker.get_busy_shard_loads() == {SHARD: pytest.approx(2)}


async def test_split_does_not_wait_for_a_backup(steered: Steered) -> None:
    backup: Any = SimpleNamespace(name=RUN_KIND, plan=steered.plan)
    book = JobStore(meta=steered.meta, kinds=[backup], clock=steered.clock)
    await book.start(RUN_KIND, {}, agreed="", force=False, asked_by="op", deadline=soon())
    await steered.windows(3, reads=70)
    assert [one.kind for one in steered.meta.view.live_jobs()] == [RUN_KIND, "shard.split"]


async def test_refused_job_costs_no_budget_and_history_is_bounded(
    steered: Steered, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(books, "DECISIONS_KEPT", 1)
    steered.refusal = "a voter is down"
    await steered.windows(3, reads=70)
    first_ms = steered.clock.unix_ms()
    await steered.windows(10, reads=70)
    (row,) = await steered.store.list_decisions(0, 9)
    assert (row.held, row.considered[-1], row.unix_ms) == ("refused", "a voter is down", first_ms)
    steered.refusal = "another one is"
    await steered.windows(10, reads=70)
    assert [row.considered[-1] for row in await steered.store.list_decisions(0, 9)] == ["another one is"]
    assert (await steered.store.read_budget())[0] == ChangeBudget()


async def test_leader_that_has_missed_a_charge_of_another_starts_nothing(steered: Steered) -> None:
    await steered.windows(2)
    await steered.store.save_budget(ChangeBudget(changed_unix_ms=steered.clock.unix_ms()), 0)
    await steered.windows(1)
    assert steered.meta.view.live_jobs() == ()


async def test_next_leader_knows_the_seasons(steered: Steered) -> None:
    await steered.set(mode="manual")
    await steered.windows(1, seconds=900)
    await steered.windows(2, reads=0, seconds=900)
    learnt = steered.worker.load_histories[SHARD].forecaster.seasons
    steered.lead_anew()
    await steered.windows(1, reads=0)
    assert learnt.has_daily_pattern
    assert steered.worker.load_histories[SHARD].forecaster.seasons == learnt


async def test_idle_cluster_writes_nothing(steered: Steered) -> None:
    before = steered.meta.position(CONTROL_GROUP)
    await steered.windows(20, reads=0, seconds=900)
    assert steered.meta.position(CONTROL_GROUP) == before
