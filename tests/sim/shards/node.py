"""A simulated node that also runs the daemon's jobs and workers of shards, and tells a webhook."""

import asyncio
import traceback
from collections.abc import Collection, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from dwd.base.errors import DwError, OutcomeUnknown, Unavailable
from dwd.base.ids import CONTROL_GROUP, GroupId, NodeId
from dwd.cluster.sharding.core.facts import Report
from dwd.cluster.sharding.gauges import Gauges
from dwd.cluster.sharding.merge import MergeKind
from dwd.cluster.sharding.move import MoveKind
from dwd.cluster.sharding.resharder import Resharder
from dwd.cluster.sharding.resharding import Steps
from dwd.cluster.sharding.split import SplitKind
from dwd.cluster.sharding.survey import ShardSurvey
from dwd.meta.client import MetaClient
from dwd.meta.core.control.shard_map import Resharding
from dwd.meta.core.control.state import Part
from dwd.meta.jobs.leased import JobOptions
from dwd.meta.jobs.runner import JobRunner
from dwd.meta.jobs.store import JobStore
from dwd.meta.store.databases import Databases
from dwd.meta.workers.upkeep import UpkeepWorker
from dwd.raft.core.types import SnapshotMeta
from dwd.raft.host.host import Host
from dwd.raft.transport import Parcel
from dwd.runtime.worker import Progress, Worker
from dwd.runtime.workers import WorkerRunner
from tests.sim.network import Endpoint, SimPeers, SimTransport
from tests.sim.process import SimNode
from tests.sim.settle import database_of
from tests.sim.shards.ledger import Follower
from tests.support.fakes.meta_group import CLUSTER, content_hash

if TYPE_CHECKING:
    from tests.sim.shards.world import ShardWorld

JOBS = JobOptions(lease=5.0, renew=1.5, propose=3.0, retry_min=0.3, retry_max=2.0)
"""Shorter than the daemon's times, so that a job changes hands within a run."""
ASK_SECONDS = 2.0
BREAK_SECONDS_MAX = 0.6


class ShardNode(SimNode):
    _world: ShardWorld
    hears_control = True
    """While it does not, its map grows old and its shards go on."""
    workers: WorkerRunner
    book: JobStore
    gauges: Gauges

    def _open_databases(self) -> Databases:
        return _Databases(self._world, self)

    def _transport(self, endpoint: Endpoint) -> SimTransport:
        return _Transport(self._world, endpoint)

    def _peers(self, endpoint: Endpoint) -> SimPeers:
        return _Peers(self._world, endpoint)

    def _equip(self, runner: WorkerRunner, host: Host, databases: Databases, client: MetaClient) -> None:
        world, clock, steps = self._world, self.clock, Steps(client, self.clock)
        move = MoveKind(meta=client, survey=ShardSurvey(client.view, self), clock=clock)
        kinds = (SplitKind(steps), MergeKind(steps), move)
        self.workers = runner
        self.book = JobStore(meta=client, kinds=kinds, clock=clock)
        self.gauges = Gauges(node=self.id, host=host, meta=client, meter=databases.meter, clock=clock)
        resharder = Resharder(
            node=self.id,
            host=host,
            databases=databases,
            meta=client,
            clock=clock,
            stragglers_seconds=world.plan.stragglers_seconds,
        )
        jobs = JobRunner(
            node=self.id, meta=client, kinds=kinds, tasks=self._workers, clock=clock, rng=self.rng, options=JOBS
        )
        for worker in (
            resharder,
            jobs,
            UpkeepWorker(client=client, clock=clock),
            Follower(client, clock, world.ledger),
        ):
            runner.add(_Watched(worker, world))
        client.view.watch(partial(runner.wake, resharder.name), frozenset({Part.TOPOLOGY}))
        client.view.watch(partial(runner.wake, jobs.name), frozenset({Part.JOBS}))
        self._workers.spawn(client.freshness.run(), name="freshness")

    async def tell(self, node: NodeId, groups: Collection[GroupId], *, keys: bool) -> Sequence[Report]:
        """Implements `dwd.cluster.sharding.survey.Reporters`."""
        other = self._world.nodes[node - 1]
        if self.endpoint is None or not other.ready:
            raise Unavailable("sim.refused", "nobody listens there")
        return await self._world.network.call(
            self.endpoint,
            node,
            lambda _: other.gauges.tell(groups, keys=keys),
            seconds=ASK_SECONDS,
            mutation=False,
        )


class _Watched:
    """A worker whose mistakes are findings. Its runner would only log them."""

    def __init__(self, worker: Worker, world: ShardWorld) -> None:
        self.name, self._worker, self._watch = worker.name, worker, world.watch

    @property
    def idle_seconds(self) -> float:
        return self._worker.idle_seconds

    async def work(self) -> Progress:
        try:
            return await self._worker.work()
        except Exception as error:
            if not isinstance(error, DwError):
                self._watch.report("unexpected", f"{self.name}: {''.join(traceback.format_exception(error)[-4:])}")
            raise


class _Databases(Databases):
    """Tells what each child begins with."""

    def __init__(self, world: ShardWorld, node: ShardNode) -> None:
        super().__init__(node.disk.root / "groups", cluster=CLUSTER, files=node.disk.files, vfs=node.disk.vfs_name)
        self._world, self._node = world, node.id

    def make_child(self, copies: Sequence[Path], resharding: Resharding, child: GroupId) -> SnapshotMeta:
        first = super().make_child(copies, resharding, child)
        self._world.births.made(self._node, child, first, content_hash(database_of(self._world, self._node, child)))
        return first


class _Transport(SimTransport):
    def __init__(self, world: ShardWorld, endpoint: Endpoint) -> None:
        super().__init__(world.network, endpoint)
        self._world = world

    def send(self, node: NodeId, group: GroupId, parcels: Sequence[Parcel]) -> None:
        if group != CONTROL_GROUP or self._world.nodes[node - 1].hears_control:
            super().send(node, group, parcels)


class _Peers(SimPeers):
    """Loses answers early enough for their commands to be sent again, perhaps to a shard that has closed since."""

    def __init__(self, world: ShardWorld, endpoint: Endpoint) -> None:
        super().__init__(world.network, endpoint)
        self._chance = world.plan.lost_answers

    async def propose(self, node: NodeId, group: GroupId, payload: bytes, *, deadline: float) -> Any:
        outcome, rng = await super().propose(node, group, payload, deadline=deadline), self._network.rng
        if rng.uniform(0, 1) < self._chance:
            await asyncio.sleep(rng.uniform(0, BREAK_SECONDS_MAX))
            raise OutcomeUnknown("sim.no_answer", "the connection broke before the answer came")
        return outcome
