"""Provides the hook through which a caller throttles or cancels the evaluation of a runbook's CEL expression."""

from collections.abc import Callable
from contextvars import ContextVar

YIELD_HOOK = ContextVar[Callable[[], None]]("yield_hook", default=lambda: None)
"""The function that a CEL evaluation calls about once a millisecond, so the evaluation can be paused or canceled."""
