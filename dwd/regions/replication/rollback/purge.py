"""After this region restarts on stale disks, removes the object versions that a peer region has since deleted.

Invariants:
* A version is removed only if it had reached the peer, and the peer stores the whole bucket. Otherwise its absence in
  the peer would not prove a deletion.
* The tombstone of a removed version is ordered directly after that version, so it deletes no other write in any region.
* In a strongly consistent bucket, the local copy is dropped (withdrawn) without a tombstone. A tombstone needs a new
  write ID, and in such a bucket only a Paxos vote may assign one.

Hazard: if the peer has lost an old version without noticing, that looks like a deletion, and this region's copy is
removed too.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.crdt.clock import covers, lowest_dot, next_dot, region_of
from dwd.base.crdt.register import NO_DOT, Ruling, overwrite
from dwd.base.errors import Conflict, PermissionDenied
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp, stamp_from_unix_ms, stamp_ms
from dwd.base.regions import Region, RegionState
from dwd.base.strong_buckets import Pact, PactState
from dwd.base.versions import NULL_VERSION, conflict_version_id, is_hidden_version
from dwd.meta.client import MetaClient
from dwd.meta.core.control.events.commands import RecordEvent, Severity
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.replication.commands import Copy, MergeRemote
from dwd.meta.core.shard.replication.queries import Delivery, Sighting
from dwd.meta.core.shard.replication.rows import HERE, SharedEntry, Slot
from dwd.meta.core.shard.strong.commands import GetPactMarks
from dwd.regions.membership.ports import Links
from dwd.regions.replication.comparison import BucketDiff, Comparison
from dwd.regions.replication.copies import BUCKET_GONE, NOT_WHOLE, AskAboutCopies, Held, build_drop_commands
from dwd.regions.replication.object_replicator import ASK_SECONDS, LOCAL_SECONDS
from dwd.regions.replication.receiver import MERGES_AT_ONCE, find_entries, is_locked_by_class
from dwd.regions.replication.rollback.watermarks import Watermark
from dwd.regions.replication.tree import Trees
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.observability.metrics import Audience, counter

_PURGED = counter(
    "dwd.geo.purged",
    "Versions deleted from outdated disks because another region had deleted them",
    "{version}",
    needed_by=Audience.ON_CALL,
)


@frozen
class Purge:
    """Removes from one bucket the local versions that a peer has deleted.

    The peer's federation config and accounts must already be merged into this region's.
    """

    meta: MetaClient
    links: Links
    clock: Clock
    own: Region
    peer: Region
    heard: Watermark
    row: BucketRow
    identity: int

    async def run(self) -> None:
        """Deletes the local versions that the peer has deleted. Raises DwError if the purge must be retried."""
        view, name = self.meta.view, self.row.name
        settings = view.replication(name)
        if (
            (pact := view.get_strong_config(name))
            and pact.state is not PactState.OPENING
            and settings.is_stored_in(self.peer)
        ):
            await self._with_voting_peer(pact).withdraw_unvoted(pact)
        if not (settings.is_stored_in(self.own) and settings.is_full_replica(self.peer)):
            return
        try:
            await self._fetch_peer_states(())
            await self._compare_and_purge()
        except Conflict as error:
            if error.code == BUCKET_GONE:  # only this peer's word counts: another may have deleted it while empty
                async for page in Trees(self.meta, self.clock).iter_entry_pages(self.peer, name, self.identity):
                    await self._delete([entry for entry in page if self._was_delivered(entry)])
            elif error.code != NOT_WHOLE:
                raise

    async def withdraw_unvoted(self, pact: Pact) -> None:
        """Withdraws the writes to a strongly consistent bucket that bypassed its cross-region vote.

        Such writes are made on stale disks that date from before the bucket became strongly consistent. The withdrawn
        objects become conflict records.
        """
        name, trees = self.row.name, Trees(self.meta, self.clock)
        if await self._has_initial_data(pact):
            return
        await trees.nodes(name, self.identity)  # raises until every version has its entry
        async for page in trees.iter_entry_pages(self.peer, name, self.identity):
            if copies := await self._find_writes_that_bypassed_vote(page):
                if any(copy.lost_to for copy in copies):
                    text = (
                        f"Writes and deletions made on outdated disks in the strong bucket {name} were "
                        f"withdrawn; run `dwctl geo conflict list {name}` to list the objects"
                    )
                    kind = "region.writes_withdrawn"
                    key = f"{kind}/{pact.era}/{self.heard.number}"
                    event = RecordEvent(kind=kind, text=text, severity=Severity.WARNING, key=key)
                    await self.meta.control(event, deadline=self._new_deadline())
                await self._withdraw(copies)

    async def _has_initial_data(self, pact: Pact) -> bool:
        query = GetPactMarks(bucket=pact.bucket, era=pact.era)
        return (await self.meta.read_key(pact.bucket, "", query, deadline=self._new_deadline())).founded > 0

    def _with_voting_peer(self, pact: Pact) -> Purge:
        """Returns a copy of this purge whose peer is one of the strong bucket's voting regions.

        A peer that joined the bucket later may lack objects. Voters that are fenced (closed by a forced failover) are
        not chosen. If all are fenced, the current peer is used anyway, and each object that it lacks becomes a conflict
        record.
        """
        federation = self.meta.view.federation()
        voters = [peer for peer in (federation.peers() if federation else ()) if peer.number in pact.holders]
        if self.peer.number in pact.holders or not voters:
            return self
        unfenced = (peer for peer in voters if peer.state is not RegionState.FENCED)
        return replace(
            self, peer=max(unfenced, key=lambda peer: peer.takes_writes, default=self.peer), heard=Watermark()
        )

    async def _find_writes_that_bypassed_vote(self, page: Sequence[Sighting]) -> list[Copy]:
        """Returns this region's unreplicated writes in the page that the peer has not seen.

        Such writes must have bypassed the Paxos vote. They cannot date from before the bucket became strongly
        consistent, because the peer received all writes from that time. The peer either still knows such an earlier
        write, or has deleted it and collected its tombstone.
        """
        lowest = lowest_dot(self.own.number)
        own = (
            entry
            for entry in page
            if region_of(entry.dot) == self.own.number and not is_hidden_version(entry.slot.name)
        )
        unsent = [entry for entry in own if entry.delivery is not Delivery.ACKNOWLEDGED and entry.dot != lowest]
        local = await find_entries(
            self.meta, self.row.name, (entry.slot for entry in unsent), deadline=self._new_deadline()
        )
        if not (unsent := [entry for entry in unsent if entry.slot in local and local[entry.slot].source == HERE]):
            return []
        try:
            unsent = [
                entry
                for entry, remote in await self._fetch_peer_states(unsent)
                if not covers((remote.dot, *remote.vector), entry.dot)
            ]
        except Conflict as error:
            if error.code != NOT_WHOLE:  # it may be waiting for this region, and sends again what it has
                raise
        return [
            Copy(
                slot=entry.slot,
                changed=entry.changed,
                withdrawn=True,
                lost_to=NO_DOT if self.heard.proves_delivery(entry.changed) else lowest,
            )
            for entry in unsent
        ]

    async def _withdraw(self, copies: Iterable[Copy]) -> None:
        copies = [copy for copy in copies if not await self._is_locked_by_class(copy.slot)]
        for group, command in build_drop_commands(self.meta.view, self.row.name, copies).items():
            await self.meta.shard(group, command, deadline=self._new_deadline())

    async def _compare_and_purge(self) -> None:
        comparison = Comparison(
            trees=Trees(self.meta, self.clock),
            links=self.links,
            clock=self.clock,
            identity=self.identity,
            mend=False,
            found=BucketDiff(bucket=self.row.name, region=self.peer),
            on_unmatched=self._purge_unmatched,
        )
        await comparison.run(0, pause_at=float("inf"))

    async def _purge_unmatched(self, unmatched: Sequence[Sighting]) -> None:
        """Deletes those of the local versions in `unmatched` that the peer has deleted.

        If the peer has a later write instead, the version normally stays, and replication merges the two. But the peer
        may have deleted the version before that write, and garbage-collected the tombstone. If that is possible, the
        version is deleted too.
        """
        if delivered := [entry for entry in unmatched if self._was_delivered(entry)]:
            pairs = list(await self._fetch_peer_states(delivered))
            await self._delete([entry for entry, held in pairs if self._was_deleted(entry, held)])
            overruled = {
                entry: held.dot for entry, held in pairs if held.has_overruled(entry) and not self._predates_peer(entry)
            }
            if overruled and not self.meta.view.get_strong_config(self.row.name):
                await self._keep_conflicts_resolved(overruled)

    async def _keep_conflicts_resolved(self, overruled: Mapping[Sighting, Stamp]) -> None:
        """Writes tombstones for conflict records that the peer has closed, so that catching up does not recreate them.

        A conflict record keeps a version that another write displaced. `overruled` holds the local versions that the
        peer has since replaced with a conflict resolution, each with that resolution's write ID. The peer cannot have
        closed the version's record before the resolution. So that ID shows whether the peer may already have
        garbage-collected the record's tombstone.
        """
        local = await find_entries(
            self.meta, self.row.name, (entry.slot for entry in overruled), deadline=self._new_deadline()
        )
        unchanged = [entry for entry in overruled if entry.slot in local and local[entry.slot].changed == entry.changed]
        records = [replace(entry, slot=replace(entry.slot, name=conflict_version_id(entry.dot))) for entry in unchanged]
        closed = [
            replace(local[entry.slot], slot=record.slot)
            for entry, (record, held) in zip(unchanged, await self._fetch_peer_states(records), strict=True)
            if self._was_deleted(record if held.dot else replace(record, dot=overruled[entry]), held)
        ]
        await for_each_concurrent(closed, self._write_tombstone, at_once=min(len(closed), MERGES_AT_ONCE))

    async def _fetch_peer_states(self, doubted: Sequence[Sighting]) -> Iterator[tuple[Sighting, Held]]:
        ask = AskAboutCopies(bucket=self.row.name, identity=self.identity, slots=tuple(entry.slot for entry in doubted))
        return (await self.links.ask(self.peer, ask, deadline=self.clock.monotonic() + ASK_SECONDS)).pair_with(doubted)

    def _was_deleted(self, local: Sighting, remote: Held) -> bool:
        if remote.has_replacement:
            return False  # the fetch brings this tombstone, after the replacement
        forgotten = remote.may_have_deleted(local) or remote.may_follow_deletion_of(local)
        return forgotten or remote.has_deleted(local) or (self._predates_peer(local) and not remote.dot)

    def _predates_peer(self, entry: Sighting) -> bool:
        """Returns whether the peer joined after the write, and so may lack the write's tombstone or conflict record."""
        return stamp_ms(entry.dot) < max(self._get_peer_added_unix_ms(), self.peer.joined_unix_ms)

    def _get_peer_added_unix_ms(self) -> int:
        return dict(self.meta.view.replication(self.row.name).added).get(self.peer.name, 0)

    def _was_delivered(self, entry: Sighting) -> bool:
        if entry.deleted or entry.left_out:
            return False
        sent_later = (
            self.heard.proves_delivery(entry.changed)
            and self._get_peer_added_unix_ms() < self.heard.uptimes[-1].until_unix_ms
        )
        return entry.delivery is Delivery.ACKNOWLEDGED or sent_later

    async def _delete(self, gone: Sequence[Sighting]) -> None:
        if self.meta.view.get_strong_config(self.row.name):
            await self._withdraw(Copy(slot=entry.slot, changed=entry.changed, withdrawn=True) for entry in gone)
            _PURGED.add(len(gone))
            return
        local = await find_entries(
            self.meta, self.row.name, (entry.slot for entry in gone), deadline=self._new_deadline()
        )
        unchanged = [
            local[entry.slot] for entry in gone if entry.slot in local and local[entry.slot].changed == entry.changed
        ]
        await for_each_concurrent(unchanged, self._write_tombstone, at_once=min(len(unchanged), MERGES_AT_ONCE))

    async def _write_tombstone(self, entry: SharedEntry) -> None:
        if await self._is_locked_by_class(entry.slot):
            return
        old, row = entry.register, self.row
        dot = next_dot(old.newest, stamp_from_unix_ms(self.clock.unix_ms()), self.own.number)
        tombstone = overwrite(old, dot, deleted=True)
        if (
            entry.slot.name == NULL_VERSION
        ):  # `seen` is empty, so conflict strategies do not treat it as a client delete
            tombstone = replace(tombstone, ruling=Ruling(winner=old.client_dot, seen=(), origin=dot))
        command = MergeRemote(
            bucket=row.name,
            key=entry.slot.key,
            bucket_epoch=row.epoch,
            created=row.created,
            versioning=row.versioning,
            slot=entry.slot.name,
            register=tombstone,
            source=self.peer.number,
            vouched=dot,
        )
        with suppress(PermissionDenied):  # a compliance lock protects it, so the peer has lost it and gets it again
            await self.meta.keyed(command, deadline=self._new_deadline())
            _PURGED.add()

    async def _is_locked_by_class(self, slot: Slot) -> bool:
        """The shard spares only a version that has a lock of its own."""
        return await is_locked_by_class(self.meta, self.row, slot, self.clock.unix_ms(), deadline=self._new_deadline())

    def _new_deadline(self) -> float:
        return self.clock.monotonic() + LOCAL_SECONDS
