"""Caches values read from the control Raft group until the underlying data changes."""

from __future__ import annotations

from collections.abc import Callable
from typing import Generic, TypeVar

A = TypeVar("A")

CACHED_MAX = 10_000
"""The most entries in each cache. A full cache is cleared."""


class VersionedCache(Generic[A]):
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
