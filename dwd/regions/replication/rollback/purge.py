"""Deletes from old disks what a peer had got from them and has deleted since.

Invariants:
* a version goes only if it had reached the peer, and the peer holds the whole bucket. What was never sent stays;
* its tombstone ranks right after it, so it deletes no other write in any region;
* in a strong bucket versions are withdrawn instead, since only a vote may give a key a later dot.

Hazard: a peer that has lost an old version without noticing is taken to have deleted it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.crdt.clock import covers, lowest_dot, next_dot, region_of
from dwd.base.crdt.register import NO_DOT, Ruling, overwrite
from dwd.base.errors import Conflict, PermissionDenied
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, Stamp, stamp_ms, stamp_of
from dwd.base.regions import Region, RegionState
from dwd.base.strong_buckets import Pact, PactState
from dwd.base.versions import NULL_VERSION, displaced_name, is_displaced
from dwd.meta.client import MetaClient
from dwd.meta.core.control.events.commands import RecordEvent, Severity
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.replication.commands import DROP_COPIES_VERSION, Copy, MergeRemote
from dwd.meta.core.shard.replication.queries import Delivery, Sighting
from dwd.meta.core.shard.replication.rows import HERE, SharedEntry
from dwd.meta.core.shard.strong.commands import GetPactMarks
from dwd.regions.membership.ports import Links
from dwd.regions.replication.comparison import BucketDiff, Comparison
from dwd.regions.replication.copies import BUCKET_GONE, NOT_WHOLE, AskAboutCopies, Held, drops
from dwd.regions.replication.object_replicator import ASK_SECONDS, LOCAL_SECONDS
from dwd.regions.replication.receiver import MERGES_AT_ONCE, find_entries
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
    """Purges one bucket. The federation config and the accounts of the peer have been merged before."""

    meta: MetaClient
    links: Links
    clock: Clock
    own: Region
    peer: Region
    heard: Watermark
    row: BucketRow
    identity: int

    async def run(self) -> None:
        """Raises DwError where the bucket has to be tried again."""
        view, name = self.meta.view, self.row.name
        settings = view.replication(name)
        if (pact := view.pact(name)) and pact.state is not PactState.OPENING and settings.holds(self.peer):
            await self._with_voter(pact).withdraw_unvoted(pact)
        if not (settings.holds(self.own) and settings.holds_all(self.peer)):
            return
        try:
            await self._ask(())
            await self._compare()
        except Conflict as error:
            if error.code == BUCKET_GONE:  # only this peer's word counts: another may have deleted it while empty
                async for page in Trees(self.meta, self.clock).pages(self.peer, name, self.identity):
                    await self._delete([one for one in page if self._was_delivered(one)])
            elif error.code != NOT_WHOLE:
                raise

    async def withdraw_unvoted(self, pact: Pact) -> None:
        """Withdraws what disks older than the strong config wrote without a vote. Objects become conflict records."""
        name, trees = self.row.name, Trees(self.meta, self.clock)
        if await self._is_founded(pact):
            return
        await trees.nodes(name, self.identity)  # raises until every version has its entry
        async for page in trees.pages(self.peer, name, self.identity):
            if copies := await self._unvoted(page):
                if any(copy.lost_to for copy in copies):
                    text = (
                        f"Writes and deletions made on outdated disks in the strong bucket {name} were "
                        f"withdrawn; run `dwctl geo conflict list {name}` to list the objects"
                    )
                    kind = "region.writes_withdrawn"
                    key = f"{kind}/{pact.era}/{self.heard.number}"
                    event = RecordEvent(kind=kind, text=text, severity=Severity.WARNING, key=key)
                    await self.meta.control(event, deadline=self._soon())
                await self._withdraw(copies)

    async def _is_founded(self, pact: Pact) -> bool:
        query = GetPactMarks(bucket=pact.bucket, era=pact.era)
        return (await self.meta.read_key(pact.bucket, "", query, deadline=self._soon())).founded > 0

    def _with_voter(self, pact: Pact) -> Purge:
        """A peer that joined after the strong config may lack the earlier objects, so a voter is asked instead.

        If all voters are failed over the peer is asked after all, and what it lacks becomes a conflict record.
        """
        federation = self.meta.view.federation()
        voters = [one for one in (federation.peers() if federation else ()) if one.number in pact.holders]
        if self.peer.number in pact.holders or not voters:
            return self
        unfenced = (one for one in voters if one.state is not RegionState.FENCED)
        return replace(self, peer=max(unfenced, key=lambda one: one.takes_writes, default=self.peer), heard=Watermark())

    async def _unvoted(self, page: Sequence[Sighting]) -> list[Copy]:
        """All writes before the strong config reached the peer, which has seen them or forgotten their deletion."""
        lowest = lowest_dot(self.own.number)
        own = (one for one in page if region_of(one.dot) == self.own.number and not is_displaced(one.slot.name))
        unsent = [one for one in own if one.delivery is not Delivery.ACKNOWLEDGED and one.dot != lowest]
        found = await find_entries(self.meta, self.row.name, (one.slot for one in unsent), deadline=self._soon())
        if not (unsent := [one for one in unsent if one.slot in found and found[one.slot].source == HERE]):
            return []
        try:
            unsent = [one for one, held in await self._ask(unsent) if not covers((held.dot, *held.vector), one.dot)]
        except Conflict as error:
            if error.code != NOT_WHOLE:  # it may be waiting for this region, and sends again what it has
                raise
        return [
            Copy(
                slot=one.slot,
                changed=one.changed,
                withdrawn=True,
                lost_to=NO_DOT if self.heard.covers(one.changed) else lowest,
            )
            for one in unsent
        ]

    async def _withdraw(self, copies: Iterable[Copy]) -> None:
        for group, command in drops(self.meta.view, self.row.name, copies).items():
            await self.meta.shard(group, command, deadline=self._soon())

    async def _compare(self) -> None:
        comparison = Comparison(
            trees=Trees(self.meta, self.clock),
            links=self.links,
            clock=self.clock,
            identity=self.identity,
            mend=False,
            found=BucketDiff(bucket=self.row.name, region=self.peer),
            on_unmatched=self._judge,
        )
        await comparison.run(0, pause_at=float("inf"))

    async def _judge(self, unmatched: Sequence[Sighting]) -> None:
        """A later write of the peer is merged as usual, unless a deletion before it may have been forgotten."""
        if doubted := [one for one in unmatched if self._was_delivered(one)]:
            pairs = list(await self._ask(doubted))
            await self._delete([one for one, held in pairs if self._was_deleted(one, held)])
            overruled = {one: held.dot for one, held in pairs if held.has_overruled(one) and not self._came_later(one)}
            if overruled and not self.meta.view.pact(self.row.name):
                await self._keep_closed(overruled)

    async def _keep_closed(self, overruled: Mapping[Sighting, Stamp]) -> None:
        """Fetching a resolution makes a record of the winner here. A tombstone prevents that if the peer has closed it.

        Each winner comes with the dot of its resolution. No record of it was closed before that.
        """
        found = await find_entries(self.meta, self.row.name, (one.slot for one in overruled), deadline=self._soon())
        same = [one for one in overruled if one.slot in found and found[one.slot].changed == one.changed]
        records = [replace(one, slot=replace(one.slot, name=displaced_name(one.dot))) for one in same]
        closed = [
            replace(found[one.slot], slot=record.slot)
            for one, (record, held) in zip(same, await self._ask(records), strict=True)
            if self._was_deleted(record if held.dot else replace(record, dot=overruled[one]), held)
        ]
        await for_each_concurrent(closed, self._bury, at_once=min(len(closed), MERGES_AT_ONCE))

    async def _ask(self, doubted: Sequence[Sighting]) -> Iterator[tuple[Sighting, Held]]:
        ask = AskAboutCopies(bucket=self.row.name, identity=self.identity, slots=tuple(one.slot for one in doubted))
        return (await self.links.ask(self.peer, ask, deadline=self.clock.monotonic() + ASK_SECONDS)).paired(doubted)

    def _was_deleted(self, one: Sighting, held: Held) -> bool:
        if held.has_replacement:
            return False  # the fetch brings this tombstone, after the replacement
        forgotten = held.may_have_deleted(one) or held.may_follow_deletion_of(one)
        return forgotten or held.has_deleted(one) or (self._came_later(one) and not held.dot)

    def _came_later(self, one: Sighting) -> bool:
        """A peer that came after the version was written may never have had its tombstone, or its conflict record."""
        return stamp_ms(one.dot) < max(self._added_unix_ms(), self.peer.joined_unix_ms)

    def _added_unix_ms(self) -> int:
        return dict(self.meta.view.replication(self.row.name).added).get(self.peer.name, 0)

    def _was_delivered(self, one: Sighting) -> bool:
        if one.deleted or one.left_out:
            return False
        sent_later = self.heard.covers(one.changed) and self._added_unix_ms() < self.heard.uptimes[-1].until_unix_ms
        return one.delivery is Delivery.ACKNOWLEDGED or sent_later

    async def _delete(self, gone: Sequence[Sighting]) -> None:
        if pact := self.meta.view.pact(self.row.name):
            # Votes tell a founded holder of all deletions. Any other region fails here until it is finalized.
            if self.meta.version(CONTROL_GROUP) >= DROP_COPIES_VERSION or not await self._is_founded(pact):
                await self._withdraw(Copy(slot=one.slot, changed=one.changed, withdrawn=True) for one in gone)
                _PURGED.add(len(gone))
            return
        found = await find_entries(self.meta, self.row.name, (one.slot for one in gone), deadline=self._soon())
        same = [found[one.slot] for one in gone if one.slot in found and found[one.slot].changed == one.changed]
        await for_each_concurrent(same, self._bury, at_once=min(len(same), MERGES_AT_ONCE))

    async def _bury(self, entry: SharedEntry) -> None:
        old, row = entry.register, self.row
        dot = next_dot(old.newest, stamp_of(self.clock.unix_ms()), self.own.number)
        tombstone = overwrite(old, dot, deleted=True)
        if entry.slot.name == NULL_VERSION:  # it has seen nothing, so that strategies take it for no client's deletion
            tombstone = replace(tombstone, ruling=Ruling(winner=old.dated, seen=(), origin=dot))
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
        with suppress(PermissionDenied):  # compliance binds it, so the peer has lost it and gets it again
            await self.meta.keyed(command, deadline=self._soon())
            _PURGED.add()

    def _soon(self) -> float:
        return self.clock.monotonic() + LOCAL_SECONDS
