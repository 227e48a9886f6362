"""Implements idempotency keys, which make a request take effect once even if it is retried as a new command.

A session (dwd.meta.core.sessions) detects a command that one node sends twice. But a client may retry at another node
and upload its data again, which makes a new command with other blocks. Both commands carry the same idempotency key
(`Once`). The first command's transaction stores its outcome for KEPT_MS, and later commands get that outcome.

Successes are stored, and so are errors meant for clients, whose codes begin with `objects.`. Other errors are internal
and are not stored. Such an error changed nothing and says nothing about the request.

Source: IETF draft "The Idempotency-Key HTTP Header Field".
Invariant: a Raft group whose version is below VERSION stores no outcomes. Its replicas therefore stay identical, even
if some run an older release without this feature.
"""

from dwd.base import gates
from dwd.base.errors import Busy, Conflict, DwError
from dwd.base.frozen import frozen
from dwd.base.ids import stamp_ms
from dwd.base.units import DAY_MS
from dwd.meta.core.outcome import Outcome, decode_outcome, encode_outcome
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.tx import At, Tx

VERSION = gates.IDEMPOTENCY_KEYS
"""The first group version that stores outcomes."""
KEPT_MS = DAY_MS
KEPT_MAX = 1_000_000
"""The most outcomes that one group stores."""
FORGOTTEN_AT_ONCE = 4
"""How many expired outcomes are deleted whenever an outcome is stored, so that the table shrinks."""
ANSWERED = "meta.answered_before"
_TABLE = """
CREATE TABLE answered (
    number INTEGER PRIMARY KEY,        -- in the order they came: the oldest go first
    key BLOB NOT NULL UNIQUE,
    request BLOB NOT NULL,
    answered_ms INTEGER NOT NULL,
    outcome BLOB NOT NULL              -- dwd.meta.core.outcome
) STRICT
"""


@frozen
class Once:
    """An idempotency key and a fingerprint of its request. Both are opaque 32-byte digests."""

    key: bytes
    request: bytes


def upgrade(tx: Tx) -> None:
    tx.run(_TABLE)


def find_outcome(tx: Tx, once: Once, at: At) -> Outcome | None:
    """Returns the stored outcome of an earlier request with this idempotency key.

    If the result is None, the caller must apply the command and then call `store_outcome`.

    An earlier success is returned as the error Conflict meta.answered_before; `extract_earlier_receipt` gets the
    original receipt from it. An error is used because the retry changed nothing, so the blocks that it uploaded are
    unused. Conflict objects.idempotency_key_reused means that the key belongs to another request.
    """
    row = tx.row("SELECT request, answered_ms, outcome FROM answered WHERE key = ?", (once.key,))
    if row is None or row[1] <= stamp_ms(at.stamp) - KEPT_MS:
        return _check_capacity(tx, at)
    if row[0] != once.request:
        return Conflict(
            "objects.idempotency_key_reused",
            "the idempotency key was given to another request before",
            hint="use a new key for each request, and the same one only to send that request again",
        )
    outcome = decode_outcome(row[2])
    if isinstance(outcome, Receipt):
        return make_duplicate_error(outcome)
    return outcome


def make_duplicate_error(receipt: Receipt) -> Conflict:
    """Returns the error that tells a retry that its request already succeeded with this receipt."""
    return Conflict(ANSWERED, "the request was carried out before", receipt=encode_outcome(receipt).hex())


def store_outcome(tx: Tx, once: Once, outcome: Outcome, at: At) -> None:
    """Stores the request's outcome, and deletes a few expired ones."""
    now = stamp_ms(at.stamp)
    tx.run(
        "DELETE FROM answered WHERE key = ? OR number IN"
        " (SELECT number FROM (SELECT number, answered_ms FROM answered ORDER BY number LIMIT ?)"
        " WHERE answered_ms <= ?)",
        (once.key, FORGOTTEN_AT_ONCE, now - KEPT_MS),
    )
    if isinstance(outcome, DwError) and not outcome.code.startswith("objects."):
        return
    tx.run(
        "INSERT INTO answered SELECT coalesce(max(number), 0) + 1, ?, ?, ?, ? FROM answered",
        (once.key, once.request, now, encode_outcome(outcome)),
    )


def extract_earlier_receipt(error: DwError) -> Receipt | None:
    """Extracts the original receipt from a meta.answered_before error. Returns None for any other error."""
    receipt_hex = error.fields.get("receipt")
    if error.code != ANSWERED or not isinstance(receipt_hex, str):
        return None
    outcome = decode_outcome(bytes.fromhex(receipt_hex))
    return outcome if isinstance(outcome, Receipt) else None


def _check_capacity(tx: Tx, at: At) -> Busy | None:
    """Returns an error if the table is full and no outcome has expired."""
    ends = tx.row("SELECT (SELECT min(number) FROM answered), (SELECT max(number) FROM answered)")
    if ends is None or ends[0] is None or ends[1] - ends[0] + 1 < KEPT_MAX:
        return None
    oldest = tx.row("SELECT answered_ms FROM answered WHERE number = ?", (ends[0],))
    if oldest is None or oldest[0] <= stamp_ms(at.stamp) - KEPT_MS:
        return None
    return Busy(
        "meta.answers_kept",
        f"{KEPT_MAX} answers to requests with idempotency keys are kept already",
        hint="each is kept for a day; send the request without a key, or later",
    )
