"""Finds the worst outcome of losing any one disk, node, rack or zone."""

from collections.abc import Iterator

from dwd.base.frozen import frozen
from dwd.base.ids import hex_id
from dwd.base.policy import Goal
from dwd.base.units import natural_sort_key
from dwd.cluster.survival.core.loss import Loss
from dwd.cluster.survival.core.verdict import Verdict, rank_outcome
from dwd.cluster.survival.core.what_if import WhatIf

DISK, NODE, RACK, ZONE = "disk", "node", "rack", "zone"


@frozen
class WorstLoss:
    """The worst of the `count` single losses of a level.

    `domains` are the names of all that have this outcome. `verdict` is about the first of them, and `arguments` make
    `dwctl what-if` ask about it.
    """

    level: str
    count: int
    domains: tuple[str, ...]
    arguments: tuple[str, ...]
    verdict: Verdict


@frozen
class _Candidate:
    name: str
    arguments: tuple[str, ...]
    loss: Loss


def judge_single_losses(model: WhatIf) -> tuple[WorstLoss, ...]:
    """Returns the worst loss of each level. Racks and zones are left out unless the cluster has several of them."""
    zones = list(_list_zones(model))
    racks = list(_list_racks(model))
    levels = {
        DISK: list(_list_disks(model)),
        NODE: list(_list_nodes(model)),
        RACK: racks if len(racks) > len(zones) else [],
        ZONE: zones if len(zones) > 1 else [],
    }
    return tuple(_find_worst_loss(model, level, candidates) for level, candidates in levels.items() if candidates)


def _find_worst_loss(model: WhatIf, level: str, candidates: list[_Candidate]) -> WorstLoss:
    candidates.sort(key=lambda candidate: natural_sort_key(candidate.name))
    judged = [(candidate, model.judge(candidate.loss)) for candidate in candidates]
    first, worst = max(judged, key=lambda pair: (rank_outcome(pair[1].outcome), not pair[1].reads_continue))
    others = (one.name for one, verdict in judged if verdict.outcome is worst.outcome and one is not first)
    return WorstLoss(
        level=level, count=len(judged), domains=(first.name, *others), arguments=first.arguments, verdict=worst
    )


def _list_disks(model: WhatIf) -> Iterator[_Candidate]:
    """Yields each disk that has a device or a data directory once, however many of those are on it."""
    hardware, seen = model.hardware, set[frozenset[str]]()
    nodes = {view.device: view.node for view in model.snapshot.devices}
    for device in sorted(model.readable):
        disks = hardware.list_disks_under([device], [])
        if not (disks and disks in seen):
            seen.add(disks)
            loss = hardware.select_disks(devices=[device])
            disk, owners = hardware.format_disks([device], []), {nodes[lost] for lost in loss.devices}
            name = f"{disk or hex_id(device)} of {hardware.format_nodes(owners)}"
            yield _Candidate(name=name, arguments=("--device", hex_id(device)), loss=loss)
    for node in sorted(model.running):
        disks, name = hardware.list_disks_under([], [node]), hardware.format_nodes([node])
        if not (disks and disks in seen):
            seen.add(disks)
            yield _Candidate(
                name=f"{hardware.format_disks([], [node]) or 'with data_dir'} of {name}",
                arguments=("--metadata-disk", name),
                loss=hardware.select_disks(data_dirs=[node]),
            )


def _list_nodes(model: WhatIf) -> Iterator[_Candidate]:
    for row in model.snapshot.topology.nodes:
        if row.node in model.running:
            yield _Candidate(name=row.name, arguments=("--node", row.name), loss=Loss(nodes=frozenset({row.node})))


def _list_racks(model: WhatIf) -> Iterator[_Candidate]:
    for zone, rack in {(row.domain.zone, row.domain.rack) for row in model.snapshot.topology.nodes}:
        name = f"{zone}/{rack}"
        yield _Candidate(
            name=name, arguments=("--rack", name), loss=model.hardware.select_domain(Goal.RACK, zone, rack)
        )


def _list_zones(model: WhatIf) -> Iterator[_Candidate]:
    for zone in {row.domain.zone for row in model.snapshot.topology.nodes}:
        loss = model.hardware.select_domain(Goal.ZONE, zone)
        yield _Candidate(name=zone or "the unnamed zone", arguments=("--zone", zone), loss=loss)
