"""Defines the interfaces through which migrations reach the metadata and the nodes."""

from collections.abc import Mapping
from typing import Protocol

from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, LogIndex, NodeId
from dwd.meta.core.fencing import Fence
from dwd.meta.core.migrations.commands import MigrationCommand, SetVersion
from dwd.meta.core.query import Query
from dwd.meta.core.receipt import Receipt
from dwd.meta.jobs.ports import JobView
from dwd.meta.store.dry_run import DryRunResult

LONG_SECONDS = 600.0
"""The timeout for a group's dry run or row count, and for truncating one node's logs."""


@frozen
class HeldGroup:
    """A node's replica of a Raft group. Witness replicas, which hold no data, are not reported."""

    group: GroupId
    version: int
    leads: bool


@frozen
class NodeVersions:
    """A daemon's report on its binary and its replicas."""

    checksums: Mapping[int, str]
    """A checksum of the migrations that belong to each data format version, keyed by version (`Versions.checksum`).

    It covers the versions that the binary knows and that have migrations.
    """
    groups: tuple[HeldGroup, ...]


class MigratingMeta(Protocol):
    """The part of `dwd.meta.client.MetaClient` that migrations use."""

    @property
    def view(self) -> JobView: ...

    async def read_group[A](self, group: GroupId, query: Query[A], *, deadline: float) -> A: ...

    async def migrate(
        self, group: GroupId, command: SetVersion | MigrationCommand, *, active: int, deadline: float, fence: Fence
    ) -> Receipt: ...

    def version(self, group: GroupId) -> int: ...

    def has_trail(self) -> bool:
        """Returns whether the audit log's Raft group exists."""
        ...


class MigratingNodes(Protocol):
    """Asks any node to report its versions (`tell`), dry-run migrations (`rehearse`) or truncate logs (`cut_logs`).

    The node serves these calls with `dwd.features.upgrade.migrations.local.LocalMigrations`. Each call has a deadline.
    """

    async def tell(self, node: NodeId) -> NodeVersions:
        """Returns the node's migration checksums and the versions of its replicas."""
        ...

    async def rehearse(self, node: NodeId, group: GroupId, version: int) -> DryRunResult:
        """Dry-runs the migrations to `version` on a copy of the node's replica of `group`."""
        ...

    async def cut_logs(self, node: NodeId, marks: Mapping[GroupId, LogIndex]) -> None:
        """Truncates each of the node's Raft logs through its group's index in `marks`."""
        ...
