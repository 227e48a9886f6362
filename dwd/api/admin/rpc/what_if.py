"""Answers the WhatIf call: resolves the names in the request, and asks the survival model."""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from dwd.api.admin.context import AdminContext
from dwd.base.errors import InvalidArgument, InvariantViolation, NotFound
from dwd.base.ids import hex_id
from dwd.base.policy import Goal
from dwd.base.units import join_first_few
from dwd.cluster.decommission.endpoint_loss import EndpointLoss, judge_endpoint_loss
from dwd.cluster.survival.core.loss import Loss
from dwd.cluster.survival.core.verdict import Finding, Need, Outcome, Verdict
from dwd.cluster.survival.core.what_if import WhatIf
from dwd.cluster.survival.rpc.verdicts import encode_verdict
from dwd.meta.core.control.lookup import resolve_device, resolve_node
from dwd.objects.damaged_versions import SupposedLoss
from dwd.pb.admin.v1 import topology_pb2 as pb
from dwd.regions.failover.core.loss_findings import summarize_loss

NAMES_MAX = 5000
"""The most devices, nodes, racks and zones in one request."""
NAME_CHARS_SHOWN = 63
TREE = "run `dwctl topology tree` to list the racks and zones"


async def answer_what_if(context: AdminContext, request: pb.WhatIfRequest) -> pb.WhatIfReply:
    """Judges the loss of everything that the request names. Raises InvalidArgument or NotFound."""
    _check_names(request)
    if request.regions:
        return pb.WhatIfReply(verdict=encode_verdict(await judge_region_loss(context, request.regions)))
    assessor = context.survival.assessor
    model = WhatIf(await assessor.picture())
    verdict, lost = await assessor.survey.aside(partial(_judge_request, model, request))
    endpoints = map(make_endpoint_finding, judge_endpoint_loss(context.meta.view, lost.stopped))
    verdict = replace(verdict, findings=(*verdict.findings, *endpoints))
    return pb.WhatIfReply(
        verdict=encode_verdict(verdict),
        nodes=model.hardware.list_names(lost.stopped),
        devices=sorted(map(hex_id, (lost.devices | model.hardware.list_devices(lost.nodes)) & model.readable)),
    )


async def suppose_loss(context: AdminContext, request: pb.WhatIfRequest) -> tuple[SupposedLoss, tuple[str, ...]]:
    """Returns what a loss within this region would destroy, with notes on it. Raises as `answer_what_if` does."""
    _check_names(request)
    assessor = context.survival.assessor
    model = WhatIf(await assessor.picture())
    verdict, lost = await assessor.survey.aside(partial(_judge_request, model, request))
    groups, stalled = model.find_lost_groups(lost)
    devices = lost.devices | model.hardware.list_devices(lost.nodes)
    doubts = (finding.text for finding in verdict.findings if finding.outcome is Outcome.UNKNOWN)
    return SupposedLoss(devices=devices, groups=groups, stalled_groups=stalled), (*verdict.notes, *doubts)


def _check_names(request: pb.WhatIfRequest) -> None:
    local = (request.devices, request.nodes, request.metadata_disks, request.racks, request.zones)
    if sum(map(len, (*local, request.regions))) > NAMES_MAX:
        raise InvalidArgument("what_if.too_many", f"more than {NAMES_MAX:,} names", hint="name zones or nodes instead")
    if request.regions and any(local):
        message = "regions cannot be combined with devices, nodes, racks or zones"
        raise InvalidArgument("what_if.mixed", message, hint="ask about the regions in a command of their own")


def make_endpoint_finding(loss: EndpointLoss) -> Finding:
    outcome = Outcome.RECOVERABLE if loss.is_certain else Outcome.UNKNOWN
    return Finding(outcome=outcome, need=Need.REPLICATION, text=loss.text, commands=loss.commands)


def _judge_request(model: WhatIf, request: pb.WhatIfRequest) -> tuple[Verdict, Loss]:
    """Returns the verdict, and everything that would be lost."""
    topology, hardware = model.snapshot.topology, model.hardware
    domains = Loss(nodes=frozenset(resolve_node(topology, name).node for name in request.nodes))
    places = {(view.zone, view.rack) for view in model.snapshot.devices}
    places |= {(row.domain.zone, row.domain.rack) for row in topology.nodes}
    for name in request.racks:
        domains = domains.merge(hardware.select_domain(Goal.RACK, *_resolve_rack(places, name)))
    for name in request.zones:
        if all(zone != name for zone, _ in places):
            raise NotFound("node.no_such_zone", f"zone {name[:NAME_CHARS_SHOWN]!r} has no nodes", hint=TREE)
        domains = domains.merge(hardware.select_domain(Goal.ZONE, name))
    devices = [resolve_device(topology, name).device for name in request.devices]
    data_dirs = [resolve_node(topology, name).node for name in request.metadata_disks]
    lost = domains.merge(hardware.select_disks(devices, data_dirs))
    return model.ask(domains, devices=devices, data_dirs=data_dirs), lost


def _resolve_rack(places: set[tuple[str, str]], name: str) -> tuple[str, str]:
    """Returns the zone and rack that `name` stands for. Raises NotFound, or InvalidArgument if it is ambiguous."""
    matches = sorted(place for place in places if name in {"/".join(place), place[1]})
    if not matches:
        raise NotFound("what_if.no_such_rack", f"rack {name[:NAME_CHARS_SHOWN]!r} has no nodes", hint=TREE)
    if len(matches) > 1:
        hint = f"use one of {join_first_few('/'.join(place) for place in matches)}"
        raise InvalidArgument("what_if.ambiguous_rack", f"several zones have a rack {name!r}", hint=hint)
    return matches[0]


async def judge_region_loss(context: AdminContext, regions: Sequence[str]) -> Verdict:
    """Raises NotFound outside a federation or for an unknown region, and the errors of `MetaClient`."""
    if (monitor := context.regions.failover.readiness) is None:
        raise InvariantViolation("the node has no readiness monitor")
    return summarize_loss(*await monitor.judge(regions))
