"""Tracks the Raft groups that a background worker can skip, because it found no work there and they are unchanged.

Checking a group for work takes a linearizable read, which wakes the group from hibernation
(`dwd.raft.host.hibernation`). New work always changes the group's applied log index. This node can read that index
locally, without waking the group.
"""

from collections.abc import Callable, Iterable

from dwd.base.ids import GroupId, LogIndex

ALWAYS = float("inf")


class IdleGroups:
    """The idle groups of one worker."""

    def __init__(self) -> None:
        self._known: dict[GroupId, tuple[LogIndex, float]] = {}

    def retain_only(self, groups: Iterable[GroupId]) -> None:
        """Forgets every group that is not in `groups`.

        Pass the groups that this node leads, because it may miss changes to the others.
        """
        retained = set(groups)
        self._known = {group: known for group, known in self._known.items() if group in retained}

    def mark_idle(self, group: GroupId, index: LogIndex, *, until: float = ALWAYS) -> None:
        """Records that the group had no work at the applied index `index`. The record expires at `until`.

        The caller must read `index` before it checks the group for work.
        """
        self._known[group] = (index, until)

    def seconds_until_recheck(
        self, groups: Iterable[GroupId], position: Callable[[GroupId], LogIndex], now: float
    ) -> float:
        """Returns the seconds until the earliest idle record of `groups` expires, or 0 if any group is not idle now.

        `position` returns a group's applied index. If a group changes meanwhile, the caller must check it sooner.
        """
        ends = (self._known[group][1] if self.is_idle(group, position(group), now) else now for group in groups)
        return min(ends, default=ALWAYS) - now

    def is_idle(self, group: GroupId, index: LogIndex, now: float) -> bool:
        """Returns whether the group is still idle: its index is unchanged and the record has not expired."""
        known = self._known.get(group)
        return known is not None and known[0] == index and now < known[1]
