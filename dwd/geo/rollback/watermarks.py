"""Watermarks: numbers that a region stores first and tells a peer afterwards.

A peer that remembers a higher one than the region has stored proves that the region's disks are old.

Invariants:
* a region stores the next number only after the peer has shown none that is higher, so running on hides nothing;
* backlogs are read after the number is stored, so they cover all that lies on disks with a lower number.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import ClassVar

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError, PermissionDenied, Unavailable
from dwd.base.ids import RegionId, Stamp, stamp_of
from dwd.base.regions import Federation, Region
from dwd.federation.ports import UNKNOWN_METHOD, Ask, Audience, Links
from dwd.geo.courier import LOCAL_SECONDS
from dwd.geo.lag import backlogs
from dwd.meta.client import MetaClient
from dwd.meta.core.control.events.commands import RecordEvent, Severity
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.core.control.shared.commands import GetCharter
from dwd.meta.records import Records
from dwd.objects.old_disks import BEHIND, old_disks
from dwd.runtime.abreast import abreast

ASK_SECONDS = 3.0
RETRY_SECONDS = 0.2

_log = structlog.get_logger("dwd.geo")


@dataclass(frozen=True, slots=True, kw_only=True)
class Watermark:
    """How far a region had come."""

    number: int = 0
    first: int = 0
    """The lowest number that disks of the same history can have. It rises when the region catches up."""
    unix_ms: int = 0
    delivered: Stamp = Stamp(0)  # noqa: RUF009 - a number
    """The peer had acknowledged every change up to this position."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WatermarkAnswer:
    """The highest watermark that the asker has told. `behind`: who answers is catching up with the asker."""

    heard: Watermark
    behind: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class TellWatermark(Ask[WatermarkAnswer]):
    """Has a region remember the asker's watermark. With number 0 it only asks."""

    audience: ClassVar[Audience] = Audience.STALE
    watermark: Watermark


@dataclass(frozen=True, slots=True, kw_only=True)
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
        self._started = stamp_of(clock.unix_ms())
        self._checked: set[RegionId] = set()
        """The peers that this node has asked since it started. Disks change only while it is stopped."""
        links.serve(TellWatermark, self._answer)

    def behind(self) -> dict[Region, Behind]:
        """Returns the peers that this region has to catch up with, as this node's copy of control has them."""
        known = {one.name: one.value for one in self._behind.known(self._meta.view)}
        return {peer: known[peer.cluster] for peer in self._federation().peers() if peer.cluster in known}

    async def require_purged(self, peer: Region, *, deadline: float) -> None:
        """Raises Unavailable geo.old_disks while this region may hold what others have deleted."""
        if peer.number not in self._checked and not peer.witness:
            await self.check(peer, deadline=deadline)
        self._refuse(lambda one: not one.purged)

    async def require_current(self, peer: Region, *, deadline: float) -> None:
        """Raises Unavailable geo.old_disks also while this region may lack what it had acknowledged."""
        await self.require_purged(peer, deadline=deadline)
        self._refuse(lambda _: True)

    async def require_confirmed(self) -> None:
        """Raises Unavailable unless some peer has been asked, and this region is purged."""
        peers = self._federation().peers()
        if not self._checked:
            await self._check_all()
        if peers and not self._checked:
            raise Unavailable("federation.unreachable", "no other region has answered since this node started")
        self._refuse(lambda one: not one.purged)

    async def check_at_start(self, done: asyncio.Event) -> None:
        """Waits for control, and then asks each peer once."""
        while not done.is_set():
            try:
                await self._meta.read(GetCharter(), deadline=self._soon())
            except DwError:
                await asyncio.sleep(RETRY_SECONDS)
            else:
                await self._check_all()
                done.set()

    async def check(self, peer: Region, *, deadline: float) -> WatermarkAnswer | None:
        """Returns None unless the peer proves that the disks are old. Then every node is told by a record.

        In the answer, `delivered` is lowered to what holds of these very disks.
        """
        answer, told = await self._ask(peer, Watermark(), deadline), await self._last_told(peer)
        if answer.heard.number <= told.number:
            self._checked.add(peer.number)
            return None
        known = await self._behind.find(peer.cluster)
        if known is None or known.value.purged:
            text = f"Region {peer.name} remembers a later state of this region, whose disks are therefore old"
            event = RecordEvent(kind="region.old_disks", text=text, severity=Severity.WARNING)
            await self._behind.put(peer.cluster, Behind(), expected=known.revision if known else ABSENT, event=event)
            _log.warning("this region runs on old disks, and catches up", region=peer.name)
        self._checked.add(peer.number)
        # What was written since the start has not been delivered, even where the clock was set back with the disks.
        delivered = min(answer.heard.delivered, self._started) if told.number >= answer.heard.first else Stamp(0)
        return replace(answer, heard=replace(answer.heard, delivered=delivered))

    async def advance(self, peer: Region) -> None:
        """Tells the peer the next watermark, unless the disks are old."""
        if await self.check(peer, deadline=self._clock.monotonic() + ASK_SECONDS) is not None:
            return
        told = await self._told.update(
            self._pair(peer), lambda was: replace(was or Watermark(), number=1 + (was.number if was else 0))
        )
        now_unix_ms = self._clock.unix_ms()
        owed = [one.oldest for one in await backlogs(self._meta, deadline=self._soon()) if one.region == peer.number]
        delivered = Stamp(min([stamp_of(now_unix_ms), *owed]) - 1)
        await self._ask(peer, replace(told, unix_ms=now_unix_ms, delivered=delivered), self._soon())

    async def note_purged(self, peer: Region, heard: Watermark) -> None:
        """Begins a new history. The lost one may have stored one number more than the peer has heard."""
        first = heard.number + 2
        await self._told.update(
            self._pair(peer), lambda was: Watermark(number=max(first, was.number if was else 0), first=first)
        )
        await self._behind.put(peer.cluster, Behind(purged=True))

    async def end(self, peer: Region, text: str) -> None:
        """Ends catching up with the peer. `text` says why, in the history."""
        await self._behind.remove(peer.cluster)
        await self._meta.control(RecordEvent(kind="region.caught_up", text=text), deadline=self._soon())

    async def _check_all(self) -> None:
        async def check(peer: Region) -> None:
            with suppress(DwError):
                await self.check(peer, deadline=self._clock.monotonic() + ASK_SECONDS)

        federation = self._federation()
        peers = () if federation.own.witness else federation.peers()
        await abreast(peers, check, at_once=len(peers))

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
            raise Unavailable("federation.none", "this cluster is in no federation")
        return federation

    def _soon(self) -> float:
        return self._clock.monotonic() + LOCAL_SECONDS
