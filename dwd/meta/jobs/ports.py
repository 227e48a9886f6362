"""The metadata interface that jobs need. `dwd.meta.client.MetaClient` and an in-memory fake implement it."""

from collections.abc import Awaitable, Callable
from typing import Protocol

from dwd.base.ids import GroupId, JobId
from dwd.meta.core.control.commands import ControlCommand
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.state import Part
from dwd.meta.core.fencing import Fence
from dwd.meta.core.query import Query
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import ShardCommand


class JobView(Protocol):
    """This node's copy of the control group, the Raft group for cluster-wide state. It may lag slightly."""

    def live_jobs(self) -> tuple[JobRow, ...]: ...

    def job(self, job: JobId) -> JobRow | None: ...

    def topology(self) -> Topology: ...

    def watch(self, callback: Callable[[], None], parts: frozenset[Part]) -> Callable[[], None]: ...


class JobMeta(Protocol):
    """Proposes commands and runs linearizable queries."""

    @property
    def view(self) -> JobView: ...

    async def control(self, command: ControlCommand, *, deadline: float, fence: Fence | None = None) -> Receipt:
        """Proposes a command to the control group."""
        ...

    async def shard(
        self, group: GroupId, command: ShardCommand, *, deadline: float, fence: Fence | None = None
    ) -> Receipt:
        """Proposes a command to a shard."""
        ...

    async def refresh_view(self, *, deadline: float) -> None: ...

    async def read[A](self, query: Query[A], *, deadline: float) -> A: ...

    async def read_group[A](self, group: GroupId, query: Query[A], *, deadline: float) -> A: ...

    async def retry_on_wrong_shard[A](self, work: Callable[[], Awaitable[A]], *, deadline: float) -> A:
        """Runs `work`, and runs it again if a shard that it used has been split or merged."""
        ...

    def leads(self, group: GroupId) -> bool: ...

    def shards(self) -> tuple[GroupId, ...]: ...
