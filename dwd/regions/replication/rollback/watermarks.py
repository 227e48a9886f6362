"""Detects stale disks with watermarks: counters that a region first stores, and then sends to a peer.

If a peer remembers a higher watermark than the region has stored, the region's disks are stale. A watermark also lists
the periods in which the region ran (uptimes), and says up to which time the peer had acknowledged its writes.

Invariant: a region increments its counter only after checking that the peer has no higher one. So a region on stale
disks cannot count past the peer's value and hide the rollback.
Invariant: only one copy of a region runs at a time. A write made during a watermark's uptimes was therefore made on the
disks that produced that watermark, not on another copy. So if the watermark says that the peer had acknowledged all
writes up to the time of such a write, the peer had acknowledged that write too.
"""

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
from dwd.base.ids import RegionId, Stamp, stamp_from_unix_ms, stamp_ms
from dwd.base.regions import Federation, Region, RegionState
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.core.control.events.commands import RecordEvent, Severity
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.records import Records
from dwd.objects.old_disks import BEHIND, old_disks_error
from dwd.regions.membership.ports import Ask, Audience, Links
from dwd.regions.replication.lag import read_backlogs
from dwd.regions.replication.object_replicator import LOCAL_SECONDS, SENT_UNCOUNTED, awaited_count
from dwd.runtime.concurrency import for_each_concurrent

ASK_SECONDS = 3.0
RETRY_SECONDS = 0.2
CONFIRM_SECONDS = 1.0
UPTIMES_MAX = 32
UNNOTED_MS_MAX = 15_000
"""The longest stretch of running time, just before a stop, that a region may have left out of its stored uptimes.

A region stores its uptime within 10 s of any write.
"""

_log = structlog.get_logger("dwd.geo")


@frozen
class Uptime:
    """A period in which the region ran on these disks, or on the disks that they were copied from."""

    from_unix_ms: int
    until_unix_ms: int


@frozen
class Watermark:
    """A counter that a region sends to a peer, so that the peer can later prove a rollback of the region's disks.

    `uptimes` holds the most recent periods in which the region ran, oldest first. The peer had acknowledged all changes
    up to the timestamp `delivered`.
    """

    number: int = 0
    uptimes: tuple[Uptime, ...] = ()
    delivered: Stamp = Stamp(0)

    def proves_delivery(self, changed: Stamp) -> bool:
        """Returns whether this watermark proves that the peer had acknowledged the change with timestamp `changed`.

        A timestamp can be ahead of the local clock, because it must exceed those received from other regions. So each
        uptime is extended by SKEW_MS_MAX. This assumes that no other copy of this region starts within that time.
        """
        unix_ms = stamp_ms(changed)
        in_uptime = any(span.from_unix_ms <= unix_ms <= span.until_unix_ms + SKEW_MS_MAX for span in self.uptimes)
        return in_uptime and changed <= self.delivered

    def with_stop_time(self, unix_ms: int) -> Watermark:
        """Returns a copy whose uptimes also cover the last seconds before a node stopped.

        `unix_ms` is the time of that node's last log entry.
        """
        earlier = tuple(span for span in self.uptimes if span.from_unix_ms <= unix_ms)
        if not earlier or earlier[-1].until_unix_ms >= unix_ms:
            return self
        last = Uptime(from_unix_ms=max(earlier[-1].until_unix_ms, unix_ms - UNNOTED_MS_MAX), until_unix_ms=unix_ms)
        noted = replace(self, uptimes=earlier).with_uptime(last).uptimes
        return replace(self, uptimes=(*noted, *self.uptimes[len(earlier) :]))

    def with_uptime(self, latest: Uptime) -> Watermark:
        """Returns a copy with one more uptime, merged with those that it overlaps."""
        earlier = [span for span in self.uptimes if span.until_unix_ms < latest.from_unix_ms]
        began = min(span.from_unix_ms for span in (latest, *self.uptimes[len(earlier) :]))
        return replace(self, uptimes=(*earlier, replace(latest, from_unix_ms=began))[-UPTIMES_MAX:])


