"""Limits how much the log takes of each kind of line, so that no caller and no fault can flood it.

Each kind has a token bucket of its own, so a flood of one does not hide the others.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from dataclasses import dataclass
from threading import RLock

from dwd.base.units import MIB

BURST_BYTES = MIB
BYTES_PER_SECOND = 12
"""That is about 1 MiB a day."""
KINDS_MAX = 1_000
"""Further kinds share one budget."""


@dataclass(slots=True, kw_only=True)
class _Account:
    level: float
    at: float
    left_out: int = 0


class LogBudget:
    """A line is admitted before it is rendered and charged after, so one that is left out costs little. Thread-safe."""

    def __init__(self, monotonic: Callable[[], float]) -> None:
        self._monotonic, self._lock = monotonic, RLock()
        self._accounts: dict[Hashable, _Account] = {}

    def admit(self, kind: Hashable) -> int | None:
        """Returns how many lines were left out before this one, or None if this one is left out too."""
        with self._lock:
            account, now = self._account(kind), self._monotonic()
            account.level, account.at = min(BURST_BYTES, account.level + (now - account.at) * BYTES_PER_SECOND), now
            if account.level <= 0:
                account.left_out += 1
                return None
            left_out, account.left_out = account.left_out, 0
            return left_out

    def charge(self, kind: Hashable, size: int) -> None:
        with self._lock:
            self._account(kind).level -= size

    def _account(self, kind: Hashable) -> _Account:
        if kind not in self._accounts:
            kind = kind if len(self._accounts) < KINDS_MAX else None
            self._accounts.setdefault(kind, _Account(level=BURST_BYTES, at=self._monotonic()))
        return self._accounts[kind]
