"""A federation in one process: regions of one node each, with the parts and workers that a daemon gives them."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest.mock import patch

from dwd.api.admin.context import RegionContext
from dwd.base.errors import NotFound
from dwd.base.ids import ClusterId, RegionId, stamp_from_unix_ms
from dwd.base.regions import FederationConfig, Region
from dwd.base.units import DAY_MS
from dwd.meta.client import MetaClient
from dwd.meta.core.control.replication.commands import SumAccounts
from dwd.meta.core.control.replication.federation_config import encode_charter
from dwd.meta.core.shard.replication.commands import CollectTombstones
from dwd.net.pki.authority import create_authority
from dwd.node.regions import NodeRegions
from dwd.objects.bodies import GivenBody
from dwd.objects.service import ObjectService
from dwd.objects.values import Caller, ObjectHeaders, ObjectInfo
from dwd.regions.replication import shard_config
from dwd.regions.replication.lag import read_backlogs
from dwd.runtime.clock import SystemRng
from dwd.runtime.tasks import Tasks
from dwd.runtime.workers import WorkerRunner, WorkerState
from tests.support.fakes.links import MemoryLinks, Wires
from tests.support.fakes.meta_group import SHARD
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import ObjectNode, object_node
from tests.support.fakes.waiting import PATIENCE_SECONDS, until

USER = Caller(user="u", access_key="", admin=True)
BUCKET = "bkt"
UNHURRIED = {
    "dwd.api.admin.rpc.bucket_regions.SWITCH_SECONDS": PATIENCE_SECONDS,
    "dwd.regions.strong.quorum_client.ASK_SECONDS": PATIENCE_SECONDS,
    "dwd.regions.strong.vote_recovery.GRACE_SECONDS": PATIENCE_SECONDS,
    "dwd.regions.strong.switch.ROLL_CALL_SECONDS": PATIENCE_SECONDS,
    "dwd.regions.membership.config_paxos.STEP_SECONDS": PATIENCE_SECONDS,
    "dwd.regions.failover.write_gate.STANDING_SECONDS": PATIENCE_SECONDS,
    "dwd.regions.failover.region_prober.ANSWER_SECONDS": PATIENCE_SECONDS,
    "dwd.regions.replication.read_through_client.FIND_SECONDS": PATIENCE_SECONDS,
    "dwd.regions.replication.remote_usage.COUNT_SECONDS": PATIENCE_SECONDS,
    "dwd.regions.replication.horizon_check.ASK_SECONDS": PATIENCE_SECONDS,
    "dwd.regions.replication.lag_watch.REST_FACTOR": 0,
}
"""Keeps a machine that stalls from looking like a region that is away. Tests must not patch these themselves."""


async def later() -> None:
    """Returns once a write in any region gets a higher dot than those made so far."""
    now = CLOCK.unix_ms()
    await until(lambda: CLOCK.unix_ms() > now + 1)


@dataclass(frozen=True, slots=True, kw_only=True)
class Site:
    """One region."""

    region: Region
    node: ObjectNode
    parts: RegionContext
    workers: WorkerRunner

    @property
    def meta(self) -> MetaClient:
        return self.node.meta

    @property
    def objects(self) -> ObjectService:
        return self.node.service

    async def put(self, key: str, data: bytes, **more: Any) -> ObjectInfo:
        more.setdefault("headers", ObjectHeaders())
        written = await self.objects.put(USER, BUCKET, key, GivenBody(data), deadline=soon(), **more)
        await later()
        return written

    async def get(self, key: str, **more: Any) -> bytes | None:
        try:
            opened = await self.objects.open(USER, BUCKET, key, deadline=soon(), **more)
        except NotFound:
            return None
        return b"".join([bytes(piece) async for piece in opened.chunks()])

    async def delete(self, key: str) -> None:
        await self.objects.delete(USER, BUCKET, key, deadline=soon())
        await later()

    async def run_worker(self, name: str) -> None:
        """Waits for a successful run that begins after this call. Calling `work` could overlap with the runner's."""
        runs_before = self.workers._runs[name].runs

        def has_run() -> bool:
            run = self.workers._runs[name]
            return run.runs - (run.state is WorkerState.WORKING) > runs_before and not run.failures_in_row

        self.workers.wake(name)
        await until(has_run, f"a run of {name}")

    async def collect_tombstones(self) -> int:
        """Treats the tombstones that all regions have as old, and returns how many there were."""
        command = CollectTombstones(bucket=BUCKET, before=stamp_from_unix_ms(CLOCK.unix_ms() + DAY_MS))
        return (await self.meta.shard(SHARD, command, deadline=soon())).count

    async def shares_all(self) -> bool:
        """Returns whether its shard shares just what control wants, with an entry for each version."""
        view, shares = self.meta.view, await shard_config.read_replication_states(self.meta, SHARD, deadline=soon())
        known = view.federation()
        assert known is not None
        wanted = {row.name: shard_config.desired_replication(view, known, row) for row in view.buckets()}
        return shares.keys() == wanted.keys() and all(
            shard_config.matches_desired_state(one, wanted[name]) and not one.adopting for name, one in shares.items()
        )

    def rows(self, statement: str) -> list[tuple[Any, ...]]:
        """Rows of its shard."""
        return self.meta._databases.readers(SHARD).run_in_transaction(lambda reader: list(reader.rows(statement)))


