"""Describes in a restore's plan how long the restore takes on the nodes that can take part now."""

from __future__ import annotations

from collections.abc import Mapping

from dwd.base.estimates import Work
from dwd.base.units import counted
from dwd.features.backup.restore.attempts import shards_of
from dwd.features.backup.restore.core.projection import Step, project_restore
from dwd.features.backup.restore.peers import RestorePeers, find_crew
from dwd.features.backup.restore.source import Source
from dwd.features.backup.restore.speeds import read_speeds


async def describe_duration(
    source: Source, peers: RestorePeers | None, work: Mapping[Step, Work], read_bytes_per_second: float
) -> list[str]:
    """Returns the projected time, and the lines that say what it rests on."""
    dr, spec = source.dr, source.spec
    crew, absent = await find_crew(
        dr,
        peers if spec.reads_all_names else None,
        spec.repo,
        source.view.manifest.id,
        shards=len(shards_of(dr, spec)),
    )
    measured = await read_speeds(dr, spec.repo)
    projection = project_restore(
        work, crew, measured, bytes_per_second=spec.bytes_per_second, read_bytes_per_second=read_bytes_per_second
    )
    lines = [f"projected time: {projection}", *projection.basis]
    if not measured:
        lines.append("later plans use the measured speed of a restore, or of `dwctl drill run full-restore`")
    if absent:
        lines.append(
            f"{counted(absent, 'other node takes', 'other nodes take')} no part: a node must answer, "
            "and be able to read the repository"
        )
    return lines
