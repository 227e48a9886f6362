"""Encodes the control state in short steps, and fingerprints it in a way that can follow single changes.

The digest of a saved control state is the hash of its whole JSON. Its fingerprint is the sum of the hashes of each item
of its long lists, such as a user or a bucket, and of the rest. So one change needs one subtraction and one addition.

Source: `dwd.meta.store.row_hash`, which sums rows in the same way.
"""

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from io import BytesIO

from dwd.base.json_form import to_json
from dwd.base.work import Work
from dwd.features.backup.core.control_changes import ITEMS_A_TURN, compare_lists, split_lists
from dwd.features.backup.core.saved_control import SavedControl

FINGERPRINTS_MAX = 256
_SUM, _SUM_BYTES = b"sum:", 40


class Fingerprints:
    """The fingerprints of the control states that this node has encoded lately, by their digests."""

    def __init__(self) -> None:
        self._known: dict[bytes, int] = {}

    def get(self, digest: bytes) -> int | None:
        if len(digest) == len(_SUM) + _SUM_BYTES:
            return int.from_bytes(digest.removeprefix(_SUM))
        return self._known.get(digest)

    def add(self, digest: bytes, fingerprint: int) -> None:
        if len(self._known) >= FINGERPRINTS_MAX:
            del self._known[next(iter(self._known))]
        self._known[digest] = fingerprint


def wrap_fingerprint(fingerprint: int) -> bytes:
    """Returns what stands in for the digest of a state that was saved as changes, and so never encoded whole."""
    return _SUM + fingerprint.to_bytes(_SUM_BYTES)


def encode_control(control: SavedControl, fingerprints: Fingerprints) -> Work[tuple[bytes, bytes]]:
    """Returns what `to_json` would, and its digest. Adds the state to `fingerprints`."""
    rest, lists = split_lists(control)
    fingerprint, digest, encoded = hash_item(to_json(rest)), hashlib.sha256(), BytesIO()

    def encode(item: object) -> bytes:
        nonlocal fingerprint
        fingerprint += hash_item(piece := to_json(item))
        return piece

    for number, piece in enumerate(iter_json_pieces(rest, {name: map(encode, lists[name]) for name in lists}), 1):
        digest.update(piece)
        encoded.write(piece)
        if not number % ITEMS_A_TURN:
            yield
    fingerprints.add(digest.digest(), fingerprint)
    return encoded.getvalue(), digest.digest()


def subtract_fingerprints(new: SavedControl, old: SavedControl) -> Work[int]:
    """Returns the difference between the fingerprints of two states. It encodes only the items that differ."""
    (new_rest, new_lists), (old_rest, old_lists) = split_lists(new), split_lists(old)
    difference = hash_item(to_json(new_rest)) - hash_item(to_json(old_rest))
    for name in {*new_lists, *old_lists}:
        found = yield from compare_lists(name, old_lists.get(name, ()), new_lists.get(name, ()))
        for sign, items in ((1, found.added), (-1, found.removed)):
            for start in range(0, len(items), ITEMS_A_TURN):
                difference += sign * sum(hash_item(to_json(item)) for item in items[start : start + ITEMS_A_TURN])
                yield
    return difference


def iter_json_pieces(rest: SavedControl, lists: Mapping[str, Iterable[bytes]]) -> Iterator[bytes]:
    """Yields the JSON of a control state, given the results of `split_lists` with each item encoded."""
    remaining = to_json(rest)
    for name, items in lists.items():
        opening = f'"{name}":['.encode()
        before, remaining = remaining.split(opening, 1)  # inside a string, the quotes would be escaped
        yield before + opening
        for number, item in enumerate(items):
            yield b"," + item if number else item
    yield remaining


def hash_item(encoded: bytes) -> int:
    return int.from_bytes(hashlib.sha256(encoded).digest())
