"""Makes the imports of the `dwd` command cheaper. They are most of the time that a daemon needs to start (ADR 0070)."""

from __future__ import annotations

import gc
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

UNWANTED = "rich"
"""structlog imports it when it is installed, for tracebacks in colour that the daemon never prints."""


@contextmanager
def importing() -> Iterator[None]:
    """Makes the imports inside the context cheaper. Use it before the process has other threads.

    The garbage collector neither runs nor ever looks at what is imported, which stays to the end.
    """
    with ExitStack() as afterwards:
        gc.disable()
        afterwards.callback(gc.enable)
        afterwards.callback(gc.freeze)
        if UNWANTED not in sys.modules:
            sys.modules[UNWANTED] = None  # type: ignore[assignment]
            afterwards.callback(sys.modules.pop, UNWANTED)
        yield
