"""Lets objects keep sharing blocks after a split has put their keys in different shards.

A block belongs to the shard that owns the key recorded in its fragment headers. If several small objects share the
block (a bundle), their pieces of it (its members) belong to that shard too. Only the owning shard repairs and garbage
collects the block.

Any other shard counts its references to the block in a row called a *foreign name*. The owner holds a single reference,
called a *claim*, on behalf of all other shards. A block that only a backup's changelog references needs no claim,
because the owner has that changelog too.

Invariant: only a split makes a shard start referencing another shard's block. So once no other open shard references a
block, none ever will, and the owner may drop its claim (`dwd.cluster.sharding.claims`).
"""

from typing import NamedTuple

from dwd.base.errors import InvariantViolation
from dwd.base.ids import BlockId
from dwd.meta.core.shard.resharding import bounds, schema
from dwd.meta.core.tx import Reader, Tx


class ForeignRow(NamedTuple):
    name: BlockId
    bucket: str
    key: bytes
    length: int
    refs: int


def find(reader: Reader, name: BlockId) -> ForeignRow | None:
    """Returns this shard's reference to another shard's block, or None if this shard does not use the block."""
    statement = "SELECT * FROM foreign_names WHERE name = ? AND refs > 0"
    row = reader.row(statement, (name,)) if schema.is_supported(reader) else None
    return None if row is None else ForeignRow(*row)


def may_have_references(reader: Reader) -> bool:
    """Returns False if no object of this shard uses another shard's block."""
    if not schema.is_supported(reader):
        return False
    return bounds.read_trim_bounds(reader) is not None or reader.row("SELECT 1 FROM foreign_names LIMIT 1") is not None


def store_reference(tx: Tx, row: ForeignRow) -> None:
    tx.run("INSERT OR REPLACE INTO foreign_names VALUES (?, ?, ?, ?, ?)", row)


def change_refs(tx: Tx, name: BlockId, change: int) -> None:
    """Adjusts the reference count of a block that has no row here, and so must belong to another shard."""
    row = find(tx, name)
    if row is None:
        raise InvariantViolation("an object references a missing block", block=name.hex())
    store_reference(tx, row._replace(refs=row.refs + change))


def is_held_for_other_shards(reader: Reader, name: BlockId) -> bool:
    return schema.is_supported(reader) and reader.row("SELECT 1 FROM claims WHERE name = ?", (name,)) is not None
