"""Stores the positions of background scans, from shard version 8 on.

    table cursors: primary key (bucket, name), other column (value)

When the shard's leader changes, the new leader resumes the scans from these positions. This module does not interpret
the values. A bucket's cursors are deleted with the bucket.
"""

from dwd.base import gates
from dwd.base.errors import Busy, InvalidArgument
from dwd.base.ids import LogIndex, Stamp
from dwd.base.numbers import parse_number
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import CursorAnswer, GetCursor, SetCursor
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.tx import At, Reader, Tx, has_table, has_version

VERSION = gates.SCAN_CURSORS
"""The first shard version that has cursors, and the features that need them."""
NAME_CHARACTERS_MAX = 64
VALUE_BYTES_MAX = 8 * 1024
CURSORS_MAX = 200_000
"""The most cursors that a shard stores. It is enough for two cursors per bucket at the maximum number of buckets."""
NO_BUCKET = ""
"""The placeholder bucket name for cursors that track the whole shard's change feed.

Such a cursor's value comes from `encode_feed_position`.
"""


def upgrade(tx: Tx) -> None:
    """Creates the table `cursors`. Does nothing in a database that is not a shard's."""
    if has_table(tx, "objects"):
        tx.run(
            "CREATE TABLE cursors (bucket TEXT NOT NULL, name TEXT NOT NULL, value BLOB NOT NULL,"
            " PRIMARY KEY (bucket, name)) STRICT, WITHOUT ROWID"
        )


def is_supported(reader: Reader) -> bool:
    return has_version(reader, VERSION)


def set_cursor(shard: Shard, command: SetCursor, at: At) -> Receipt:
    if not 0 < len(command.name) <= NAME_CHARACTERS_MAX or len(command.value) > VALUE_BYTES_MAX:
        raise InvalidArgument("meta.cursor", "a cursor's name or value is too long")
    if shard.read_bucket_state(command.bucket)[1]:
        raise Busy("meta.bucket_sealed", f"bucket {command.bucket} is being deleted")
    key = (command.bucket, command.name)
    old = shard.tx.row("SELECT 1 FROM cursors WHERE bucket = ? AND name = ?", key)
    if old is None and command.value:
        count = shard.tx.row("SELECT count(*) FROM cursors") or (0,)
        if count[0] >= CURSORS_MAX:
            raise Busy("meta.cursors", f"a shard keeps {CURSORS_MAX} cursors")
    if command.value:
        shard.tx.run("INSERT OR REPLACE INTO cursors VALUES (?, ?, ?)", (*key, command.value))
    else:
        shard.tx.run("DELETE FROM cursors WHERE bucket = ? AND name = ?", key)
    return Receipt(index=at.index, stamp=at.stamp, existed=old is not None)


def read_cursor(reader: Reader, query: GetCursor) -> CursorAnswer:
    if not is_supported(reader):
        return CursorAnswer(value=b"")
    row = reader.row("SELECT value FROM cursors WHERE bucket = ? AND name = ?", (query.bucket, query.name))
    return CursorAnswer(value=b"" if row is None else row[0])


def delete_cursors(shard: Shard, bucket: str) -> None:
    """Deletes the cursors of a bucket that is being deleted. If the bucket survives, its scans start over."""
    if is_supported(shard.tx):
        shard.tx.run("DELETE FROM cursors WHERE bucket = ?", (bucket,))


def encode_feed_position(index: int, stamp: int) -> bytes:
    """Encodes a change feed position: the log index reached, and the timestamp up to which all writes were seen."""
    return f"{index} {stamp}".encode()


def decode_feed_position(value: bytes) -> tuple[LogIndex, Stamp] | None:
    """Decodes a change feed position, or returns None if it is malformed."""
    match [parse_number(word) for word in value.decode(errors="replace").split()]:
        case [int(index), int(stamp)]:
            return LogIndex(index), Stamp(stamp)
        case _:
            return None
