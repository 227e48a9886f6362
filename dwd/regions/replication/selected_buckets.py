"""Keeps the few buckets that a worker has to attend to, and looks again only at those that change."""

from collections.abc import Callable, Mapping

from dwd.base.regions import Region
from dwd.meta.view import ControlView
from dwd.runtime.concurrency import iter_with_pauses


class SelectedBuckets[A]:
    """The buckets for which `select` returns a value. It gets this region and the name of a bucket that exists.

    `select` may depend only on those two, and on the bucket's row, documents and ID.
    """

    def __init__(self, view: ControlView, select: Callable[[Region, str], A | None]) -> None:
        self._view, self._select = view, select
        self._selected: dict[str, A] = {}
        self._position: int | None = None
        self._own: Region | None = None

    def invalidate(self) -> None:
        """Makes the next `read` look at all buckets."""
        self._own = None

    async def read(self, own: Region) -> Mapping[str, A]:
        """Returns the selected buckets with their values. Only one task at a time may call it."""
        changes = self._view.list_changes(self._position)
        self._position, is_complete, self._own = None, changes.is_complete and own == self._own, own
        if is_complete:
            async for name in iter_with_pauses(changes.buckets):
                self._selected.pop(name, None)
                if self._view.bucket(name):
                    self._add_if_selected(own, name)
        else:
            self._selected = {}
            async for row in self._view.iter_buckets():
                self._add_if_selected(own, row.name)
        self._position = changes.position
        return self._selected

    def _add_if_selected(self, own: Region, name: str) -> None:
        if (value := self._select(own, name)) is not None:
            self._selected[name] = value
