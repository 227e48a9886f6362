"""Watermarks: numbers that a region stores first and tells a peer afterwards.

A peer that remembers a higher one than the region has stored proves that the region's disks are old.

Invariants:
* a region stores the next number only after the peer has shown none that is higher, so running on hides nothing;
* only one copy of a region runs at a time. So what was written during a watermark's uptimes lay on the disks whose
  backlogs it tells of.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import ClassVar

import structlog

from dwd.base.clock import Clock
from dwd.base.crdt.clock import SKEW_MS_MAX
from dwd.base.errors import DwError, PermissionDenied, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import RegionId, Stamp, stamp_ms, stamp_of
from dwd.base.regions import Federation, Region, RegionState
from dwd.meta.client import MetaClient
from dwd.meta.core.control.events.commands import RecordEvent, Severity
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.records import Records
from dwd.objects.old_disks import BEHIND, old_disks
from dwd.regions.membership.ports import UNKNOWN_METHOD, Ask, Audience, Links
from dwd.regions.replication.lag import backlogs
from dwd.regions.replication.object_replicator import LOCAL_SECONDS
from dwd.runtime.concurrency import for_each_concurrent

ASK_SECONDS = 3.0
RETRY_SECONDS = 0.2
CONFIRM_SECONDS = 1.0
UPTIMES_MAX = 32
UNNOTED_MS_MAX = 15_000
"""A region notes its uptime within 10 s of a change. So what it had not noted at a stop is no older than this."""

_log = structlog.get_logger("dwd.geo")


@frozen
class Uptime:
    """A time in which the region ran on these disks, or on those that they stem from."""

    from_unix_ms: int
    until_unix_ms: int


@frozen
class Watermark:
    """How far a region had come. `uptimes` are the latest ones, oldest first."""

    number: int = 0
    uptimes: tuple[Uptime, ...] = ()
    delivered: Stamp = Stamp(0)

    def covers(self, changed: Stamp) -> bool:
        """Returns whether the peer had acknowledged a change that was made at this position.

        Positions follow the dots of other regions, so they can be ahead of the clock. No copy starts within that skew.
        """
        unix_ms = stamp_ms(changed)
        in_uptime = any(one.from_unix_ms <= unix_ms <= one.until_unix_ms + SKEW_MS_MAX for one in self.uptimes)
        return in_uptime and changed <= self.delivered

    def stopped_at(self, unix_ms: int) -> Watermark:
        """Returns it with the last seconds up to the last entry that a node's disks had at its next start."""
        earlier = tuple(one for one in self.uptimes if one.from_unix_ms <= unix_ms)
        if not earlier or earlier[-1].until_unix_ms >= unix_ms:
            return self
        last = Uptime(from_unix_ms=max(earlier[-1].until_unix_ms, unix_ms - UNNOTED_MS_MAX), until_unix_ms=unix_ms)
        noted = replace(self, uptimes=earlier).extended(last).uptimes
        return replace(self, uptimes=(*noted, *self.uptimes[len(earlier) :]))

    def extended(self, latest: Uptime) -> Watermark:
        """Returns it with one more uptime, which takes in those that it overlaps."""
        earlier = [one for one in self.uptimes if one.until_unix_ms < latest.from_unix_ms]
        began = min(one.from_unix_ms for one in (latest, *self.uptimes[len(earlier) :]))
        return replace(self, uptimes=(*earlier, replace(latest, from_unix_ms=began))[-UPTIMES_MAX:])


@frozen
class WatermarkAnswer:
    """The highest watermark that the caller has reported. `behind`: the responder is catching up with the caller."""

    heard: Watermark
    behind: bool = False


@frozen
class TellWatermark(Ask[WatermarkAnswer]):
    """Has a region remember the caller's watermark. With number 0 it only asks."""

    audience: ClassVar[Audience] = Audience.STALE
    watermark: Watermark


@frozen
class Behind:
    """This region has to catch up with a peer. Once it is `purged`, it holds nothing that the peer has deleted."""

    purged: bool = False


