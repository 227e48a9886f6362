"""Defines the sample of a recovery drill: its size, and the random choices that follow from its seed."""

import hashlib
import re

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.quantities import parse_bytes
from dwd.base.units import KIB

CANARY_BUCKET = "dwd-canary"
"""A drill checks all objects of this small bucket, so a sample includes them all."""
VERSION_WORK_BYTES = 64 * KIB
"""Restoring a version takes about as long as restoring this many bytes of a large one."""
EXCESS = 1 / 4
"""How far the chosen keys may exceed the stated size, as a fraction of it."""
_PERCENT = re.compile(r"(\d{1,3}(?:\.\d{1,9})?|\.\d{1,9}) ?%")
_SEED = re.compile(r"[0-9A-Za-z]{1,32}")


@frozen
class SampleSize:
    """Either a number of bytes, or a share between 0 and 1."""

    size: int = 0
    share: float = 0.0

    def share_of(self, object_bytes: int) -> float:
        """Returns the share of a backup of this size. 1 means that the sample is the whole backup."""
        return self.share or min(1.0, self.size / max(1, object_bytes))


def parse_sample(text: str) -> SampleSize | None:
    """Parses a size such as 50GiB, or a share such as 0.5%. Returns None for "". Raises InvalidArgument."""
    if not text:
        return None
    if (match := _PERCENT.fullmatch(text.strip())) and 0 < float(match[1]) <= 100:
        return SampleSize(share=float(match[1]) / 100)
    if text.strip()[-1:].isalpha() and (size := parse_bytes(text)):  # a bare number could mean either
        return SampleSize(size=size)
    hint = "specify a size such as 50GiB, or a share above 0% and up to 100%"
    raise InvalidArgument("restore.sample", f"invalid sample {text[:40]!r}", hint=hint)


def check_seed(seed: str, sample: str) -> None:
    """Raises InvalidArgument if the seed is malformed, or comes without a sample."""
    if seed and not sample:
        raise InvalidArgument("restore.sample", "a seed requires a sample", hint="add --sample, or omit --seed")
    if seed and not _SEED.fullmatch(seed):
        hint = "use up to 32 letters and digits, such as the seed in a drill's report"
        raise InvalidArgument("restore.sample", f"invalid seed {seed[:40]!r}", hint=hint)


def draw(seed: str, purpose: str) -> float:
    """Returns a number in [0, 1) that depends only on the arguments."""
    return int.from_bytes(hashlib.sha256(f"{seed}/{purpose}".encode()).digest()[:6]) / (1 << 48)


class Picker:
    """Picks from a sequence, so that the picks are random and yet evenly spread (stratified sampling)."""

    def __init__(self, seed: str, purpose: str) -> None:
        self._seed, self._purpose = seed, purpose
        self._position, self._picked = 0.0, 0
        self._next = draw(seed, f"{purpose} 0")

    def picks(self, probability: float) -> bool:
        """Returns whether the next element is picked. A probability of 1 always picks it."""
        if probability >= 1:
            return True
        self._position += probability
        if self._position <= self._next:
            return False
        self._picked += 1
        self._next = self._picked + draw(self._seed, f"{self._purpose} {self._picked}")
        return True
