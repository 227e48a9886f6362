"""What the jobs and the warden of failover work with."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DeadlineExceeded, Unavailable
from dwd.base.failovers import Failover
from dwd.base.regions import Charter
from dwd.failover.core import moves
from dwd.failover.core.verdicts import Matrix
from dwd.failover.gate import Gate
from dwd.failover.lookout import Lookout
from dwd.federation.council import Council
from dwd.geo.anti_entropy import AntiEntropy
from dwd.meta.client import MetaClient
from dwd.observability.metrics import Audience, histogram

CHANGE_SECONDS = 20.0

_RTO = histogram(
    "dwd.failover.rto",
    "Recovery times of the failovers that this node finished, by manner",
    labels=("manner",),
    needed_by=Audience.AUDITORS,
)
_log = structlog.get_logger("dwd.failover")


@dataclass(frozen=True, slots=True, kw_only=True)
class FailoverParts:
    """One a node. Every method raises as `Council.change` does."""

    meta: MetaClient
    council: Council
    gate: Gate
    lookout: Lookout
    anti_entropy: AntiEntropy
    clock: Clock

    def soon(self) -> float:
        """Returns the deadline of one change."""
        return self.clock.monotonic() + CHANGE_SECONDS

    async def charter(self) -> Charter:
        """Returns the newest charter that this region has."""
        return (await self.council.federation(deadline=self.soon())).charter

    async def matrix(self) -> Matrix:
        """Returns what this region knows of the health of all."""
        deadline = self.soon()
        return Matrix(await self.council.federation(deadline=deadline), await self.lookout.outlook(deadline=deadline))

    async def change(self, amend: Callable[[Charter], Charter], *, without: int = 0) -> Charter:
        """Changes the charter."""
        return await self.council.change(amend, without=without, deadline=self.soon())

    async def finish(self, name: str, *, without: int = 0) -> Failover:
        """Puts a switch in force in the regions that it opens, and returns its record with the time that all took."""
        charter = await self.charter()
        record = moves.require_wanted(charter, name)
        source, target = charter.numbered(record.source), charter.numbered(record.target)
        await self.gate.standing(charter, target)
        if source.takes_writes:
            with suppress(Unavailable, DeadlineExceeded):  # it has no clients, and opens once it hears of the charter
                await self.gate.standing(charter, source)
        now = self.clock.unix_ms()
        charter = await self.change(lambda newest: moves.measured(newest, name, now), without=without)
        record = moves.require_wanted(charter, name)
        _RTO.record((record.rto_ms or 0) / 1000, manner=record.manner.value)
        _log.warning("clients were moved", failover=name, source=source.name, target=target.name, by=record.by)
        return record
