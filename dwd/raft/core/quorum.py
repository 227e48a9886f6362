"""Pure functions for quorum arithmetic.

A joint configuration has two halves, the voters of the new and of the old configuration; a decision needs a
majority of each. An ordinary one has a single half.

Source: Ongaro & Ousterhout 2014, 5.3 and figure 2 ("a majority of matchIndex[i] >= N"), 6 (joint consensus); Ongaro's
thesis 4.3.
"""

from collections.abc import Callable, Iterable

from dwd.base.ids import LogIndex, ReplicaId

Half = tuple[ReplicaId, ...]


def majority(voters: int) -> int:
    """Returns the size of the smallest majority of `voters`. Any two sets of that size share a member."""
    return voters // 2 + 1


def compute_majority_index(matches: Iterable[int]) -> LogIndex:
    """Returns the highest index that a majority has reached, given one match index per voter, or 0 if empty."""
    ordered = sorted(matches, reverse=True)
    return LogIndex(ordered[majority(len(ordered)) - 1] if ordered else 0)


def compute_quorum_index(halves: Iterable[Half], match: Callable[[ReplicaId], int]) -> LogIndex:
    """Returns the highest index or round that a majority of every voter set in `halves` has reached."""
    return min(compute_majority_index(map(match, half)) for half in halves)


def holds_majority(halves: Iterable[Half], has: Callable[[ReplicaId], bool]) -> bool:
    """Returns whether `has` is true for a majority of every voter set. An empty set has no majority."""
    return all(sum(map(has, half)) >= majority(len(half)) for half in halves)
