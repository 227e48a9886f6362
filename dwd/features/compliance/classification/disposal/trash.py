"""Erases a disposal's data from the trash, including that of earlier buckets with the same name."""

from collections.abc import AsyncIterator
from dataclasses import replace

from dwd.features.compliance.classification.disposal.inventory import Inventory, Stock
from dwd.meta.core.shard.trash.commands import DropTrash, ListTrash, TrashEntry
from dwd.meta.jobs.kinds import RunningJob
from dwd.meta.trash.client import Trash
from dwd.objects.bulk_delete.listing import Listing
from dwd.runtime.concurrency import for_each_concurrent

PAGE = 250
DROPS_AT_ONCE = 32


class TrashEraser:
    def __init__(self, job: RunningJob, listing: Listing, stock: Stock) -> None:
        self._job, self._listing, self._stock = job, listing, stock
        self._trash = Trash(listing.meta, listing.clock)

    async def has_selected(self, inventory: Inventory) -> bool:
        return any([bool(entries) async for _, entries in self._select(inventory, older=False)])

    async def erase(self, inventory: Inventory) -> None:
        """Drops the selected entries, after adding those from before the job to the inventory.

        States that go only because a later state of their key does are dropped first, so a resumed job finds the rest.
        """
        for older in (True, False):
            async for created, entries in self._select(inventory, older=older):
                if earlier := [entry for entry in entries if entry.removed <= inventory.until]:
                    inventory = await self._stock.add_trashed(inventory, created, earlier)
                    await self._stock.keep(inventory)
                commands = (
                    DropTrash(bucket=entry.object.bucket, created=created, prefix=entry.object.key, entry=entry.id)
                    for entry in entries
                )
                await for_each_concurrent(commands, self._drop, at_once=DROPS_AT_ONCE)

    async def _drop(self, command: DropTrash) -> None:
        await self._job.shard(self._listing.meta.view.group_of(command.bucket, command.prefix), command)

    async def _select(self, inventory: Inventory, *, older: bool) -> AsyncIterator[tuple[int, list[TrashEntry]]]:
        place = self._listing.spec
        for total in await self._trash.totals(place.bucket):
            query = ListTrash(bucket=place.bucket, created=total.created, prefix=place.prefix, limit=PAGE)
            going_key, more = "", True
            while more:
                page, own, along = await self._trash.page(query), list[TrashEntry](), list[TrashEntry]()
                for entry in page.entries:
                    if self._stock.covers(inventory, entry.object):
                        going_key = entry.object.key
                        own.append(entry)
                    elif entry.object.key == going_key and self._stock.includes_older(entry.object):
                        along.append(entry)
                yield total.created, along if older else own
                await self._job.report()
                query, more = replace(query, after=page.next), page.next is not None
