"""Provides the hook through which a caller throttles or cancels an evaluation."""

from collections.abc import Callable
from contextvars import ContextVar

YIELD_HOOK = ContextVar[Callable[[], None]]("yield_hook", default=lambda: None)
"""An evaluation calls this about once a millisecond."""
