"""Encodes the control state in short steps, and fingerprints it in a way that can follow single changes.

The digest of a saved control state is the hash of its whole JSON. Its fingerprint is the sum of the hashes of each
user, each bucket and the rest, so one change needs one subtraction and one addition.

Source: `dwd.meta.store.row_hash`, which sums rows in the same way.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator
from dataclasses import replace
from io import BytesIO

from dwd.base.json_form import to_json
from dwd.base.work import Work
from dwd.features.backup.core.saved_control import SavedControl

PIECES_A_TURN = 256
FINGERPRINTS_MAX = 256


class Fingerprints:
    """The fingerprints of the control states that this node has encoded lately, by their digests."""

    def __init__(self) -> None:
        self._known: dict[bytes, int] = {}

    def get(self, digest: bytes) -> int | None:
        return self._known.get(digest)

    def add(self, digest: bytes, fingerprint: int) -> None:
        if len(self._known) >= FINGERPRINTS_MAX:
            del self._known[next(iter(self._known))]
        self._known[digest] = fingerprint


def encode_control(control: SavedControl, fingerprints: Fingerprints) -> Work[tuple[bytes, bytes]]:
    """Returns what `to_json` would, and its digest. Adds the state to `fingerprints`."""
    rest = to_json(replace(control, users=(), buckets=()))
    fingerprint, digest, encoded = hash_item(rest), hashlib.sha256(), BytesIO()

    def encode(item: object) -> bytes:
        nonlocal fingerprint
        fingerprint += hash_item(piece := to_json(item))
        return piece

    pieces = iter_json_pieces(rest, map(encode, control.users), map(encode, control.buckets))
    for number, piece in enumerate(pieces, 1):
        digest.update(piece)
        encoded.write(piece)
        if not number % PIECES_A_TURN:
            yield
    fingerprints.add(digest.digest(), fingerprint)
    return encoded.getvalue(), digest.digest()


def iter_json_pieces(rest: bytes, users: Iterable[bytes], buckets: Iterable[bytes]) -> Iterator[bytes]:
    """Yields the JSON of a control state. `rest` is the JSON of that state without its users and buckets."""
    for opening, items in ((b'"users":[', users), (b'"buckets":[', buckets)):
        before, rest = rest.split(opening, 1)  # inside a string, the quotes would be escaped
        yield before + opening
        for number, item in enumerate(items):
            yield b"," + item if number else item
    yield rest


def hash_item(encoded: bytes) -> int:
    return int.from_bytes(hashlib.sha256(encoded).digest())
