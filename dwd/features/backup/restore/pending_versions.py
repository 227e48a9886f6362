"""Finds the saved versions of one key that are not restored yet.

Invariant: a caller that restores only some versions of a key restores their `leading` version first. So an older
version never becomes the current one, wherever the restore stops.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from dataclasses import replace

from dwd.base.ids import Stamp
from dwd.base.versions import CURRENT, LATEST
from dwd.features.backup.core.saved import SavedVersion
from dwd.features.backup.restore.core.items import Chooser, Item
from dwd.features.backup.restore.source import Source
from dwd.meta.core.shard.replication.rows import Content

VERSIONS_A_LOOK = 128


async def chosen(source: Source, bucket: str, key: str) -> AsyncIterator[list[Item]]:
    """Yields the items of a saved key, a few at a time: it may have millions of versions."""
    chooser, batch = Chooser(source.spec), list[Item]()
    async for saved in source.view.versions_of(bucket, key):
        batch += chooser.take(saved)
        if len(batch) >= VERSIONS_A_LOOK:
            yield batch
            batch = []
    if batch := [*batch, *chooser.finish()]:
        yield batch


async def awaited(source: Source, batches: AsyncIterator[list[Item]], version: int) -> Item | None:
    """Returns the item that a request for `version` would get after the restore, unless it is already restored."""
    any_name = version in {CURRENT, LATEST}
    newest: Item | None = None
    shown: Content | None = None
    async for batch in batches:
        if items := [item for item in batch if not item.left_out and (any_name or item.slot.name == version)]:
            *found, latest = await source.inspect(items[0].bucket, [*(item.itself for item in items), items[0].latest])
            due = (item for item, one in zip(items, found, strict=True) if one.content is None and not one.touched)
            newest = max(filter(None, (newest, *due)), key=lambda item: item.content.modified, default=None)
            shown = latest.content
    return None if newest and any_name and shown and shown.modified > newest.content.modified else newest


async def leading(source: Source, items: Sequence[Item]) -> AsyncIterator[Item]:
    """Yields the latest pending version of each key for which these items alone would expose an older one."""
    whole = {item.slot.key for item in items if item.resume}
    partial = sorted((item for item in items if item.slot.key not in whole), key=lambda item: item.content.modified)
    for item in {item.slot.key: item for item in partial}.values():
        (shown,) = await source.inspect(item.bucket, [item.latest])
        if shown.content is None or shown.content.modified < item.content.modified:
            name = item.saved.name
            if newest := await awaited(source, chosen(source, name.bucket, name.key), LATEST):
                yield await _marker_for(source, newest) if newest.saved.unsaved else newest


async def _marker_for(source: Source, unsaved: Item) -> Item:
    """Returns a delete marker just older than the version, so that another backup can still restore it as current."""
    name, stamp = unsaved.saved.name, unsaved.content.modified
    taken = [one async for one in source.view.versions_of(name.bucket, name.key) if one.content.modified == stamp - 1]
    content = Content(size=0, etag="", modified=Stamp(stamp + 1 if taken else stamp - 1), marker=True)
    slot = replace(unsaved.slot, name=content.modified)
    return Item(saved=SavedVersion(name=name, content=content), bucket=unsaved.bucket, slot=slot, content=content)
