"""Stores the storage class of each block, from shard version 8 on.

    table block_classes: primary key (block), other columns (class, due)

Blocks of the standard class have no row. `due` is 1 while the block still has to be re-encoded for its class.

From version 11 on, new blocks of other classes also start with `due` set. Their class may use a remote tier, and
uploads never write there directly.
"""

from collections.abc import Iterable

from dwd.base import gates
from dwd.base.errors import Conflict, InvalidArgument
from dwd.base.ids import BlockId
from dwd.meta.core.tx import Reader, Tx, has_table, has_version

VERSION = gates.STORAGE_CLASSES
"""The first shard version that has storage classes."""
DEPOTS_VERSION = gates.REMOTE_TIERS
"""The first version that allows blocks in remote tiers, because every node can read them there."""
CLASS_CHARACTERS_MAX = 32


def upgrade(tx: Tx) -> None:
    """Creates the table `block_classes`. Does nothing in a database that is not a shard's."""
    if not has_table(tx, "blocks"):
        return
    tx.run(
        "CREATE TABLE block_classes (block BLOB PRIMARY KEY, class TEXT NOT NULL, due INTEGER NOT NULL)"
        " STRICT, WITHOUT ROWID"
    )
    tx.run("CREATE INDEX block_classes_due ON block_classes (block) WHERE due = 1")


def create_restores_table(tx: Tx) -> None:
    """Creates a shard's table of restored versions, which DEPOTS_VERSION introduces."""
    if has_table(tx, "blocks"):
        tx.run(
            "CREATE TABLE restores (bucket TEXT NOT NULL, key BLOB NOT NULL, version INTEGER NOT NULL,"
            " until INTEGER NOT NULL, PRIMARY KEY (bucket, key, version)) STRICT, WITHOUT ROWID"
        )
        tx.run("CREATE INDEX restores_until ON restores (until)")


def supports_remote_tiers(reader: Reader) -> bool:
    return has_version(reader, DEPOTS_VERSION)


def is_supported(reader: Reader) -> bool:
    return has_version(reader, VERSION)


def check(reader: Reader, storage_class: str) -> None:
    """Checks that this shard can store blocks of the class. Raises Conflict or InvalidArgument."""
    if len(storage_class) > CLASS_CHARACTERS_MAX:
        raise InvalidArgument("meta.storage_class", "a storage class has a short name")
    if storage_class and not is_supported(reader):
        raise Conflict("meta.version_needed", f"storage classes need version {VERSION} of their shard")


def set_class(tx: Tx, blocks: Iterable[BlockId], storage_class: str, *, due: bool = False) -> None:
    """Records the storage class of the blocks. Call `check` first."""
    if storage_class:
        rows = [(block, storage_class, int(due)) for block in blocks]
        tx.run_many("INSERT OR REPLACE INTO block_classes VALUES (?, ?, ?)", rows)


def transfer_class(tx: Tx, old: BlockId, new: BlockId) -> None:
    """Moves the storage class from block `old` to its re-encoded copy `new`.

    A pending transition stays pending, because the copy may have been encoded before the class changed.
    """
    tx.run("UPDATE block_classes SET block = ? WHERE block = ?", (new, old))


def class_of(reader: Reader, block: BlockId) -> str:
    """Returns the block's storage class, or an empty string for the standard class."""
    row = reader.row("SELECT class FROM block_classes WHERE block = ?", (block,))
    return "" if row is None else str(row[0])


def delete_class(tx: Tx, block: BlockId) -> None:
    tx.run("DELETE FROM block_classes WHERE block = ?", (block,))


def delete_classes(tx: Tx, blocks: Iterable[BlockId]) -> None:
    if tx.row("SELECT 1 FROM block_classes LIMIT 1") is not None:
        tx.run_many("DELETE FROM block_classes WHERE block = ?", [(block,) for block in blocks])


def finish_transition(tx: Tx, block: BlockId, storage_class: str) -> int:
    """Marks the block's transition to this class as done. Returns 1 if it was pending, else 0."""
    tx.run("UPDATE block_classes SET due = 0 WHERE block = ? AND class = ? AND due = 1", (block, storage_class))
    return tx.changed()
