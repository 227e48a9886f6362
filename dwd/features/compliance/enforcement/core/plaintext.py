"""Defines the progress and the result of a search for unencrypted objects."""

from __future__ import annotations

from dataclasses import replace

from dwd.base.frozen import frozen


@frozen
class Search:
    """The state of a search for unencrypted objects.

    `rows` counts the object versions and delete markers that were scanned. The `clean_*` fields describe the last
    search that finished and found no unencrypted object.
    """

    began_ms: int = 0
    """When the running search began, in Unix ms, or 0 if no search is running."""
    bucket: str = ""
    first: bytes = b""
    below: int = 0
    rows: int = 0
    steps: int = 0
    found: bool = False
    clean_ms: int = 0
    clean_rows: int = 0
    clean_steps: int = 0

    @property
    def is_running(self) -> bool:
        return self.began_ms > 0

    def mark_started(self, now_ms: int) -> Search:
        return replace(self, began_ms=now_ms)

    def mark_finished(self) -> Search:
        return Search(clean_ms=self.began_ms, clean_rows=self.rows, clean_steps=self.steps + 1)
