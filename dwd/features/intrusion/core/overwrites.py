"""Recognises what ransomware does to an object: it reads it, and writes bytes that look random in its place.

Only one object in ONE_IN is followed. A keyed hash of its name decides which, so an attacker cannot tell.
"""

from __future__ import annotations

from collections import OrderedDict
from hashlib import blake2b

ONE_IN = 5
SECRET_BYTES = 16
FOLLOWED_MAX = 4_096
SAMPLE_BYTES_MIN = 128
RANDOM_SHARE = 0.85
"""Of the different byte values that a random sample is expected to have. Text has less than two thirds of them."""
_PACKED = (
    *(b"\x1f\x8b", b"\x28\xb5\x2f\xfd", b"BZh", b"\xfd7zXZ", b"\x04\x22\x4d\x18", b"\xff\x06\x00\x00sNaPpY"),
    *(b"PK\x03\x04", b"7z\xbc\xaf", b"Rar!", b"PAR1", b"ORC", b"Obj\x01", b"%PDF"),
    *(b"\xff\xd8\xff", b"\x89PNG", b"GIF8", b"RIFF", b"OggS", b"ID3", b"fLaC", b"\x1a\x45\xdf\xa3"),
)
"""How compressed formats begin. Their bytes look random too, but encrypting them destroys this mark."""


class Overwrites:
    """Remembers the objects that were read last at one node."""

    def __init__(self, secret: bytes) -> None:
        self._keyed = blake2b(key=secret, digest_size=4)
        self._counted: OrderedDict[int, bool] = OrderedDict()

    def read(self, who: str, bucket: str, key: str) -> None:
        if self._is_followed(key):
            self._counted.setdefault(hash((who, bucket, key)), False)
            if len(self._counted) > FOLLOWED_MAX:
                self._counted.popitem(last=False)

    def written(self, who: str, bucket: str, key: str, sample: bytes) -> int:
        """Returns for how many scrambled objects this write stands. An object counts once, however often it changes."""
        if not self._is_followed(key):
            return 0
        mark = hash((who, bucket, key))
        if self._counted.get(mark, True) or not looks_encrypted(sample):
            return 0
        self._counted[mark] = True
        return ONE_IN

    def _is_followed(self, key: str) -> bool:
        digest = self._keyed.copy()
        digest.update(key.encode(errors="replace"))
        return not int.from_bytes(digest.digest()) % ONE_IN


def looks_encrypted(sample: bytes) -> bool:
    """Judges the first few hundred bytes of an object by how many different values they hold.

    That stands in for their entropy at a tenth of its cost. Random bytes hold 256 (1 - (255/256)^n) values on average.
    """
    if len(sample) < SAMPLE_BYTES_MIN or sample.startswith(_PACKED) or sample[4:8] == b"ftyp":
        return False
    return len(set(sample)) >= RANDOM_SHARE * 256 * (1 - (255 / 256) ** len(sample))
