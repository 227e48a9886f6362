"""Sends this region's watermarks (progress counters) to its peers, and recovers from stale disks.

The disks are stale if a peer remembers a higher watermark than they hold. Catching up then has two steps. First, with
replication blocked, this region deletes what the peer has deleted (the purge). Then replication resumes until a
comparison with the peer finds nothing missing. Clients are refused during both steps.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError, InvariantViolation
from dwd.base.ids import CONTROL_GROUP, GroupId, RegionId
from dwd.base.regions import Region, RegionState
from dwd.base.units import join_first_few
from dwd.meta.client import MetaClient
from dwd.meta.core.control.events.commands import Severity
from dwd.meta.core.control.replication.commands import SumAccounts
from dwd.meta.core.control.state import Part
from dwd.meta.core.shard.replication.queries import ListChangedShares
from dwd.regions.accounts.receiver import AccountReceiver
from dwd.regions.membership.ports import Links
from dwd.regions.replication.anti_entropy import AntiEntropy, SyncCheck
from dwd.regions.replication.object_replicator import LOCAL_SECONDS
from dwd.regions.replication.rollback.purge import Purge
from dwd.regions.replication.rollback.watermarks import ASK_SECONDS, Behind, Watermark, Watermarks
from dwd.regions.replication.shard_config import try_get_replication
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.worker import Progress

LOOK_SECONDS = 2.0
HURRY_SECONDS = 0.5
TELL_SECONDS = 10.0
"""How often watermarks are sent while objects change. A change of users, keys or buckets sends one at once."""

_log = structlog.get_logger("dwd.geo")


@dataclass(slots=True, kw_only=True)
class _PeerState:
    """This leader's progress with one peer.

    `accounts` is the revision of the shared accounts, and `positions` holds each shard's change counter, as last read.
    """

    accounts: int = -1
    positions: tuple[int, ...] = ()
    looked_at: float = float("-inf")
    is_due: bool = True
    purged: set[tuple[str, int]] = field(default_factory=set)
    proof: SyncCheck | None = None


class RollbackWatch:
    """A `Worker` that detects stale disks and recovers from them. It runs on the leader of the control Raft group.

    It sends each peer a watermark, a counter that shows how far this region has progressed, unless the region is idle.
    If a peer remembers a higher counter than this region has stored, the worker catches up with that peer.

    The callback `learn_pacts` returns once every shard knows which buckets a peer considers strongly consistent.
    """

    name = "geo.rollback"

    def __init__(
        self,
        *,
        meta: MetaClient,
        links: Links,
        watermarks: Watermarks,
        accounts: AccountReceiver,
        anti_entropy: AntiEntropy,
        learn_pacts: Callable[[Region], Awaitable[None]],
        clock: Clock,
    ) -> None:
        self._meta, self._links, self._clock = meta, links, clock
        self._watermarks, self._accounts, self._anti_entropy = watermarks, accounts, anti_entropy
        self._learn_strong_buckets = learn_pacts
        self._peers: dict[RegionId, _PeerState] = {}
        self.idle_seconds = LOOK_SECONDS

    async def work(self) -> Progress:
        """Runs one step per peer. Raises errors that block catching up, and ignores failures to send a watermark."""
        await self._watermarks.record_stop_time()
        federation = self._meta.view.federation()
        storing = federation is not None and not federation.own.witness
        if federation is None or not storing or not self._meta.leads(CONTROL_GROUP):
            self._peers.clear()
            return Progress.IDLE
        for removed, unfinished in self._watermarks.find_removed_peers_ahead().items():
            await self._abandon_catch_up(removed, unfinished, "removed")
        behind, failures = self._watermarks.find_peers_ahead(), list[DwError]()

        async def process_peer(peer: Region) -> None:
            state = self._peers.setdefault(peer.number, _PeerState())
            try:
                if peer in behind:
                    await self._catch_up(federation.own, peer, behind[peer], state)
                else:
                    await self._send_watermark(peer, state)
            except InvariantViolation:
                raise
            except DwError as error:
                if peer in behind:
                    failures.append(error)

        peers = () if federation.own.state is RegionState.REMOVED else federation.peers()
        await for_each_concurrent(peers, process_peer, at_once=len(peers))
        self.idle_seconds = HURRY_SECONDS if self._watermarks.find_peers_ahead() else LOOK_SECONDS
        if failures:
            raise failures[0]
        return Progress.IDLE

    async def _send_watermark(self, peer: Region, state: _PeerState) -> None:
        """Sends the peer a new watermark (progress counter) if users, keys, buckets or objects have changed.

        If objects have changed but the peer does not answer, this region still stores the period for which it has been
        running.
        """
        accounts, written = self._meta.view.revision({Part.ACCOUNTS}), False
        if self._clock.monotonic() >= state.looked_at + TELL_SECONDS:
            positions = tuple([await self._read_change_counter(group) for group in self._meta.shards()])
            written, state.positions, state.looked_at = positions != state.positions, positions, self._clock.monotonic()
        state.accounts, state.is_due = accounts, state.is_due or written or accounts != state.accounts
        if state.is_due:
            try:
                await self._watermarks.send_next(peer)
            except DwError:
                if written:
                    await self._watermarks.record_uptime(peer)
                raise
            state.is_due = False

    async def _read_change_counter(self, group: GroupId) -> int:
        """Returns a number that changes whenever the shard's objects change."""
        if position := self._meta.position(group):
            return position
        deadline = self._clock.monotonic() + LOCAL_SECONDS
        return (await self._meta.read_group(group, ListChangedShares(), deadline=deadline)).index

    async def _catch_up(self, own: Region, peer: Region, behind: Behind, state: _PeerState) -> None:
        try:
            evidence = await self._watermarks.check(peer, deadline=self._clock.monotonic() + ASK_SECONDS)
        except DwError as error:
            if peer.state is not RegionState.FENCED or error.code != "federation.unreachable":
                raise
            await self._abandon_catch_up(peer, behind, "failed over")
            return
        if evidence is not None or not behind.purged:
            if evidence is not None and not evidence.behind:  # of two regions on old disks, neither knows better
                await self._purge(own, peer, evidence.heard, state)
            await self._watermarks.record_purge_done(peer, Watermark() if evidence is None else evidence.heard)
        elif await self._is_caught_up(own, peer, state):
            await self._finish_catch_up(peer, f"This region has caught up with region {peer.name}")

    async def _purge(self, own: Region, peer: Region, heard: Watermark, state: _PeerState) -> None:
        await self._learn_strong_buckets(peer)
        await self._accounts.pull_accounts(peer)
        view, clashing = self._meta.view, await self._accounts.find_name_clashes()
        async for row in view.iter_buckets():
            identity = view.shared_bucket_id(row.name)
            if (row.name, identity) in state.purged or try_get_replication(view, row.name) is None:
                continue
            purge = Purge(
                meta=self._meta,
                links=self._links,
                clock=self._clock,
                own=own,
                peer=peer,
                heard=heard,
                row=row,
                identity=identity,
            )
            try:
                await purge.run()
            except DwError as error:
                if error.code != "geo.bucket_unknown" or row.name not in clashing:
                    raise
            state.purged.add((row.name, identity))

    async def _is_caught_up(self, own: Region, peer: Region, state: _PeerState) -> bool:
        with suppress(DwError):  # what it has left is counted below
            await self._accounts.work()
        sums = await self._meta.read(SumAccounts(), deadline=self._clock.monotonic() + LOCAL_SECONDS)
        if {account.name for account in sums.unsettled} - await self._accounts.find_name_clashes():
            return False
        state.proof = state.proof or SyncCheck(since_unix_ms=self._clock.unix_ms())
        return await self._anti_entropy.advance_sync_check(own, peer, state.proof)

    async def _abandon_catch_up(self, peer: Region, behind: Behind, what_happened: str) -> None:
        others = [region.name for region in self._watermarks.find_peers_ahead() if region.number != peer.number]
        when = f" only after it has caught up with {join_first_few(others)}" if others else ""
        revived = "" if behind.purged else "Objects that were deleted or disposed of may be served again. "
        text = (
            f"Region {peer.name} was {what_happened}, so this region serves the data it has{when}. "
            f"{revived}It may lack newer writes, as well as the objects and conflict records that they "
            "replaced. Keep the copy of the outdated disks"
        )
        await self._finish_catch_up(peer, text, Severity.WARNING)

    async def _finish_catch_up(self, peer: Region, text: str, severity: Severity = Severity.INFO) -> None:
        await self._watermarks.finish_catch_up(peer, text, severity)
        self._peers[peer.number] = _PeerState()
        _log.warning("catch-up ended", region=peer.name, why=text, hint="run `dwctl geo verify`")
