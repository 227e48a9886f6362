"""Describes this node's directories, listeners and processes for the packages in `dwd.features`."""

from collections.abc import Callable, Sequence
from pathlib import Path

from dwd.base.frozen import frozen
from dwd.base.machine import Listener


@frozen
class Installation:
    """The parts of dwd.toml that describe the machine."""

    name: str
    data: Path
    devices: Sequence[Path]
    listeners: tuple[Listener, ...]
    loopback: bool
    descriptors_needed: int
    gateway_workers: int
    device_processes: int = 0
    fallbacks: Callable[[], tuple[str, ...]] = tuple
    """Returns the slower fallbacks that this process uses because the platform lacks a fast path. It may block."""
    shard_processes: int = 0
    bulk_sockets_max: int = 0
    grpc_connections_max: int = 0
