"""The dependencies and steps that the failover jobs inside a region share."""

from collections.abc import Callable, Collection, Mapping
from typing import Protocol

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import NodeId
from dwd.cluster.failover.history import READ_SECONDS, History
from dwd.cluster.failover.leader_handover import LeaderHandover
from dwd.cluster.survival.assessor import Assessor
from dwd.meta.core.absences import Absence, AbsenceKind, check_reason, list_absences
from dwd.meta.core.control.queries import GetTopology, Topology
from dwd.meta.jobs.kinds import RunningJob

CHECK = "check again"
"""The name of the first step of every failover job.

That step repeats the checks, since the cluster may have changed after planning.
"""


class Traffic(Protocol):
    async def requests_left(self, node: NodeId) -> int | None:
        """Returns how many requests the node is still serving, or None if it still accepts new requests.

        Raises RPC errors.
        """
        ...


@frozen
class LocalContext:
    assessor: Assessor
    history: History
    handing: LeaderHandover
    traffic: Traffic

    def validate_request(self, kind: str, arguments: Mapping[str, str], known: Collection[str]) -> None:
        """Checks that the arguments are valid, that the cluster supports failovers, and that no other failover runs.

        Raises InvalidArgument or Conflict.
        """
        if unknown := sorted(arguments.keys() - {"reason", *known}):
            hint = f"valid arguments: {', '.join(known)} and reason"
            raise InvalidArgument("failover.arguments", f"{kind} has no argument {unknown[0][:40]!r}", hint=hint)
        check_reason(arguments.get("reason", ""))
        self.history.require_none_running(kind, arguments)

    async def read_fresh_topology(self) -> Topology:
        """Reads the current topology from the control Raft group.

        The local replica is not used, because it may not yet show the changes made by a node that ran this job earlier.
        """
        survey = self.assessor.survey
        return await survey.meta.read(GetTopology(), deadline=survey.clock.monotonic() + READ_SECONDS)

    async def withdraw_absences(self, job: RunningJob, kind: AbsenceKind, which: Callable[[Absence], bool]) -> None:
        """Deletes the absences of this `kind` for which `which` returns true.

        An absence is a record that marks a node as out of service.
        """
        for absence in filter(which, list_absences(await self.read_fresh_topology(), kind).values()):
            await job.control(absence.removal_command())
