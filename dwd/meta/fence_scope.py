"""Puts a job's fence on the commands of code that knows nothing of the job.

Hazard: tasks that start inside a scope share it until it ends. None of them may propose for other callers.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar

from dwd.meta.core.fencing import Fence

_scope: ContextVar[Sequence[Fence]] = ContextVar("dwd_fence", default=())


@contextmanager
def fenced_by(fence: Fence) -> Iterator[None]:
    """Has `MetaClient` send the commands for control and shards under this fence, unless they bring their own."""
    before = _scope.set(shared := [fence])
    try:
        yield
    finally:
        shared.clear()
        _scope.reset(before)


def current_fence() -> Fence | None:
    return shared[0] if (shared := _scope.get()) else None
