"""Lets a job attach its fencing token to every command proposed inside a `with` block.

The code that proposes the commands does not need to know about the job.

Hazard: tasks started inside the block also use the token until the block ends. They must not propose commands for other
callers.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar

from dwd.meta.core.fencing import Fence

_scope: ContextVar[Sequence[Fence]] = ContextVar("dwd_fence", default=())


@contextmanager
def use_fencing_token(fence: Fence) -> Iterator[None]:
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