@dataclass(frozen=True, slots=True, kw_only=True)
class World:
    """All regions. `failures` are defects that their tasks met."""

    wires: Wires
    sites: tuple[Site, ...]
    failures: list[BaseException]

    async def federate(self) -> None:
        regions = tuple(site.region for site in self.sites)
        charter = encode_charter(FederationConfig(identity=regions[0].cluster, revision=1, regions=regions))
        for site in self.sites:
            await site.parts.paxos.learn(charter, deadline=soon())

    async def eventually(self, holds: Callable[[], Awaitable[object]], what: str = "a condition") -> None:
        limit = soon()
        while not await holds():
            assert not self.failures
            assert CLOCK.monotonic() < limit, (what, [site.parts.sender.get_route_errors() for site in self.sites])
            await asyncio.sleep(0.02)

    async def converge(self) -> None:
        """Returns once no region lacks anything of another."""
        storing = [site for site in self.sites if not site.region.witness]

        async def still() -> bool:
            before = [site.meta.position(SHARD) for site in storing]
            sums = [await site.meta.read(SumAccounts(), deadline=soon()) for site in storing]
            if len({one.digest for one in sums}) > 1 or any(one.unsettled for one in sums):
                return False
            if not all([await site.shares_all() for site in storing]):
                return False
            behind = [await read_backlogs(site.meta, deadline=soon()) for site in storing]
            if sums != [await site.meta.read(SumAccounts(), deadline=soon()) for site in storing]:
                return False
            return not any(behind) and before == [site.meta.position(SHARD) for site in storing]

        await self.eventually(still, "regions that have converged")


@asynccontextmanager
async def clusters(root: Path, *names: str, witness: str = "") -> AsyncIterator[World]:
    """Clusters that know nothing of each other until `federate`."""
    wires, sites = Wires(), []
    failures: list[BaseException] = []
    async with AsyncExitStack() as stack, Tasks("regions", lambda _, error: failures.append(error)) as tasks:
        for constant, value in UNHURRIED.items():
            stack.enter_context(patch(constant, value))
        for number, name in enumerate(names, start=1):
            cluster = ClusterId(f"{number:032x}")
            authority = create_authority(cluster, clock=CLOCK).certificate
            node = await stack.enter_async_context(object_node(root / name, cluster=cluster, authority=authority))
            workers = WorkerRunner(tasks, CLOCK, SystemRng())
            regions = NodeRegions(
                cluster=cluster,
                links=MemoryLinks(wires, name, node.meta.view),
                objects=node.context,
                ring=node.ring,
                rng=SystemRng(),
                tasks=tasks,
                workers=workers,
            )
            regions.start()
            region = Region(
                number=RegionId(number),
                name=name,
                witness=name == witness,
                cluster=cluster,
                endpoints=(f"{name}:7410",),
                authorities=authority.decode(),
            )
            sites.append(Site(region=region, node=node, parts=regions.context, workers=workers))
        yield World(wires=wires, sites=tuple(sites), failures=failures)
    assert not failures


@asynccontextmanager
async def federation(root: Path, *names: str, witness: str = "") -> AsyncIterator[World]:
    """Regions that all have BUCKET."""
    async with clusters(root, *names, witness=witness) as world:
        await world.federate()
        await world.sites[0].objects.create_bucket(USER, BUCKET, deadline=soon())
        await world.converge()
        yield world
