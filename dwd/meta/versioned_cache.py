"""Caches values read from the control Raft group until the underlying data changes."""

from collections.abc import Callable, Hashable, Iterable

CACHED_MAX = 10_000
"""The most entries in each cache. A full cache is cleared."""
NAME_CHARACTERS_MAX = 256
"""The longest name that a `PreparedCache` keeps. Clients that have not signed in may name buckets of any length."""


class VersionedCache[A]:
    """A bounded cache that is cleared whenever the version of its data changes."""

    def __init__(self) -> None:
        self._known: dict[str, A] = {}
        self._version = -1

    def get(self, name: str, version: int, find: Callable[[], A]) -> A:
        if self._version != version or len(self._known) >= CACHED_MAX:
            self._known.clear()
            self._version = version
        if name in self._known:
            return self._known[name]
        value = self._known[name] = find()
        return value


class RevisionCache[A]:
    """A bounded cache in which each value has a revision of its own, so that a change outdates only some."""

    def __init__(self) -> None:
        self._known: dict[str, tuple[int, A]] = {}

    def get(self, name: str, revision: int, find: Callable[[], A]) -> A:
        if (known := self._known.get(name)) is None or known[0] != revision:
            if len(self._known) >= CACHED_MAX:
                self._known.clear()
            known = self._known[name] = (revision, find())
        return known[1]


class PreparedCache[K: Hashable, A](dict[K, A]):
    """A bounded cache that computes a missing value on lookup. `ControlView.prepare` creates and invalidates it.

    It is told of changes instead of comparing versions, so a hit is a plain dictionary lookup. Errors are not cached.

    Invariant: a value is kept only if no change overlapped its computation. Changes arrive on another thread.
    """

    def __init__(self, compute: Callable[[K], A]) -> None:
        super().__init__()
        self._compute = compute
        self._version = 0
        self._is_changing = False

    def __missing__(self, key: K) -> A:
        version = self._version
        value = self._compute(key)
        if isinstance(key, str) and len(key) > NAME_CHARACTERS_MAX:
            return value
        if len(self) >= CACHED_MAX:
            self.clear()
        self[key] = value  # stored before the check, so that a change that begins after the check clears it
        if self._is_changing or self._version != version:
            self.pop(key, None)
        return value

    def begin_change(self, keys: Iterable[K] | None = None) -> None:
        """Drops the values of `keys`, or all. Keeps no new ones until `end_change`, since their sources may be old."""
        self._is_changing = True
        if keys is None:
            self.clear()
        for key in keys or ():
            self.pop(key, None)

    def end_change(self) -> None:
        self._version += 1
        self._is_changing = False