@frozen
class WatermarkAnswer:
    """A reply in which `heard` is the highest watermark that the caller has reported.

    `behind` is set if the responder is catching up with the caller.
    """

    heard: Watermark
    behind: bool = False


@frozen
class TellWatermark(Ask[WatermarkAnswer]):
    """Asks a region to store the caller's watermark. With number 0, it only reads the stored one."""

    audience: ClassVar[Audience] = Audience.STALE
    watermark: Watermark


@frozen
class Behind:
    """Records that this region must catch up with a peer.

    `purged` is set once this region has removed every version that the peer had deleted.
    """

    purged: bool = False


class Watermarks:
    """Stores, sends and checks watermarks on any node. Methods raise whatever `Links.ask` and `MetaClient` raise."""

    def __init__(self, *, meta: MetaClient, links: Links, clock: Clock) -> None:
        self._meta, self._links, self._clock = meta, links, clock
        self._sent_watermarks = Records("watermark-told", Watermark, meta=meta, clock=clock)
        self._peer_watermarks = Records("watermark-heard", Watermark, meta=meta, clock=clock)
        self._behind = Records(BEHIND, Behind, meta=meta, clock=clock)
        self._started_unix_ms = clock.unix_ms()
        self._checked: set[RegionId] = set()
        """The peers that have confirmed that they know no newer watermark of this region.

        One check per peer is enough, because disks can be swapped only while this node is stopped.
        """
        self._noted_stop_unix_ms: int | None = None
        self._found_stale = False
        self._started_alone = False
        links.serve(TellWatermark, self._handle_watermark)

    def find_peers_ahead(self) -> dict[Region, Behind]:
        """Returns the peers that this region has to catch up with, according to this node's cached cluster state."""
        by_cluster = {record.name: record.value for record in self._behind.read_local(self._meta.view)}
        return {
            peer: by_cluster[peer.cluster] for peer in self._require_federation().peers() if peer.cluster in by_cluster
        }

    def find_removed_peers_ahead(self) -> dict[Region, Behind]:
        """Returns the peers that were removed before this region had caught up with them."""
        members = {peer.cluster for peer in self.find_peers_ahead()}
        states = {row.name: row.value for row in self._behind.read_local(self._meta.view) if row.name not in members}
        return {
            peer: states[peer.cluster] for peer in self._require_federation().charter.regions if peer.cluster in states
        }

    async def require_purged(self, peer: Region, *, deadline: float) -> None:
        """Raises Unavailable geo.old_disks while this region may hold versions that its peers have deleted."""
        if peer.number not in self._checked and not peer.witness and self.find_peers_ahead().get(peer) != Behind():
            await self.check(peer, deadline=deadline)  # also after a failover of the peer has ended the purge early
        self._raise_if_behind(lambda state: not state.purged)

    async def require_current(self, peer: Region, *, deadline: float) -> None:
        """Raises Unavailable geo.old_disks while this region is recovering from stale disks.

        Recovery ends when the region has removed what its peers had deleted, and regained all that it had acknowledged.
        """
        await self.require_purged(peer, deadline=deadline)
        self._raise_if_behind(lambda _: True)

    async def require_confirmed(self) -> None:
        """Raises Unavailable until a peer has checked this region's disks.

        If they are stale, it keeps raising until this region has removed the versions that its peers had deleted.
        """
        if self._is_unconfirmed():
            await self._check_disks_with_all_peers()
        if self._is_unconfirmed():
            raise Unavailable("federation.unreachable", "no other region has responded since this node started")
        self._raise_if_behind(lambda state: not state.purged)

    async def require_caught_up(self) -> None:
        """Raises Unavailable until a peer has checked this region's disks, and any catch-up has ended.

        Before that, conflicts that a peer has resolved may still be open in this region.
        """
        await self.require_confirmed()
        self._raise_if_behind(lambda _: True)

    def why_unconfirmed(self) -> str:
        """Returns a warning that this region's disks may be stale, or an empty string.

        The warning applies if no peer has answered since startup. There is none if every peer is fenced (closed by a
        forced failover).
        """
        if not (self._started_alone and self._is_unconfirmed()):
            return ""
        return (
            f"the disks of region {self._require_federation().own.name} are unconfirmed and may be outdated: no other "
            "region that stores objects has responded since this node started"
        )

    async def check_at_start(self, done: asyncio.Event) -> None:
        """Checks at startup whether this region's disks are stale.

        Waits until the control Raft group answers, asks each peer once, and sets `done`. Then keeps asking until some
        peer answers.
        """
        while not done.is_set():
            try:
                await self._meta.refresh_view(deadline=self._new_deadline())
            except DwError:
                await asyncio.sleep(RETRY_SECONDS)
            else:
                await self.record_stop_time()
                await self._check_disks_with_all_peers()
                done.set()
        self._started_alone = True
        while self._is_unconfirmed():
            await asyncio.sleep(CONFIRM_SECONDS)
            await self._check_disks_with_all_peers()
        self._started_alone = False

    async def check(self, peer: Region, *, deadline: float) -> WatermarkAnswer | None:
        """Asks a peer whether this region's disks are stale. Returns the peer's answer if they are, and otherwise None.

        A detected rollback is recorded in the control group, so that every node learns of it.
        """
        answer, sent = await self._send_watermark(peer, Watermark(), deadline), await self._read_last_sent(peer)
        if answer.heard.number <= sent.number:
            self._checked.add(peer.number)
            return None
        record = await self._behind.find(peer.cluster)
        if record is None or record.value.purged:
            text = (
                f"The disks of this region are outdated: region {peer.name} has seen a newer state. Newer "
                "multipart uploads and idempotency keys are lost, so a retried request can take effect twice"
            )
            event = RecordEvent(kind="region.old_disks", text=text, severity=Severity.WARNING)
            await self._behind.put(peer.cluster, Behind(), expected=record.revision if record else ABSENT, event=event)
            _log.warning(
                "this region is running on outdated disks and is catching up",
                region=peer.name,
                hint="see `dwctl geo status`",
            )
        self._found_stale = True
        # What was written since the start has not been delivered, even where the clock was set back with the disks.
        delivered = min(answer.heard.delivered, stamp_from_unix_ms(self._started_unix_ms))
        return replace(answer, heard=replace(answer.heard, delivered=delivered))

    async def send_next(self, peer: Region) -> None:
        """Sends the next watermark to the peer, unless the disks are stale."""
        if await self.check(peer, deadline=self._clock.monotonic() + ASK_SECONDS) is not None:
            return
        watermark = await self.record_uptime(peer, step=1)
        oldest = [
            lag.oldest
            for lag in await read_backlogs(self._meta, deadline=self._new_deadline())
            if lag.region == peer.number
        ]
        delivered = Stamp(min([stamp_from_unix_ms(watermark.uptimes[-1].until_unix_ms), *oldest]) - 1)
        await self._send_watermark(peer, replace(watermark, delivered=delivered), self._new_deadline())

    async def record_stop_time(self) -> None:
        """Records when this node's Raft replicas last stopped. After a power loss, only their logs show that time."""
        if (stopped_unix_ms := self._meta.stopped_unix_ms()) != self._noted_stop_unix_ms:
            with suppress(DwError):  # a control group that takes no writes must not hold reads up
                for peer in self._peers():
                    await self.record_uptime(peer)
                self._noted_stop_unix_ms = stopped_unix_ms

    async def record_uptime(self, peer: Region, *, step: int = 0) -> Watermark:
        """Records that the region has run since this node started, and adds `step` to the watermark's counter."""
        uptime = Uptime(from_unix_ms=self._started_unix_ms, until_unix_ms=self._clock.unix_ms())
        stopped_unix_ms = self._meta.stopped_unix_ms()

        def change(stored: Watermark | None) -> Watermark:
            previous = (stored or Watermark()).with_stop_time(stopped_unix_ms)
            return replace(previous.with_uptime(uptime), number=previous.number + step)

        return await self._sent_watermarks.update(self._record_key(peer), change)

    async def record_purge_done(self, peer: Region, heard: Watermark) -> None:
        """Records that this region has removed every version that the peer had deleted.

        It also raises the watermark's counter to one above `heard`, the last value that the peer received. The newer
        disks, now lost, may have stored that higher value without sending it.
        """

        def change(stored: Watermark | None) -> Watermark:
            previous = stored or Watermark()
            return replace(previous, number=max(previous.number, heard.number + 1))

        await self._sent_watermarks.update(self._record_key(peer), change)
        await self._behind.put(peer.cluster, Behind(purged=True))

    async def finish_catch_up(self, peer: Region, text: str, severity: Severity) -> None:
        """Records that this region has stopped catching up with the peer.

        The event with `text` is written first, so that a crash cannot lose its warning.
        """
        event = RecordEvent(kind="region.caught_up", text=text, severity=severity)
        await self._meta.control(event, deadline=self._new_deadline())
        if (fence := awaited_count(self._meta.view)) is not None:  # a later count would not know of the rollback
            await self._meta.control(SetSetting(name=SENT_UNCOUNTED, value=fence.name), deadline=self._new_deadline())
        await self._behind.remove(peer.cluster)

    async def _check_disks_with_all_peers(self) -> None:
        async def check(peer: Region) -> None:
            with suppress(DwError):
                await self.check(peer, deadline=self._clock.monotonic() + ASK_SECONDS)

        peers = self._peers()
        await for_each_concurrent(peers, check, at_once=len(peers))

    def _is_unconfirmed(self) -> bool:
        answered = self._checked or self._found_stale
        return not answered and any(peer.state is not RegionState.FENCED for peer in self._peers())

    def _peers(self) -> tuple[Region, ...]:
        federation = self._require_federation()
        return () if federation.own.witness or federation.own.state is RegionState.REMOVED else federation.peers()

    async def _send_watermark(self, peer: Region, watermark: Watermark, deadline: float) -> WatermarkAnswer:
        """Sends a watermark to the peer, and returns the highest one that the peer has received from this region."""
        return await self._links.ask(peer, TellWatermark(watermark=watermark), deadline=deadline)

    async def _handle_watermark(self, asker: Region, ask: TellWatermark) -> WatermarkAnswer:
        if asker.witness:
            raise PermissionDenied("federation.witness", "a witness has no watermarks")

        def choose_higher(stored: Watermark | None) -> Watermark:
            return max(stored or Watermark(), ask.watermark, key=lambda mark: mark.number)

        if ask.watermark.number:
            heard = await self._peer_watermarks.update(self._record_key(asker), choose_higher)
        else:
            heard = (
                record.value if (record := await self._peer_watermarks.find(self._record_key(asker))) else Watermark()
            )
        return WatermarkAnswer(heard=heard, behind=any(peer.number == asker.number for peer in self.find_peers_ahead()))

    async def _read_last_sent(self, peer: Region) -> Watermark:
        """Returns the watermark that this region last stored for sending to the peer."""
        return record.value if (record := await self._sent_watermarks.find(self._record_key(peer))) else Watermark()

    def _raise_if_behind(self, blocks: Callable[[Behind], bool]) -> None:
        if peers := [peer for peer, state in self.find_peers_ahead().items() if blocks(state)]:
            raise old_disks_error(self._require_federation().own, peers[0])

    def _record_key(self, peer: Region) -> str:
        """Returns the key under which watermarks for `peer` are stored.

        The key names both clusters, because stored watermarks outlast leaving the federation or restoring a backup.
        """
        return f"{self._require_federation().own.cluster}/{peer.cluster}"

    def _require_federation(self) -> Federation:
        if (federation := self._meta.view.federation()) is None:
            raise Unavailable("federation.none", "this cluster is not part of a federation")
        return federation

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + LOCAL_SECONDS
