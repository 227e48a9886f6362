"""Asks regions for their readiness trials, and answers their requests for this region's."""

import asyncio
from collections.abc import Awaitable, Callable

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError, InvariantViolation, PermissionDenied, Unavailable
from dwd.base.json_form import from_json, to_json
from dwd.base.regions import Region
from dwd.regions.failover.core.trial_results import Gap, TrialReport
from dwd.regions.failover.messages import AskTrials, EncodedTrials
from dwd.regions.membership.ports import Links

TIME_SHARE = 0.7
"""The share of the asker's time that the trials may take. The rest is for the link."""
SECONDS_MAX = 30.0
_log = structlog.get_logger("dwd.regions")


class TrialExchange:
    def __init__(self, links: Links, clock: Clock) -> None:
        self._links, self._clock = links, clock
        self.run: Callable[[float, int], Awaitable[TrialReport]] | None = None
        """`TrialRunner.run`. It is set from outside, so that its code is loaded on first use."""
        links.serve(AskTrials, self._serve)

    async def fetch(self, region: Region, own: Region, seconds: float, age_ms_max: int) -> TrialReport | None:
        """Returns the region's report, or None if this node runs no trials. A failure to get it is a gap."""
        if self.run is None:
            return None
        request = AskTrials(time_limit_ms=int(seconds * TIME_SHARE * 1000), age_ms_max=age_ms_max)
        try:
            async with asyncio.timeout(seconds):
                if region.number == own.number:
                    answer = await self._serve(own, request)
                else:
                    answer = await self._links.ask(region, request, deadline=self._clock.monotonic() + seconds)
            return from_json(TrialReport, answer.document)
        except InvariantViolation:
            raise
        except DwError as error:
            code = error.code
        except TimeoutError:
            code = "rpc.deadline"
        except Exception as error:  # noqa: BLE001 - a bug in a trial must not stop a failover
            code = type(error).__name__
            _log.error("cannot run the readiness trials", region=region.name, error=code)
        return TrialReport(gaps=(Gap(problem=f"has not reported its trials ({code})", command="dwctl why cluster"),))

    async def _serve(self, asker: Region, request: AskTrials) -> EncodedTrials:
        if asker.witness:
            raise PermissionDenied("federation.witness", "a witness cannot start the trials of other regions")
        if self.run is None:
            raise Unavailable("failover.starting", "this node is still starting")
        report = await self.run(min(request.time_limit_ms / 1000, SECONDS_MAX), request.age_ms_max)
        return EncodedTrials(document=to_json(report))
