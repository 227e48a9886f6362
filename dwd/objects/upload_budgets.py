"""Memory budgets shared by a process's uploads. Use only `take_now`, because uploads fall back instead of waiting."""

from __future__ import annotations

from dwd.base.units import KIB, MIB
from dwd.runtime.budget import ByteBudget
from dwd.runtime.clock import SystemClock
from dwd.runtime.resources import memory_bytes

UNCOUNTED_BYTES = 256 * KIB
"""Every upload may buffer this much, however short memory is."""
PARTIAL_BYTES_MAX = 256 * MIB
MEMORY_SHARE = 64
"""By default, partial blocks of one process use at most this fraction of the machine's memory."""
SMALL_UPLOAD_BYTES = MIB
"""An upload up to this size does not queue behind larger ones."""
SMALL_WRITES_BYTES_MAX = 4 * MIB

DEFAULT_PARTIAL_BYTES = min(PARTIAL_BYTES_MAX, memory_bytes() // MEMORY_SHARE)

PARTIAL_BLOCKS = ByteBudget(SystemClock(), DEFAULT_PARTIAL_BYTES)
"""Covers the blocks that are still arriving."""
SMALL_WRITES = ByteBudget(SystemClock(), SMALL_WRITES_BYTES_MAX)
"""Covers the writes of small uploads while larger ones use up `MemoryBudgets.writing`."""
