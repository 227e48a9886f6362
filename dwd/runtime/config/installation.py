"""Tells features how this node is installed."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from dwd.base.machine import Listener


@dataclass(frozen=True, slots=True, kw_only=True)
class Installation:
    """The parts of dwd.toml that describe the machine."""

    name: str
    data: Path
    devices: tuple[Path, ...]
    listeners: tuple[Listener, ...]
    loopback: bool
    descriptors_needed: int
    gateway_workers: int
    fallbacks: Callable[[], tuple[str, ...]] = tuple
    """Returns the fallbacks of this process. It may block."""
