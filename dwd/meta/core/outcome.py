"""Encodes a command's outcome, which is a Receipt or an error, for storage in Raft client sessions and for the wire.

The first byte says which of three forms follows:

    receipt  [0][index u64][stamp u64][existed u8][size i64][count i64][more u8]
    error    [1][the error, encoded by dwd.base.wire]
    batch    [2][the outcomes, encoded by dwd.base.byte_lists]; sent but never stored
"""

import struct

from dwd.base import wire
from dwd.base.errors import Corrupt, DwError, InvariantViolation, StorageFailed, VersionRefused
from dwd.base.ids import LogIndex, Stamp
from dwd.meta.core.receipt import BatchReceipt, Receipt

Outcome = Receipt | DwError
FATAL = (InvariantViolation, Corrupt, StorageFailed, VersionRefused)
"""Errors that indicate a fault of this replica rather than of the command."""

_RECEIPT = struct.Struct(">BQQ?qq?")
_RECEIPT_TAG = 0
_ERROR_TAG = 1
_BATCH_TAG = b"\2"


def encode_outcome(outcome: Outcome) -> bytes:
    if isinstance(outcome, DwError):
        return bytes((_ERROR_TAG,)) + wire.encode(outcome)
    if isinstance(outcome, BatchReceipt):
        return _BATCH_TAG + outcome.outcomes
    return _RECEIPT.pack(
        _RECEIPT_TAG, outcome.index, outcome.stamp, outcome.existed, outcome.size, outcome.count, outcome.more
    )


def decode_outcome(encoded: bytes) -> Outcome:
    """Decodes a receipt or an error. Raises Corrupt if the bytes are malformed."""
    if len(encoded) == _RECEIPT.size and encoded[0] == _RECEIPT_TAG:
        _, index, stamp, existed, size, count, more = _RECEIPT.unpack(encoded)
        return Receipt(index=LogIndex(index), stamp=Stamp(stamp), existed=existed, size=size, count=count, more=more)
    if encoded[:1] == bytes((_ERROR_TAG,)):
        return wire.decode(encoded[1:])
    if encoded[:1] == _BATCH_TAG:
        return BatchReceipt(outcomes=encoded[1:])
    raise Corrupt("meta.outcome_malformed", f"cannot decode a command result of {len(encoded)} bytes")
