"""Measures this region's present state (`RegionFacts`) for the judgment of a loss of regions."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress

from dwd.base.clock import Clock
from dwd.base.errors import DwError, InvariantViolation, Unavailable
from dwd.base.regions import Federation, Region
from dwd.base.strong_buckets import Pact, PactState
from dwd.meta.client import MetaClient
from dwd.meta.core.control.replication.commands import SumAccounts
from dwd.meta.core.shard.replication.rows import Backlog
from dwd.objects.old_disks import require_caught_up
from dwd.regions.failover.core.facts import OLD_DISKS, RegionFacts
from dwd.regions.failover.core.health_matrix import Matrix
from dwd.regions.failover.core.reports import Arrears, total_backlog
from dwd.regions.failover.isolation import get_isolation_policy
from dwd.regions.failover.messages import Probe
from dwd.regions.membership.ports import Links
from dwd.regions.replication.lag import read_backlogs
from dwd.regions.replication.lag_watch import LagWatch
from dwd.runtime.concurrency import first_error, map_concurrent

MEASURE_SECONDS = 3.0
"""The time for all measurements, which run concurrently. A failover plan waits only a little longer for the facts."""
RETURNED_SECONDS = 1.0
"""The time in which a region that the failure detector has given up must answer, to show that it is back."""
BACKLOGS_MAX = 5_000

FindAbsentVoters = Callable[[Pact, Sequence[Region], float], Awaitable[list[Region]]]


class FactsReader:
    """Reads the `RegionFacts` of this region. `find_absent_voters` is that method of the strong buckets' `Switch`."""

    def __init__(
        self, *, meta: MetaClient, links: Links, lag: LagWatch, find_absent_voters: FindAbsentVoters, clock: Clock
    ) -> None:
        self._meta, self._links, self._lag, self._clock = meta, links, lag, clock
        self._find_absent_voters = find_absent_voters

    async def read(self, matrix: Matrix) -> RegionFacts:
        """Measures the facts now. Raises the errors of `MetaClient`."""
        federation, deadline = matrix.federation, self._clock.monotonic() + MEASURE_SECONDS
        soon = self._clock.monotonic() + RETURNED_SECONDS
        deadlines = {other: soon if _is_known_down(matrix, other) else deadline for other in federation.other_regions()}
        suspects = [region for region in deadlines if _is_known_down(matrix, region)]
        try:
            async with asyncio.TaskGroup() as group:
                reaches = group.create_task(self._list_answering(deadlines))
                absent = group.create_task(self._list_absent_voters(federation, suspects, deadline))
                measured = group.create_task(self._measure_backlogs(deadline))
                accounts = group.create_task(self._meta.read(SumAccounts(), deadline=deadline))
        except BaseExceptionGroup as failures:
            raise first_error(failures) from failures
        backlogs, is_current = measured.result()
        return RegionFacts(
            reaches=reaches.result(),
            backlogs=self._group_backlogs(federation, backlogs[:BACKLOGS_MAX]),
            are_backlogs_complete=is_current and len(backlogs) <= BACKLOGS_MAX,
            accounts_digest=accounts.result().digest.hex(),
            absent_voters=absent.result(),
            when_cut_off=get_isolation_policy(self._meta.view, federation),
            outage=self._explain_outage(federation),
        )

    async def _list_answering(self, deadlines: Mapping[Region, float]) -> tuple[str, ...]:
        async def answers(region: Region) -> bool:
            try:
                await self._links.ask(region, Probe(), deadline=deadlines[region])
            except InvariantViolation:
                raise
            except DwError:
                return False
            return True

        results = await map_concurrent(deadlines, answers)
        return tuple(region.name for region, has_answered in zip(deadlines, results, strict=True) if has_answered)

    async def _list_absent_voters(
        self, federation: Federation, suspects: list[Region], deadline: float
    ) -> dict[str, tuple[str, ...]]:
        async def list_absent(pact: Pact) -> tuple[str, ...]:
            voters = [region for region in federation.charter.members() if region.number in pact.voters]
            absent = await self._find_absent_voters(pact, [each for each in voters if each not in suspects], deadline)
            return tuple(region.name for region in voters if region in absent or region in suspects)

        own = federation.own.number
        pacts = [pact for pact in federation.charter.pacts if pact.state is PactState.ACTIVE and own in pact.holders]
        results = await map_concurrent(pacts, list_absent, at_once=len(pacts))
        return {pact.bucket: absent for pact, absent in zip(pacts, results, strict=True) if absent}

    async def _measure_backlogs(self, deadline: float) -> tuple[tuple[Backlog, ...], bool]:
        """Returns the backlogs, and whether they are current. If counting takes too long, it returns the last count."""
        try:
            async with asyncio.timeout(deadline - self._clock.monotonic()):
                return await read_backlogs(self._meta, deadline=deadline), True
        except InvariantViolation:
            raise
        except DwError, TimeoutError:
            return self._lag.backlogs, False

    def _group_backlogs(self, federation: Federation, backlogs: Sequence[Backlog]) -> dict[str, dict[str, Arrears]]:
        by_bucket: dict[str, dict[str, Arrears]] = {}
        for backlog in backlogs:
            region = federation.charter.region_by_number(backlog.region).name
            by_bucket.setdefault(backlog.bucket, {})[region] = total_backlog([backlog], self._clock.unix_ms())
        return by_bucket

    def _explain_outage(self, federation: Federation) -> str:
        with suppress(Unavailable):
            require_caught_up(self._meta.view, federation)
            return ""
        return OLD_DISKS


def _is_known_down(matrix: Matrix, region: Region) -> bool:
    """Returns whether this region's failure detector has given the region up."""
    observation = matrix.observations(region).get(matrix.federation.own.number)
    return observation is not None and not observation.is_reachable