class Watermarks:
    """Any node asks and answers. Methods raise as `Links.ask` and `MetaClient` do."""

    def __init__(self, *, meta: MetaClient, links: Links, clock: Clock) -> None:
        self._meta, self._links, self._clock = meta, links, clock
        self._told = Records("watermark-told", Watermark, meta=meta, clock=clock)
        self._heard = Records("watermark-heard", Watermark, meta=meta, clock=clock)
        self._behind = Records(BEHIND, Behind, meta=meta, clock=clock)
        self._started_unix_ms = clock.unix_ms()
        self._checked: set[RegionId] = set()
        """The peers that were found to remember no later state. Disks change only while this node is stopped."""
        self._noted_stop_unix_ms: int | None = None
        self._found_old = False
        self._started_alone = False
        links.serve(TellWatermark, self._answer)

    def behind(self) -> dict[Region, Behind]:
        """Returns the peers that this region has to catch up with, as the local control state has them."""
        known = {one.name: one.value for one in self._behind.known(self._meta.view)}
        return {peer: known[peer.cluster] for peer in self._federation().peers() if peer.cluster in known}

    def removed_while_behind(self) -> dict[Region, Behind]:
        """Returns the peers that were removed before this region had caught up with them."""
        members = {one.cluster for one in self.behind()}
        known = {one.name: one.value for one in self._behind.known(self._meta.view) if one.name not in members}
        return {one: known[one.cluster] for one in self._federation().charter.regions if one.cluster in known}

    async def require_purged(self, peer: Region, *, deadline: float) -> None:
        """Raises Unavailable geo.old_disks while this region may hold what others have deleted."""
        if peer.number not in self._checked and not peer.witness and self.behind().get(peer) != Behind():
            await self.check(peer, deadline=deadline)  # also after a failover of the peer has ended the purge early
        self._refuse(lambda one: not one.purged)

    async def require_current(self, peer: Region, *, deadline: float) -> None:
        """Raises Unavailable geo.old_disks also while this region may lack what it had acknowledged."""
        await self.require_purged(peer, deadline=deadline)
        self._refuse(lambda _: True)

    async def require_confirmed(self) -> None:
        """Raises Unavailable unless some peer has been asked, and this region is purged."""
        if self._is_alone():
            await self._check_all()
        if self._is_alone():
            raise Unavailable("federation.unreachable", "no other region has responded since this node started")
        self._refuse(lambda one: not one.purged)

    async def require_caught_up(self) -> None:
        """Raises Unavailable also during the fetch, when conflict records that a peer has closed may still be open."""
        await self.require_confirmed()
        self._refuse(lambda _: True)

    def why_unconfirmed(self) -> str:
        """Returns a reason from a start at which no peer answered, until one does or all are failed over."""
        if not (self._started_alone and self._is_alone()):
            return ""
        return (
            f"the disks of region {self._federation().own.name} are unconfirmed and may be outdated: no other "
            "region that stores objects has responded since this node started"
        )

    async def check_at_start(self, done: asyncio.Event) -> None:
        """Waits for the control group, asks each peer once, and sets `done`. It keeps asking until one answers."""
        while not done.is_set():
            try:
                await self._meta.refresh_view(deadline=self._soon())
            except DwError:
                await asyncio.sleep(RETRY_SECONDS)
            else:
                await self.note_stop()
                await self._check_all()
                done.set()
        self._started_alone = True
        while self._is_alone():
            await asyncio.sleep(CONFIRM_SECONDS)
            await self._check_all()
        self._started_alone = False

    async def check(self, peer: Region, *, deadline: float) -> WatermarkAnswer | None:
        """Returns None unless the peer proves that the disks are old. Then every node is told by a record."""
        answer, told = await self._ask(peer, Watermark(), deadline), await self._last_told(peer)
        if answer.heard.number <= told.number:
            self._checked.add(peer.number)
            return None
        known = await self._behind.find(peer.cluster)
        if known is None or known.value.purged:
            text = (
                f"The disks of this region are outdated: region {peer.name} has seen a newer state. Newer "
                "multipart uploads and idempotency keys are lost, so a retried request can take effect twice"
            )
            event = RecordEvent(kind="region.old_disks", text=text, severity=Severity.WARNING)
            await self._behind.put(peer.cluster, Behind(), expected=known.revision if known else ABSENT, event=event)
            _log.warning("this region is running on outdated disks and is catching up", region=peer.name)
        self._found_old = True
        # What was written since the start has not been delivered, even where the clock was set back with the disks.
        delivered = min(answer.heard.delivered, stamp_of(self._started_unix_ms))
        return replace(answer, heard=replace(answer.heard, delivered=delivered))

    async def advance(self, peer: Region) -> None:
        """Tells the peer the next watermark, unless the disks are old."""
        if await self.check(peer, deadline=self._clock.monotonic() + ASK_SECONDS) is not None:
            return
        told = await self.note_uptime(peer, step=1)
        owed = [one.oldest for one in await backlogs(self._meta, deadline=self._soon()) if one.region == peer.number]
        delivered = Stamp(min([stamp_of(told.uptimes[-1].until_unix_ms), *owed]) - 1)
        await self._ask(peer, replace(told, delivered=delivered), self._soon())

    async def note_stop(self) -> None:
        """Stores until when this node's replicas ran before its start. After a power loss, only their logs know."""
        if (stopped_unix_ms := self._meta.stopped_unix_ms()) != self._noted_stop_unix_ms:
            with suppress(DwError):  # a control group that takes no writes must not hold reads up
                for peer in self._peers():
                    await self.note_uptime(peer)
                self._noted_stop_unix_ms = stopped_unix_ms

    async def note_uptime(self, peer: Region, *, step: int = 0) -> Watermark:
        """Stores that the region has run since this node started, and raises the number by `step`."""
        uptime = Uptime(from_unix_ms=self._started_unix_ms, until_unix_ms=self._clock.unix_ms())
        stopped_unix_ms = self._meta.stopped_unix_ms()

        def change(stored: Watermark | None) -> Watermark:
            was = (stored or Watermark()).stopped_at(stopped_unix_ms)
            return replace(was.extended(uptime), number=was.number + step)

        return await self._told.update(self._pair(peer), change)

    async def note_purged(self, peer: Region, heard: Watermark) -> None:
        """Goes on counting above the lost history, which may have stored one number more than the peer has heard."""

        def change(stored: Watermark | None) -> Watermark:
            was = stored or Watermark()
            return replace(was, number=max(was.number, heard.number + 1))

        await self._told.update(self._pair(peer), change)
        await self._behind.put(peer.cluster, Behind(purged=True))

    async def end(self, peer: Region, text: str, severity: Severity) -> None:
        """Ends catching up with the peer. The event comes first, so that a crash cannot lose its warning."""
        event = RecordEvent(kind="region.caught_up", text=text, severity=severity)
        await self._meta.control(event, deadline=self._soon())
        await self._behind.remove(peer.cluster)

    async def _check_all(self) -> None:
        async def check(peer: Region) -> None:
            with suppress(DwError):
                await self.check(peer, deadline=self._clock.monotonic() + ASK_SECONDS)

        peers = self._peers()
        await for_each_concurrent(peers, check, at_once=len(peers))

    def _is_alone(self) -> bool:
        answered = self._checked or self._found_old
        return not answered and any(one.state is not RegionState.FENCED for one in self._peers())

    def _peers(self) -> tuple[Region, ...]:
        federation = self._federation()
        return () if federation.own.witness or federation.own.state is RegionState.REMOVED else federation.peers()

    async def _ask(self, peer: Region, watermark: Watermark, deadline: float) -> WatermarkAnswer:
        try:
            return await self._links.ask(peer, TellWatermark(watermark=watermark), deadline=deadline)
        except DwError as error:
            if error.code != UNKNOWN_METHOD:
                raise
            return WatermarkAnswer(heard=Watermark())

    async def _answer(self, asker: Region, ask: TellWatermark) -> WatermarkAnswer:
        if asker.witness:
            raise PermissionDenied("federation.witness", "a witness has no watermarks")

        def higher(was: Watermark | None) -> Watermark:
            return max(was or Watermark(), ask.watermark, key=lambda one: one.number)

        if ask.watermark.number:
            heard = await self._heard.update(self._pair(asker), higher)
        else:
            heard = kept.value if (kept := await self._heard.find(self._pair(asker))) else Watermark()
        return WatermarkAnswer(heard=heard, behind=any(one.number == asker.number for one in self.behind()))

    async def _last_told(self, peer: Region) -> Watermark:
        return kept.value if (kept := await self._told.find(self._pair(peer))) else Watermark()

    def _refuse(self, blocks: Callable[[Behind], bool]) -> None:
        if peers := [peer for peer, one in self.behind().items() if blocks(one)]:
            raise old_disks(self._federation().own, peers[0])

    def _pair(self, peer: Region) -> str:
        """Names both clusters, because records outlive a secession and come back with a restore."""
        return f"{self._federation().own.cluster}/{peer.cluster}"

    def _federation(self) -> Federation:
        if (federation := self._meta.view.federation()) is None:
            raise Unavailable("federation.none", "this cluster is not part of a federation")
        return federation

    def _soon(self) -> float:
        return self._clock.monotonic() + LOCAL_SECONDS
