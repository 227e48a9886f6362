"""Summarizes a shard's operations in bounded memory: their number, the most used (hot) keys, and a sample of keys.

Each hot key has an estimated `count`, which is too high by at most `error`. Each operation also draws a random number
(`lot`), which decides whether its key enters the sample.

Invariants:
* A hot key was used between `count - error` and `count` times. Any other key was used at most `LoadSketch.floor` times.
* `floor` is at most `operations / (HOT_KEYS + 1)`, even after sketches are merged.
* The sample keeps the keys with the lowest random numbers, so merging two samples gives an unbiased sample.

Source: Metwally, Agrawal and El Abbadi 2005 (space-saving). Evicting keys in batches costs O(1) per operation, without
that paper's linked lists. Agarwal et al. 2012, "Mergeable summaries", shows that merging keeps the bound.
"""

from dataclasses import dataclass, field

HOT_KEYS = 100
SAMPLE_KEYS = 256
LOTS = 1 << 32


@dataclass(slots=True, kw_only=True)
class LoadSketch:
    """A mergeable summary of operations. Each key is a bucket, a NUL and an object name. `seconds` is CPU time."""

    operations: int = 0
    bytes: int = 0
    seconds: float = 0.0
    hot: dict[str, list[int]] = field(default_factory=dict)
    """Maps each hot key to its estimated count, and the most by which that estimate can be too high."""
    floor: int = 0
    sample: list[tuple[int, str]] = field(default_factory=list)
    bar: int = LOTS
    """A key enters the sample only if its random number is below this threshold."""

    def record_operation(self, key: str, lot: int) -> None:
        """Counts one operation on a key. `lot` is used for sampling, and must be a uniform random number below LOTS."""
        self.operations += 1
        counted = self.hot.get(key)
        if counted is not None:
            counted[0] += 1
        else:
            self.hot[key] = [self.floor + 1, self.floor]
            if len(self.hot) > 2 * HOT_KEYS:
                self._evict()
        if lot < self.bar:
            self.sample.append((lot, key))
            if len(self.sample) > 2 * SAMPLE_KEYS:
                self._trim_sample()

    def merge_from(self, other: LoadSketch) -> None:
        """Adds the counts of another sketch, without changing that sketch."""
        self.operations += other.operations
        self.bytes += other.bytes
        self.seconds += other.seconds
        for key in self.hot | other.hot:
            own, theirs = self.hot.get(key, [self.floor] * 2), other.hot.get(key, [other.floor] * 2)
            self.hot[key] = [own[0] + theirs[0], own[1] + theirs[1]]
        self.floor += other.floor
        if len(self.hot) > 2 * HOT_KEYS:
            self._evict()
        self.bar = min(self.bar, other.bar)
        self.sample = [drawn for drawn in (*self.sample, *other.sample) if drawn[0] < self.bar]
        if len(self.sample) > 2 * SAMPLE_KEYS:
            self._trim_sample()

    def count_key_characters(self) -> int:
        """Returns the total length of the hot keys and the sampled keys."""
        return sum(map(len, self.hot)) + sum(len(key) for _, key in self.sample)

    def _evict(self) -> None:
        self.floor = sorted([counted[0] for counted in self.hot.values()])[-HOT_KEYS - 1]
        self.hot = {key: counted for key, counted in self.hot.items() if counted[0] > self.floor}

    def _trim_sample(self) -> None:
        self.sample.sort()
        self.bar = self.sample[SAMPLE_KEYS][0]
        del self.sample[SAMPLE_KEYS:]


@dataclass(slots=True, kw_only=True)
class Traffic:
    """The reads and writes of one replica."""

    reads: LoadSketch = field(default_factory=LoadSketch)
    writes: LoadSketch = field(default_factory=LoadSketch)

    def merge_from(self, other: Traffic) -> None:
        self.reads.merge_from(other.reads)
        self.writes.merge_from(other.writes)
