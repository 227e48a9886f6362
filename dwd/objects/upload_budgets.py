"""Defines the memory budgets that all uploads of a process share.

Reserve from them only with `try_take`. An upload must not wait for these budgets, and has a fallback if they are full.
"""

from dwd.base.units import KIB, MIB
from dwd.runtime.budget import ByteBudget
from dwd.runtime.clock import SystemClock
from dwd.runtime.resources import memory_bytes

UNCOUNTED_BYTES = 256 * KIB
"""The bytes that each upload may buffer without reserving memory."""
PARTIAL_BYTES_MAX = 256 * MIB
MEMORY_SHARE = 64
"""By default, a process's partial blocks may use at most the machine's memory divided by this number."""
SMALL_UPLOAD_BYTES = MIB
"""The maximum size of a small upload. Small uploads do not queue behind larger ones."""
SMALL_WRITES_BYTES_MAX = 4 * MIB

DEFAULT_PARTIAL_BYTES = min(PARTIAL_BYTES_MAX, memory_bytes() // MEMORY_SHARE)

PARTIAL_BLOCKS = ByteBudget(SystemClock(), DEFAULT_PARTIAL_BYTES)
"""The budget for blocks that are still being received."""
SMALL_WRITES = ByteBudget(SystemClock(), SMALL_WRITES_BYTES_MAX)
"""The budget for small uploads' writes while larger uploads have exhausted `MemoryBudgets.writing`."""
