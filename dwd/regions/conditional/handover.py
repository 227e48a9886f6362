"""Makes a region wait before it decides a bucket whose regions have just been changed.

Such a change can move the role without a failover. The former decider grants reservations until the new settings reach
it, and the new decider must have them all.

Hazard: the wait ends after HANDOVER_MS_MAX, because the change may have been made to remove a lost region.
"""

from dataclasses import replace
from typing import Protocol

from dwd.base.clock import Clock
from dwd.base.errors import Unavailable
from dwd.base.regions import Federation, FederationConfig, Region
from dwd.base.replication import Replication
from dwd.regions.conditional.core.role import find_decider, is_in_service

HANDOVER_MS_MAX = 300_000


class Standing(Protocol):
    """What a region has yet to send, up to the timestamp `mark`."""

    @property
    def mark(self) -> int: ...

    @property
    def accounts_differ(self) -> bool: ...

    @property
    def is_caught_up(self) -> bool: ...


class FetchStanding(Protocol):
    """Asks `region` what it has yet to send to the others. `WriteGate.fetch_status` implements it."""

    async def __call__(
        self, charter: FederationConfig, region: Region, *towards: Region, mark: int = 0
    ) -> Standing: ...


class Handover:
    """Tracks each recent change of a bucket's regions, by its time, its bucket and the peer that is waited for."""

    def __init__(self, fetch_standing: FetchStanding, clock: Clock) -> None:
        self._fetch_standing, self._clock = fetch_standing, clock
        self._marks: dict[tuple[int, str, int], int] = {}
        self._done: set[tuple[int, str, int]] = set()

    async def require_done(self, federation: Federation, bucket: str, settings: Replication) -> None:
        """Raises Unavailable while the bucket's former decider may have granted what this region does not know."""
        oldest = self._clock.unix_ms() - HANDOVER_MS_MAX
        if settings.moved_unix_ms < oldest or not settings.sources:
            return
        charter, own = federation.charter, federation.own
        if find_decider(charter, replace(settings, regions=settings.sources, rules=())) == own:
            return
        self._marks = {move: mark for move, mark in self._marks.items() if move[0] >= oldest}
        self._done &= self._marks.keys()
        for peer in federation.peers():
            move = (settings.moved_unix_ms, bucket, peer.number)
            if move in self._done or peer.name not in settings.sources or not is_in_service(charter, peer):
                continue
            # The mark must be taken after the peer has the new settings, so it comes from a second request.
            if move in self._marks or not (await self._fetch_standing(charter, peer, own)).accounts_differ:
                standing = await self._fetch_standing(charter, peer, own, mark=self._marks.get(move, 0))
                self._marks[move] = standing.mark
                if standing.is_caught_up:
                    self._done.add(move)
                    continue
            raise Unavailable("geo.handing_over", f"region {peer.name} has not sent its last changes yet")
