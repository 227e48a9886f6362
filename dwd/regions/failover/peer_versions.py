"""Refuses to replicate with a region that has not finalized release 1.5.

Such a region would misread or drop what this one sends, for example a policy that denies access. It stays a member:
probes and votes on the federation config still pass. It is therefore not taken for lost, and can be failed over or
removed. Every other request fails as retryable, so the changes wait in their backlogs until the region is upgraded.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Any

from dwd.base.clock import Clock
from dwd.base.errors import DwError, Unavailable, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, RegionId
from dwd.base.regions import Region
from dwd.base.releases import THIS
from dwd.meta.client import MetaClient
from dwd.meta.core.versions import OLDEST_SERVED
from dwd.regions.failover.messages import ActiveVersion, AskActiveVersion, Probe
from dwd.regions.membership.admission import FENCED
from dwd.regions.membership.messages import Ballot, Greeting
from dwd.regions.membership.ports import UNKNOWN_METHOD, Ask, Links
from dwd.runtime.concurrency import map_concurrent

OUTDATED = "federation.region_outdated"
ASK_SECONDS = 2.0
"""How long an incoming request waits to learn the version of the region that sent it."""
SUPPORTED_SECONDS, OUTDATED_SECONDS = 60.0, 3.0
"""How long an answer is trusted. A supported region is asked again too, because release 1.5 can be rolled back."""
SILENT_SECONDS = 10.0
"""How long the requests of a region that could not be asked are served without another attempt."""
RECHECK_SECONDS = 1.0
"""How long a request waits for a region that has answered before."""
_ALWAYS_ALLOWED = (AskActiveVersion, Ballot, Greeting, Probe)


@frozen
class _Answer:
    is_outdated: bool
    expires_at: float


class VersionedLinks:
    """A wrapper for `Links` that refuses the requests to and from outdated regions with the error OUTDATED."""

    def __init__(self, links: Links, clock: Clock) -> None:
        self._links, self._clock = links, clock
        self._answers: dict[RegionId, _Answer] = {}
        self._silent_until: dict[RegionId, float] = {}

    async def ask[A](self, region: Region, request: Ask[A], *, deadline: float) -> A:
        if not isinstance(request, _ALWAYS_ALLOWED) and await self.is_outdated(region, deadline):
            raise _make_outdated_error(region)
        return await self._links.ask(region, request, deadline=deadline)

    def serve[R: Ask[Any]](self, kind: type[R], handler: Callable[[Region, R], Awaitable[object]]) -> None:
        async def check_and_handle(asker: Region, request: R) -> object:
            await self._check_caller(asker)
            return await handler(asker, request)

        self._links.serve(kind, handler if kind in _ALWAYS_ALLOWED else check_and_handle)

    async def is_outdated(self, region: Region, deadline: float) -> bool:
        """Returns whether the region is too old. Raises as `Links.ask` does, unless the region has answered before."""
        last, now = self._answers.get(region.number), self._clock.monotonic()
        if last is not None:
            if now < last.expires_at:
                return last.is_outdated
            self._remember(region, is_outdated=last.is_outdated)  # only this request waits for the new answer
            deadline = min(deadline, now + RECHECK_SECONDS)
        try:
            version = (await self._links.ask(region, AskActiveVersion(), deadline=deadline)).version
        except DwError as error:
            if error.code == UNKNOWN_METHOD:
                version = 0
            elif error.code == FENCED:  # it takes only the requests that help this region to return, in every release
                return False
            elif last is None:
                raise
            else:
                return last.is_outdated
        self._remember(region, is_outdated=version < OLDEST_SERVED)
        return version < OLDEST_SERVED

    async def require_none_outdated(self, regions: Sequence[Region]) -> None:
        """Raises VersionRefused if one of the regions answers, and is too old."""

        async def name_if_outdated(region: Region) -> str:
            with suppress(DwError):
                if await self.is_outdated(region, self._clock.monotonic() + ASK_SECONDS):
                    return region.name
            return ""

        if names := [name for name in await map_concurrent(regions, name_if_outdated) if name]:
            raise VersionRefused(
                "release.skipped",
                f"region {names[0]} has not finalized release 1.5, so dwd {THIS} could not replicate with it",
                hint="run the earlier release here until every region is finalized at 1.5, or stop all regions first",
            )

    def _remember(self, region: Region, *, is_outdated: bool) -> None:
        seconds = OUTDATED_SECONDS if is_outdated else SUPPORTED_SECONDS
        self._answers[region.number] = _Answer(is_outdated=is_outdated, expires_at=self._clock.monotonic() + seconds)

    async def _check_caller(self, region: Region) -> None:
        """Admits a region that has never answered, because objects must also travel if only one side can call."""
        now = self._clock.monotonic()
        if region.number not in self._answers and now < self._silent_until.get(region.number, now):
            return
        try:
            is_outdated = await self.is_outdated(region, now + ASK_SECONDS)
        except DwError:
            self._silent_until[region.number] = self._clock.monotonic() + SILENT_SECONDS
            return
        if is_outdated:
            raise _make_outdated_error(region)


def serve_active_version(meta: MetaClient, links: Links) -> None:
    """Lets the other regions ask for this region's active version."""

    async def report(_asker: Region, _request: AskActiveVersion) -> ActiveVersion:
        return ActiveVersion(version=meta.version(CONTROL_GROUP))

    links.serve(AskActiveVersion, report)


def _make_outdated_error(region: Region) -> Unavailable:
    return Unavailable(
        OUTDATED,
        f"replication with region {region.name} waits until that region has finalized release 1.5",
        hint=f"upgrade {region.name} to 1.5 and run `dwctl upgrade finalize` there, or upgrade it to 2.0",
    )
