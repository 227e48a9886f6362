"""Defines what the writing and verification of versions need from their job, and provides that on other nodes."""

from typing import Protocol

from dwd.base.ids import GroupId, JobId, job_name
from dwd.features.backup.context import DrContext
from dwd.meta.core.control.commands import ControlCommand
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.fencing import FENCED, Fence
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import ShardCommand
from dwd.meta.jobs.kinds import LeaseLost


class SliceJob(Protocol):
    """The part of `RunningJob` that is available on every node."""

    @property
    def id(self) -> JobId: ...

    @property
    def fence(self) -> Fence: ...

    @property
    def step_name(self) -> str: ...

    async def report(self) -> None: ...

    async def control(self, command: ControlCommand) -> Receipt: ...

    async def shard(self, group: GroupId, command: ShardCommand) -> Receipt: ...


class DelegatedJob:
    """A job that another node has leased. Commands carry that node's fencing token.

    The methods raise LeaseLost once this node knows that the lease has ended.
    """

    def __init__(self, dr: DrContext, fence: Fence, step_name: str) -> None:
        self._dr = dr
        self.id, self.fence, self.step_name = fence.job, fence, step_name

    def require_lease(self) -> JobRow:
        """Returns the job's row from this node's copy of the cluster state."""
        row = self._dr.meta.view.job(self.id)
        if row is None or row.is_finished or row.epoch != self.fence.epoch:
            raise LeaseLost(FENCED, f"job {job_name(self.id)} no longer runs on the node that asked for this work")
        return row

    async def report(self) -> None:
        self.require_lease()

    async def control(self, command: ControlCommand) -> Receipt:
        self.require_lease()
        return await self._dr.meta.control(command, deadline=self._dr.deadline(), fence=self.fence)

    async def shard(self, group: GroupId, command: ShardCommand) -> Receipt:
        self.require_lease()
        return await self._dr.meta.shard(group, command, deadline=self._dr.deadline(), fence=self.fence)
