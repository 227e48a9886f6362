"""Sends the newest federation config to regions that missed it.

It also updates the config when this region's certificate authorities (CAs) change.
"""

from collections import Counter
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.ids import CONTROL_GROUP, RegionId
from dwd.base.regions import Federation, FederationConfig, Region, RegionState
from dwd.meta.client import MetaClient
from dwd.meta.core.control.queries import GetTopology, Topology
from dwd.net.pki.trust import build_ca_bundle
from dwd.regions.membership.config_paxos import STEP_SECONDS, ConfigPaxos
from dwd.regions.membership.core.config_changes import with_region
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.worker import Progress

GREET_SECONDS = 3.0
CHANGE_SECONDS = 20.0


class ConfigGossip:
    """A `Worker` that regularly exchanges the federation config with other regions.

    It runs on the leader of the control Raft group.
    """

    name = "federation.herald"
    idle_seconds = GREET_SECONDS

    def __init__(self, *, meta: MetaClient, paxos: ConfigPaxos, clock: Clock) -> None:
        self._meta = meta
        self._paxos = paxos
        self._clock = clock
        self.silences: Counter[RegionId] = Counter()
        """The number of this node's gossip requests that failed, by region."""

    async def work(self) -> Progress:
        """Exchanges configs with the other regions, and publishes this region's CAs if they have changed."""
        federation = self._get_federation_if_member()
        if federation is not None and self._meta.leads(CONTROL_GROUP):
            await self.gossip_with_all(federation)
            if federation.own.authorities != format_ca_bundle(self._meta.view.topology()):
                await self._update_authorities(federation)
        return Progress.IDLE

    async def gossip_with_all(self, federation: Federation) -> dict[str, float | DwError]:
        """Gossips with every other region. Returns the response time in seconds, or the error, by region name."""
        results: dict[str, float | DwError] = {}

        async def gossip_with(region: Region) -> None:
            began = self._clock.monotonic()
            try:
                await self._paxos.exchange_config(region, federation.charter, deadline=began + STEP_SECONDS)
                results[region.name] = self._clock.monotonic() - began
            except DwError as error:
                results[region.name] = error
                self.silences[region.number] += 1

        await for_each_concurrent(federation.other_regions(), gossip_with, at_once=len(federation.other_regions()))
        return results

    async def publish_authorities(self) -> tuple[str, ...]:
        """Publishes this region's current CAs to all regions. Returns the names of those that could not be updated."""
        federation = self._get_federation_if_member()
        if federation is None:
            return ()
        answers = await self.gossip_with_all(await self._update_authorities(federation))
        return tuple(sorted(name for name, answer in answers.items() if isinstance(answer, DwError)))

    async def _update_authorities(self, federation: Federation) -> Federation:
        deadline = self._clock.monotonic() + CHANGE_SECONDS
        authorities = format_ca_bundle(await self._meta.read(GetTopology(), deadline=deadline))

        def set_authorities(charter: FederationConfig) -> FederationConfig:
            return with_region(
                charter, replace(charter.region_by_number(federation.own.number), authorities=authorities)
            )

        await self._paxos.change(set_authorities, deadline=deadline)
        return await self._paxos.read_federation(deadline=deadline)

    def _get_federation_if_member(self) -> Federation | None:
        federation = self._meta.view.federation()
        return None if federation is None or federation.own.state is RegionState.REMOVED else federation


def format_ca_bundle(topology: Topology) -> str:
    """Returns a cluster's certificate authorities as the federation config lists them."""
    return build_ca_bundle(sorted(topology.authorities())).decode()
