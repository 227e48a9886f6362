"""Runs the rounds in which a worker delivers to its destinations, and keeps the back-off of each.

What a round sends, and where its cursor is stored, is up to the worker.

Invariant: a destination has at most one round under way, in a task of its own, so none waits for another.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Coroutine, Iterable
from dataclasses import dataclass
from typing import Any, TypeVar

from dwd.base import backoff
from dwd.runtime.tasks import Tasks


@dataclass(slots=True, kw_only=True)
class Destination:
    """The round and the back-off of one destination. Times are seconds of the monotonic clock."""

    task: asyncio.Task[object] | None = None
    due: float = -math.inf
    pause_seconds: float = 0.0
    """The last pause. The worker sets it to 0 after a success."""

    def back_off(self, now: float, first: float, longest: float) -> None:
        self.pause_seconds = backoff.doubled(self.pause_seconds, first, longest)
        self.due = now + self.pause_seconds

    def cancel(self) -> None:
        if self.task is not None:
            self.task.cancel()


T = TypeVar("T")
D = TypeVar("D", bound=Destination)


def start_rounds(
    targets: Iterable[tuple[T, D]],
    deliver: Callable[[T, D], Coroutine[Any, Any, object]],
    tasks: Tasks,
    *,
    name: str,
    due_by: float = math.inf,
) -> None:
    """Starts a round for each target that has none under way. Without `due_by`, `deliver` must check what is due."""
    for target, destination in targets:
        if destination.due <= due_by and (destination.task is None or destination.task.done()):
            destination.task = tasks.spawn(deliver(target, destination), name=name)
