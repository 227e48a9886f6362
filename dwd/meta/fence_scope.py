"""Attaches a job's fencing token to the commands of code that is unaware of the job.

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
    """Makes `MetaClient` attach the fencing token to the control and shard commands proposed inside this context.

    Commands that already have a token keep theirs.
    """
    token = _scope.set(shared := [fence])
    try:
        yield
    finally:
        shared.clear()
        _scope.reset(token)


def current_fence() -> Fence | None:
    return shared[0] if (shared := _scope.get()) else None
