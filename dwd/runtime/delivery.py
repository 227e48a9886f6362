"""Starts one delivery task per destination for a background worker, and tracks each destination's backoff.

Each run of such a task is called a round. The worker decides what a round sends, and where progress is recorded.

Invariant: a destination has at most one round running, in its own task, so no destination waits for another.
"""

import asyncio
import math
from collections.abc import Callable, Coroutine, Iterable
from dataclasses import dataclass
from typing import Any

from dwd.base import backoff
from dwd.runtime.tasks import Tasks


@dataclass(slots=True, kw_only=True)
class Destination:
    """One destination's delivery task and backoff state. Times are seconds of the monotonic clock."""

    task: asyncio.Task[object] | None = None
    due: float = -math.inf
    pause_seconds: float = 0.0
    """The duration of the last backoff. The worker resets it to 0 after a successful delivery."""

    def back_off(self, now: float, first: float, longest: float) -> None:
        self.pause_seconds = backoff.double_pause(self.pause_seconds, first, longest)
        self.due = now + self.pause_seconds

    def cancel(self) -> None:
        if self.task is not None:
            self.task.cancel()


def start_rounds[T, D: Destination](
    targets: Iterable[tuple[T, D]],
    deliver: Callable[[T, D], Coroutine[Any, Any, object]],
    tasks: Tasks,
    *,
    name: str,
    due_by: float = math.inf,
) -> None:
    """Starts a delivery task for each idle target whose backoff ends by `due_by`.

    Without `due_by`, every idle target is started, and `deliver` must check the backoff itself.
    """
    for target, destination in targets:
        if destination.due <= due_by and (destination.task is None or destination.task.done()):
            destination.task = tasks.spawn(deliver(target, destination), name=name)
