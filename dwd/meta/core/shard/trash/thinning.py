"""Chooses the states that an often rewritten key gives up. Replicas must agree, so a change needs a new version.

Invariants:
* a key has fewer than WRITERS_MAX + 2 * OTHERS_KEPT states among its newest EXAMINED_MAX entries;
* the state before a writer's first change stays, for the first WRITERS_MAX writers.
"""

from collections.abc import Hashable, Sequence

WRITERS_MAX = 64
OTHERS_KEPT = 16
NEWEST_KEPT = 4
EXAMINED_MAX = 256
"""How many of a key's entries are searched for states. A key that once had versioning can have any number of others."""


def is_due(states: int) -> bool:
    """Returns whether to thin a key with so many states. Doing it in steps keeps most overwrites cheap."""
    return states > OTHERS_KEPT and states % OTHERS_KEPT == 0


def choose_surplus(removals: Sequence[tuple[int, Hashable]]) -> list[int]:
    """Returns the indexes to drop. Each removal is a time and a writer, oldest first.

    The state that ended soonest after the previous one goes first. So a burst of writes spares the state before it,
    even if its writer has changed the key before, and steady writes leave states from the whole period.
    """
    firsts: dict[Hashable, int] = {}
    for index, (_, writer) in enumerate(removals):
        if len(firsts) < WRITERS_MAX:
            firsts.setdefault(writer, index)
    protected = set(firsts.values())
    others = [index for index in range(len(removals)) if index not in protected]
    gaps = {index: removals[index][0] - removals[index - 1][0] for index in others[:-NEWEST_KEPT]}
    surplus: list[int] = []
    for _ in range(len(others) - OTHERS_KEPT):
        surplus.append(index := min(gaps, key=gaps.__getitem__))
        gap = gaps.pop(index)
        while index in surplus:
            index += 1
        if index in gaps:
            gaps[index] += gap
    return surplus
