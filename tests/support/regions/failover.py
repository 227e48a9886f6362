"""Runs failovers and other changes of a federation's configuration."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from dwd.base.errors import Unavailable
from dwd.base.regions import FederationConfig, Region
from dwd.regions.failover.kinds import failover_kinds
from dwd.regions.membership.core.config_changes import with_region
from dwd.regions.replication.messages import Offer
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import Site, World
from tests.support.fakes.solo_job import SoloJob


class Run:
    """A job that is taken step by step. Each step is done twice, as after a change of its runner."""

    def __init__(self, site: Site, kind: str, **arguments: str) -> None:
        self.kind = next(one for one in failover_kinds(site.parts.failover) if one.name == f"region.{kind}")
        self._id: Any = charter(site).revision
        self._arguments = arguments

    async def plan(self, *, force: bool = False) -> Run:
        self.job = SoloJob(await self.kind.plan(self._arguments, force=force), self._arguments)
        self.job.id = self._id
        return self

    async def steps(self, *names: str) -> None:
        for name in names:
            self.job.step = self.job.plan.steps.index(name)
            await self.kind.run(self.job)
            await self.kind.run(self.job)

    async def whole(self, *, force: bool = False) -> str:
        await self.plan(force=force)
        await self.steps(*self.job.plan.steps)
        await self.kind.verify(self.job)
        return self.job.result


def charter(site: Site) -> FederationConfig:
    known = site.meta.view.federation()
    assert known is not None
    return known.charter


def own(site: Site) -> Region:
    return charter(site).region_by_number(site.region.number)


def hold_objects(world: World, *sources: str) -> None:
    def meddle(source: str, _target: str, request: Any) -> Any:
        if isinstance(request, Offer) and source in sources:
            raise Unavailable("test.held", "held back")
        return request

    world.wires.meddle = meddle


def label(text: str) -> Callable[[FederationConfig], FederationConfig]:
    def amend(charter: FederationConfig) -> FederationConfig:
        eu = charter.region_by_name("eu")
        return with_region(charter, replace(eu, labels=tuple(sorted({*eu.labels, text}))))

    return amend


async def change(
    site: Site, amend: Callable[[FederationConfig], FederationConfig], without: int = 0
) -> FederationConfig:
    return await site.parts.paxos.change(amend, without=without, deadline=soon())
