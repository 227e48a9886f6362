"""Defines how rows and tables are hashed for the state hash, which replicas compare. This is format version 1.

    row     sha256 of  '(' [columns u32], then for each column
                       'N'                              NULL
                       'i' [value i32]                  integers of 32 bits
                       'l' [digits i32][digit u16]...   others: base 2^15, low digit first, the sign on `digits`
                       'u' [bytes u32][UTF-8]           text
                       's' [bytes u32][bytes]           blobs
            all little-endian: the second version of Python's marshal, which writes it several times faster than
            Python code could. A golden row verifies at import that marshal's format has not changed.
    table   the sum of its rows' hashes, as little-endian numbers, modulo 2^256

The sum is independent of row order, and one addition or subtraction adds or removes a row. It protects against
accidents: bit flips, and rows that are lost, duplicated or written by a diverged replica. Each changes the sum by an
effectively random number, so it goes unnoticed with a probability of 2^-256. It is weaker against a deliberate search
for collisions (Wagner's generalized birthday attack), but anyone who can write rows needs no collision.

Source: Bellare and Micciancio 1997, "A new paradigm for collision-free hashing: incrementality at reduced cost"
(AdHash).
"""

import hashlib
import marshal
from collections.abc import Iterable

from dwd.base.errors import InvariantViolation
from dwd.meta.core.tx import Row

DEFINITION = 1
SUM_BYTES = 32
MODULUS = 1 << 8 * SUM_BYTES

GOLDEN_ROW: Row = (None, 0, -1, 1 << 31, -(1 << 62), "", "kästchen", b"", b"\x00\xff")
GOLDEN_BYTES = bytes.fromhex(
    "2809000000 4e 6900000000 69ffffffff 6c03000000000000000200 6cfbffffff00000000000000000400"
    "7500000000 75090000006bc3a4737463 68656e 7300000000 730200000000ff"
)


def rows_hash(rows: Iterable[Row]) -> int:
    """Returns the sum of the rows' hashes, without the modulus. Rows are tuples of None, int, str and bytes."""
    total = 0
    for row in rows:
        total += int.from_bytes(hashlib.sha256(marshal.dumps(row, 2)).digest(), "little")
    return total


if marshal.dumps(GOLDEN_ROW, 2) != GOLDEN_BYTES:
    raise InvariantViolation("this Python version encodes rows in a way that is incompatible with the state hash")
