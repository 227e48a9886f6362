"""Builds what data classes and the policy on cryptography need of a node."""

from __future__ import annotations

from dwd.audit.ports import Trail, TrailReader
from dwd.classification.disposal.job import DisposalKind
from dwd.dr.catalogue.entries import repos
from dwd.dr.parts import DrParts
from dwd.healing.recount import Recount
from dwd.placement.topology import Topology


def disposal_kind(dr: DrParts, recount: Recount, topology: Topology, trail: Trail, signer: TrailReader) -> DisposalKind:
    async def repositories() -> list[str]:
        return [kept.name async for kept in repos(dr).each()]

    return DisposalKind(
        cluster=dr.cluster,
        objects=dr.objects,
        recount=recount,
        topology=topology,
        signer=signer,
        trail=trail,
        repositories=repositories,
    )
