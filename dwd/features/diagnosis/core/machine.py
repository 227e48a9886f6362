"""What a node tells of its own machine and configuration. Sizes are bytes.

Hazard: these values travel between nodes as JSON. A type may only gain fields, and those need defaults.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field

from dwd.base.frozen import frozen
from dwd.base.machine import Listener

FULL_CRITICAL = 0.95


@frozen
class Disk:
    """The disk below one directory. What the kernel does not tell is empty or None."""

    path: str
    holds_log: bool = False
    """This is the data directory. Every other directory is a device."""
    name: str = ""
    """The whole disk, like "sda". Where there is none, the number of the file system stands for it."""
    file_system: str = ""
    rotational: bool | None = None
    scheduler: str = ""
    free: int = 0
    total: int = 0
    sync_seconds: float | None = None
    """The median of a few small writes until they were durable."""
    error: str = ""
    """Why the disk could not be examined."""
    fallbacks: tuple[str, ...] = ()


@frozen
class Process:
    """What the system allows the daemon, and what it uses."""

    descriptors_limit: int
    descriptors_open: int
    memory_limit: int
    """The machine's memory, or the limit of a control group where that is lower."""
    resident: int
    swapped: int
    cores: float
    """The cores that the daemon may run on, or the quota of a control group where that is lower."""
    boot: str = ""
    """It is equal for processes that share a kernel."""
    system: str = ""


@frozen
class Machine:
    """One node."""

    node: str
    process: Process
    descriptors_needed: int
    gateway_workers: int = 0
    device_processes: int = 0
    loopback: bool = False
    """Other nodes call it on loopback, as in a development cluster."""
    disks: tuple[Disk, ...] = ()
    listeners: tuple[Listener, ...] = ()
    settings: Mapping[str, str] = field(default_factory=dict)
    """The settings of its file that checks look at, by `section.key`."""
    unreached: Mapping[str, str] = field(default_factory=dict)
    """The nodes that it called in vain, with the errors."""
    detours: Mapping[str, str] = field(default_factory=dict)
    """The nodes that it reaches only through another, which is named, or only by small packets."""
    fallbacks: tuple[str, ...] = ()
    missing_sql_protections: tuple[str, ...] = ()
    """The parts of the sandbox that its last SQL worker lacked. It is empty until the first query."""
