"""Keeps the names of all buckets grouped by one of their properties, and regroups only the buckets that change."""

from bisect import bisect_left, insort
from collections.abc import Callable, Hashable, Mapping

from dwd.meta.change_journal import Changes

REGROUPED_MAX = 1_000
"""The most buckets that are looked up one by one. For more, one scan of all buckets is as fast."""


class BucketGroups[K: Hashable]:
    """Sorted bucket names by key. `read_key` returns None for a bucket that is gone or belongs to no group."""

    def __init__(
        self,
        list_changes: Callable[[int | None], Changes],
        read_all: Callable[[], Mapping[K, tuple[str, ...]]],
        read_key: Callable[[str], K | None],
    ) -> None:
        self._list_changes, self._read_all, self._read_key = list_changes, read_all, read_key
        self._groups: Mapping[K, tuple[str, ...]] = {}
        self._position: int | None = None

    def get(self) -> Mapping[K, tuple[str, ...]]:
        """Returns the groups that have members. A group is a new object after any change of one of its buckets."""
        changes = self._list_changes(self._position)
        if not changes.is_complete or len(changes.buckets) > REGROUPED_MAX:
            self._groups = {key: names for key, names in self._read_all().items() if names}
        elif changes.buckets:
            self._groups = self._regroup({name: self._read_key(name) for name in changes.buckets})
        self._position = changes.position
        return self._groups

    def _regroup(self, keys: Mapping[str, K | None]) -> Mapping[K, tuple[str, ...]]:
        groups = {key: () for key in keys.values() if key is not None} | dict(self._groups)
        regrouped = {
            key: set_members(names, {name: own == key for name, own in keys.items()}) for key, names in groups.items()
        }
        return {key: names for key, names in regrouped.items() if names}


def set_members(names: tuple[str, ...], is_member: Mapping[str, bool]) -> tuple[str, ...]:
    """Adds and removes names in a sorted tuple. Returns the same object only if none of them is or was in it."""
    moved = [name for name, belongs in is_member.items() if belongs != has_member(names, name)]
    if not moved and not any(is_member.values()):
        return names
    members = list(names)
    for name in moved:
        if is_member[name]:
            insort(members, name)
        else:
            del members[bisect_left(members, name)]
    return tuple(members)


def has_member(names: tuple[str, ...], name: str) -> bool:
    """Returns whether a sorted tuple has the name."""
    index = bisect_left(names, name)
    return names[index : index + 1] == (name,)
