"""Speeds up the Python imports of the `dwd` command, which take most of a daemon's startup time."""

import gc
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

YOUNG_ONLY = (10_000, 1_000_000, 1_000_000)
"""Garbage collector thresholds that collect only young objects.

Python creates each dataclass with slots twice and discards the first class. Young collections free that class, so that
later imports reuse its memory.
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
        if "rich" not in sys.modules:  # structlog would import its 70 modules, for tracebacks that dwd does not use
            sys.modules["rich"] = None  # type: ignore[assignment]
            afterwards.callback(sys.modules.pop, "rich")
        yield
