"""Defines the node's external dependencies, which an embedding program can replace.

The defaults use the real disks, clock and network. `dwd.testing.daemon` replaces them to simulate full disks, skewed
clocks and network partitions.
"""

from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import field

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import NodeId
from dwd.blocks.devices.service import LocalFragments
from dwd.features.alerting.rules.table import RuleSource
from dwd.net.rpc.bulk.dialer import Detour
from dwd.net.rpc.channels import Directory
from dwd.runtime.clock import SystemClock
from dwd.runtime.files import Files
from dwd.runtime.os_files import OsFiles

Ways = Callable[[NodeId, Directory], AbstractAsyncContextManager[Directory]]
"""A hook that can redirect connections to peers.

It takes this node's ID and the directory of real addresses, and yields the directory of addresses to dial.
"""


@frozen
class Disk:
    """How a node reaches its disks. `vfs` names the SQLite VFS of all databases, and is empty for SQLite's default.

    `holder` references the object that registered the VFS, because the VFS is unregistered when that object is freed.
    """

    files: Files
    vfs: str = ""
    holder: object = None


@asynccontextmanager
async def dial_directly(_own: NodeId, directory: Directory) -> AsyncIterator[Directory]:
    """Yields the directory unchanged, so that every node is dialed directly."""
    yield directory


@frozen
class Ports:
    """The replaceable dependencies of a node.

    `ways` returns a context manager. It is entered before the first connection to a peer, and exited after the last
    gRPC channel is closed.
    """

    disk: Disk = field(default_factory=lambda: Disk(files=OsFiles()))
    clock: Clock = field(default_factory=SystemClock)
    ways: Ways = dial_directly
    detour: Detour | None = None
    """Redirects the TCP connections that carry bulk data between nodes, as `ways` does for gRPC."""
    fragments: Callable[[Clock], LocalFragments] = LocalFragments
    """Creates the service that reads and writes erasure-coded fragments on this node's own devices."""
    device_module: tuple[str, ...] = ("dwd.node.device_processes",)
    """The module that runs the process of a device, and its first arguments."""
    alert_rules: RuleSource = field(default_factory=RuleSource)
    shard_module: tuple[str, ...] = ()
    """An alternative module for running shard processes.

    If it is empty, a node with a custom VFS starts no shard processes.
    """
