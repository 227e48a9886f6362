"""Finds a shard's hot keys, and the split key that would halve its load.

Source: a candidate split key is checked against later requests, as in CockroachDB's load-based splitting.
"""

from collections import defaultdict
from collections.abc import Sequence
from enum import StrEnum

from dwd.base.escaping import escape_invisible
from dwd.base.frozen import frozen
from dwd.meta.core.load_sketch import HOT_KEYS, LoadSketch
from dwd.meta.core.shard.ranges import LAST

SAMPLES_MIN = 30
"""The minimum number of sampled requests for estimating how the load is distributed."""
SINGLE_KEY_SHARE = 2 / 3
"""The share of a shard's load at which one key counts as a single hot key."""
SIDE_SHARE_MIN = 0.1
"""The smallest share of the load that a useful split leaves on each side."""

Sample = tuple[tuple[bytes, float], ...]
"""Sampled keys, each with the operations per second that it represents."""


@frozen
class HotKey:
    """A frequently used key. Its true rate per second is between `operations - error` and `operations`."""

    key: bytes
    operations: float
    error: float


@frozen
class KeyLoad:
    """The recent load by key. It covers between one and two measurement windows."""

    operations: float = 0.0
    hot: tuple[HotKey, ...] = ()
    """The most frequently used keys, hottest first."""
    unlisted: float = 0.0
    """An upper bound on the operations per second of any key that is not in `hot`."""
    sample: Sample = ()
    earlier: Sample = ()
    """The keys that were sampled in the preceding window."""


class Spread(StrEnum):
    """How the load is distributed over the keys."""

    IDLE = "idle"
    SHARED = "shared"
    SINGLE_KEY = "single key"
    MOVING = "moving"
    """The load moves through the key space, as with sequential writes. Any split would leave it all on one side."""


@frozen
class Median:
    """The best split point. `key` is the first key of the right half, or empty if no key divides the load."""

    spread: Spread
    key: bytes = b""
    left_share: float = 0.0
    hottest: bytes = b""
    hottest_share: float = 0.0
    """A lower bound on the hottest key's share of the operations."""


def compute_key_load(recent: LoadSketch, recent_seconds: float, earlier: LoadSketch, earlier_seconds: float) -> KeyLoad:
    """Converts per-key counts to rates, so that the loads of replicas with different window lengths can be summed."""
    hot = [
        HotKey(key=key.encode(), operations=count / recent_seconds, error=error / recent_seconds)
        for key, (count, error) in recent.hot.items()
    ]
    return KeyLoad(
        operations=recent.operations / recent_seconds,
        hot=tuple(hot),
        unlisted=recent.floor / recent_seconds,
        sample=_weigh_sample(recent, recent_seconds),
        earlier=_weigh_sample(earlier, earlier_seconds),
    )


def sum_key_loads(parts: Sequence[KeyLoad]) -> KeyLoad:
    """Sums the replicas' key loads, and keeps the HOT_KEYS hottest keys.

    If a replica does not list a key, that replica's upper bound `unlisted` is added to the key's rate and error.
    """
    unlisted = sum(part.unlisted for part in parts)
    totals: defaultdict[bytes, list[float]] = defaultdict(lambda: [unlisted, unlisted])
    for part in parts:
        for hot_key in part.hot:
            totals[hot_key.key][0] += hot_key.operations - part.unlisted
            totals[hot_key.key][1] += hot_key.error - part.unlisted
    hot = sorted(
        (HotKey(key=key, operations=operations, error=max(0.0, error)) for key, (operations, error) in totals.items()),
        key=lambda hot_key: (-hot_key.operations, hot_key.key),
    )
    return KeyLoad(
        operations=sum(part.operations for part in parts),
        hot=tuple(hot[:HOT_KEYS]),
        unlisted=max([unlisted, *(hot_key.operations for hot_key in hot[HOT_KEYS:])]),
        sample=tuple(entry for part in parts for entry in part.sample),
        earlier=tuple(entry for part in parts for entry in part.earlier),
    )


def find_load_median(load: KeyLoad, start: bytes, end: bytes, *, trickle: float) -> Median:
    """Finds the key within a shard's bounds that divides its load most evenly.

    The shard counts as idle below `trickle` operations per second.
    """
    sample, earlier = (
        tuple(entry for entry in drawn if start <= entry[0] < end) for drawn in (load.sample, load.earlier)
    )
    if len(sample) < SAMPLES_MIN or load.operations < trickle:
        return Median(spread=Spread.IDLE)
    hottest = max(
        load.hot, key=lambda entry: entry.operations - entry.error, default=HotKey(key=b"", operations=0, error=0)
    )
    share = (hottest.operations - hottest.error) / load.operations
    key, left = _find_median(sample)
    spread = Spread.SHARED
    if share >= SINGLE_KEY_SHARE or not key:
        spread = Spread.SINGLE_KEY
    elif len(earlier) >= SAMPLES_MIN and not _leaves_load_on_both_sides(_find_median(earlier)[0], sample):
        spread = Spread.MOVING
    return Median(spread=spread, key=key, left_share=left, hottest=hottest.key, hottest_share=share)


def key_text(key: bytes) -> str:
    """Returns "BUCKET/KEY", with control characters escaped. Both ends of the key space give an empty string."""
    if key == LAST:
        return ""
    text = key.replace(b"\0", b"/", 1).decode(errors="backslashreplace")
    return escape_invisible(text)


def _weigh_sample(tally: LoadSketch, seconds: float) -> Sample:
    return tuple((key.encode(), tally.operations / len(tally.sample) / seconds) for _, key in tally.sample)


def _find_median(sample: Sample) -> tuple[bytes, float]:
    """Returns the weighted median key and the share of load before it. The key is empty if all keys are equal."""
    ordered, total = sorted(sample), sum(weight for _, weight in sample)
    best, before, last = (b"", 0.0), 0.0, ordered[0][0]
    for key, weight in ordered:
        if key != last and abs(before / total - 0.5) < abs(best[1] - 0.5):
            best = (key, before / total)
        before, last = before + weight, key
    return best


def _leaves_load_on_both_sides(key: bytes, sample: Sample) -> bool:
    left = sum(weight for drawn, weight in sample if drawn < key) / sum(weight for _, weight in sample)
    return SIDE_SHARE_MIN <= left <= 1 - SIDE_SHARE_MIN
