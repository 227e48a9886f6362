"""Builds what watches over the cluster's survival on this node, and the failovers inside its region."""

from __future__ import annotations

from dwd.admin.context import SurvivalParts
from dwd.base.admission import Admission
from dwd.failover.local.door import Door
from dwd.failover.local.handing import Handing
from dwd.failover.local.history import History
from dwd.failover.local.parts import LocalParts
from dwd.failover.rpc.traffic import GrpcTraffic
from dwd.fleet.gather import Survey
from dwd.jobs.book import JobBook
from dwd.meta.rpc.leaderships import GrpcLeaderships
from dwd.node.essentials import Essentials
from dwd.node.metadata import Metadata
from dwd.node.network import Network
from dwd.survival.assessor import Assessor
from dwd.survival.autopilot import Autopilot
from dwd.survival.maintenance import Maintenance


def failover_parts(essentials: Essentials, network: Network, metadata: Metadata, survey: Survey) -> LocalParts:
    history = History(metadata.client, essentials.clock)
    leaderships = GrpcLeaderships(essentials.identity.node_id, metadata.host, network.channels, essentials.clock)
    return LocalParts(
        assessor=Assessor(survey),
        history=history,
        handing=Handing(survey, leaderships, history),
        traffic=GrpcTraffic(network.channels),
    )


def survival_parts(essentials: Essentials, metadata: Metadata, failover: LocalParts, jobs: JobBook) -> SurvivalParts:
    """Also lets the node's replicas stand back in elections for as long as it is failed over."""
    meta, clock = metadata.client, essentials.clock
    door = Door(essentials.identity.node_id, meta.view.topology_or_none)

    def follow() -> None:
        metadata.host.stand_back(wanted=door.admission() is not Admission.OPEN)

    meta.view.watch(follow)
    follow()
    return SurvivalParts(
        assessor=failover.assessor,
        failovers=failover.history,
        autopilot=Autopilot(meta=meta, jobs=jobs, clock=clock, now_ms=metadata.host.unix_ms),
        maintenance=Maintenance(meta, clock, now_ms=metadata.host.unix_ms),
        door=door,
    )
