"""Answers queries about one key of a replicated bucket."""

from __future__ import annotations

from dwd.base.crdt import merkle
from dwd.base.versions import DISPLACED, NULL_VERSION
from dwd.meta.core.shard.replication import entries, filters
from dwd.meta.core.shard.replication.queries import (
    KEY_PAGE_MAX,
    DeliveryAnswer,
    GetDelivery,
    GetKeyState,
    KeyStateAnswer,
)
from dwd.meta.core.shard.replication.rows import Slot
from dwd.meta.core.tx import Reader

_READY = "SELECT horizon FROM shares WHERE bucket = ? AND identity = ? AND own != 0 AND walk_key IS NULL"
_OF_KEY = f"FROM entries WHERE bucket = ? AND leaf = ? AND key = ? AND slot < {DISPLACED}"
_NEWEST = f"SELECT slot {_OF_KEY} AND deleted = 0 ORDER BY slot DESC LIMIT 1"
_PAGE = f"SELECT {entries.COLUMNS} {_OF_KEY} AND slot >= ? ORDER BY slot LIMIT ?"


def key_state(reader: Reader, query: GetKeyState) -> KeyStateAnswer:
    """Answers GetKeyState."""
    if not query.identity or (share := reader.row(_READY, (query.bucket, query.identity))) is None:
        return KeyStateAnswer(ready=False)
    key = query.key.encode()
    which = (query.bucket, merkle.leaf_of(key), key)
    floor = query.floor or (reader.row(_NEWEST, which) or (NULL_VERSION,))[0]
    page = [entries.entry_of(row) for row in reader.rows(_PAGE, (*which, floor, KEY_PAGE_MAX + 1))]
    below = (Slot(key=query.key, name=name) for name in sorted({NULL_VERSION, query.version}) if name < floor)
    named = [entry for slot in below if (entry := entries.find(reader, query.bucket, slot))]
    next_floor = page.pop().slot.name if len(page) > KEY_PAGE_MAX else 0
    return KeyStateAnswer(ready=True, floor=floor, entries=(*named, *page), next_floor=next_floor, horizon=share[0])


def delivery(reader: Reader, query: GetDelivery) -> DeliveryAnswer:
    """Answers GetDelivery."""
    bucket, slot = query.bucket, query.slot
    entry = entries.find(reader, bucket, slot)
    if entry is None:
        return DeliveryAnswer()
    of_slot = "SELECT region, parked FROM debts WHERE bucket = ? AND key = ? AND slot = ? ORDER BY region"
    debts = {row[0]: row[1] for row in reader.rows(of_slot, (bucket, slot.key.encode(), slot.name))}
    feeds = list(reader.rows("SELECT region, cursor, filters FROM feeds WHERE bucket = ? ORDER BY region", (bucket,)))
    return DeliveryAnswer(
        dot=entry.register.dated,
        reached=tuple(region for region, cursor, _ in feeds if cursor >= entry.changed and region not in debts),
        left_out=tuple(region for region, _, rules in feeds if filters.leave_out(reader, bucket, rules, entry)),
        filters=tuple(filters.fingerprint(rules) for _, _, rules in feeds),
        refused=tuple(region for region, parked in debts.items() if parked),
    )
