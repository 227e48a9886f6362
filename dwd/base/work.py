"""Splits long computations into bounded steps, so that the event loop can run other tasks in between.

A `Work` is a generator that yields after each step and returns its result. `dwd.runtime.turns` runs it on an event
loop, and `run_to_completion` runs it synchronously.
"""

from collections.abc import Generator, Iterable
from itertools import batched

type Work[Result] = Generator[None, None, Result]


def run_to_completion[Result](work: Generator[None, None, Result]) -> Result:
    """Runs `work` to completion without pausing, and returns its result."""
    while True:
        try:
            next(work)
        except StopIteration as done:
            result: Result = done.value
            return result


def collect[Item](made: Iterable[Item], piece: int) -> Work[list[Item]]:
    """Collects the items into a list, yielding after every `piece` items."""
    items: list[Item] = []
    for batch in batched(made, piece, strict=False):
        items += batch
        if len(batch) == piece:
            yield
    return items
