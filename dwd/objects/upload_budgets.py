"""Memory budgets shared by a process's uploads. Use only `try_take`, because uploads fall back instead of waiting."""

from __future__ import annotations

from dwd.base.units import KIB, MIB
from dwd.runtime.budget import ByteBudget
from dwd.runtime.clock import SystemClock
from dwd.runtime.resources import memory_bytes

UNCOUNTED_BYTES = 256 * KIB
"""Every upload may buffer this much, however short memory is."""
PARTIAL_BYTES_MAX = 256 * MIB
MEMORY_SHARE = 64
"""By default, a process's partial blocks use at most the machine's memory divided by this."""
SMALL_UPLOAD_BYTES = MIB
"""An upload up to this size does not queue behind larger ones."""
SMALL_WRITES_BYTES_MAX = 4 * MIB

DEFAULT_PARTIAL_BYTES = min(PARTIAL_BYTES_MAX, memory_bytes() // MEMORY_SHARE)

PARTIAL_BLOCKS = ByteBudget(SystemClock(), DEFAULT_PARTIAL_BYTES)
"""The budget for blocks that are still being received."""
SMALL_WRITES = ByteBudget(SystemClock(), SMALL_WRITES_BYTES_MAX)
"""The budget for small uploads' writes while larger uploads have exhausted `MemoryBudgets.writing`."""
