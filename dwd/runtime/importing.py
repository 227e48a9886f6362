"""Makes the imports of the `dwd` command cheaper. They are most of the time that a daemon needs to start."""

from __future__ import annotations

import gc
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

YOUNG_ONLY = (10_000, 1_000_000, 1_000_000)
"""Garbage collector thresholds that collect only young objects.

That frees the discarded first copy of each dataclass with slots, and later imports reuse its memory.
"""


@contextmanager
def speed_up_imports() -> Iterator[None]:
    """Makes the imports inside the context cheaper. Use it before the process has other threads.

    Imported objects live until the process exits, so the garbage collector scans them at most once.
    """
    with ExitStack() as afterwards:
        afterwards.callback(gc.set_threshold, *gc.get_threshold())
        gc.set_threshold(*YOUNG_ONLY)
        afterwards.callback(gc.freeze)
        yield
