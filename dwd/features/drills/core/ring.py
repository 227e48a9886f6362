"""Generates and verifies canaries: numbered test objects that are written to a fixed set of keys in rotation.

The newest canary's number determines the expected content of every key.
"""

import hashlib
from collections.abc import Sequence

SLOTS = 16
_NUMBER_BYTES = 8
_CANARY_BYTES = 1_024


def canary_body(number: int, size: int = _CANARY_BYTES) -> bytes:
    """Returns a canary's body: its number, followed by pseudorandom bytes derived from it."""
    head = number.to_bytes(_NUMBER_BYTES)
    return head + hashlib.shake_128(head).digest(size - _NUMBER_BYTES)


def verify_canary_ring(slots: Sequence[bytes | None]) -> tuple[int, list[int]]:
    """Checks that the canary keys hold a consistent state. `slots` has the content of each key, or None.

    Returns the number of the newest intact canary, or -1 if there is none. Also returns the indexes of the keys whose
    content differs from what they held just after that canary was written.
    """
    claimed = ((int.from_bytes(body[:_NUMBER_BYTES]), body) for body in slots if body)
    newest = max((number for number, body in claimed if body == canary_body(number)), default=-1)
    due = {number % SLOTS: canary_body(number) for number in range(max(0, newest - SLOTS + 1), newest + 1)}
    return newest, [slot for slot, body in enumerate(slots) if body != due.get(slot)]
